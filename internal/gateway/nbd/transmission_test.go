package nbd

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func serveFile(t testing.TB, size int64) (*fileDevice, string) {
	d := newFile(t, size)
	return d, d.serve(t)
}

// serve starts a server with the device, which is not changed any more.
func (d *fileDevice) serve(t testing.TB) (path string) {
	path, _ = start(t, Config{Exports: []Export{d.export("disk", nil, nil)}})
	return path
}

func filled(n int, b byte) []byte { return bytes.Repeat([]byte{b}, n) }

func TestWhatIsWrittenIsRead(t *testing.T) {
	_, path := serveFile(t, 64<<20)
	p, old := open(t, path, "disk"), simple(t, path, "disk")
	for i, n := range []int{512, 4096, readAhead - 512, readAhead, 1 << 20, payloadMax} {
		data := filled(n, byte(i+1))
		p.must(cmdWrite, 0, 512, uint32(n), data)
		got := p.must(cmdRead, cmdFlagDF, 512, uint32(n))
		if binary.BigEndian.Uint64(got) != 512 || !bytes.Equal(got[8:], data) {
			t.Fatalf("%d bytes differ in a structured reply", n)
		}
		old.request(cmdRead, 0, 3, 512, uint32(n))
		if got := old.read(simpleHeader + n); !bytes.Equal(got, append(pack(magicSimple, uint32(0), uint64(3)), data...)) {
			t.Fatalf("%d bytes differ in a simple reply", n)
		}
	}
	p.must(cmdRead, 0, 512, 0) // "unspecified", but no reason to end the connection
	p.must(cmdWrite, 0, 512, 0)
}

// Ordering of messages and writes: FUA and flush.
func TestFUAAndFlushReachTheDisk(t *testing.T) {
	d, path := serveFile(t, 1<<20)
	p := open(t, path, "disk")
	p.must(cmdWrite, 0, 0, 512, filled(512, 1))
	if d.fua.Load() != 0 {
		t.Fatal("a plain write was synced")
	}
	p.must(cmdWrite, cmdFlagFUA, 0, 512, filled(512, 1))
	if d.fua.Load() != 1 {
		t.Fatal("FUA was not passed on")
	}
	p.must(cmdFlush, 0, 0, 0)
	p.must(cmdTrim, cmdFlagFUA, 0, 4096)
	p.must(cmdWriteZeroes, cmdFlagFUA, 0, 4096)
	if d.syncs.Load() != 3 {
		t.Fatalf("%d syncs for a flush and two FUA", d.syncs.Load())
	}
}

func TestWriteThroughSyncsEveryChange(t *testing.T) {
	d := newFile(t, 1<<20)
	e := d.export("disk", nil, nil)
	e.WriteThrough = true
	path, _ := start(t, Config{Exports: []Export{e}})
	p := open(t, path, "disk")
	p.must(cmdWrite, 0, 0, 512, filled(512, 1))
	p.must(cmdWriteZeroes, cmdFlagNoHole, 0, 4096)
	p.must(cmdWriteZeroes, 0, 0, 4096)
	p.must(cmdTrim, 0, 0, 4096)
	if fua, syncs := d.fua.Load(), d.syncs.Load(); fua != 2 || syncs != 2 {
		t.Fatalf("%d synced writes and %d syncs, want 2 of each", fua, syncs)
	}
}

// NBD_CMD_TRIM, NBD_CMD_WRITE_ZEROES with NO_HOLE and FAST_ZERO,
// NBD_CMD_BLOCK_STATUS.
func TestZeroesAndHoles(t *testing.T) {
	const mib = 1 << 20
	_, path := serveFile(t, 16*mib)
	p := open(t, path, "disk")
	status := func(flags uint16, off uint64, n uint32) (out []uint32) {
		t.Helper()
		b := p.must(cmdBlockStatus, flags, off, n)
		if binary.BigEndian.Uint32(b) != allocationID {
			t.Fatalf("context %x", b[:4])
		}
		for b = b[4:]; len(b) > 0; b = b[4:] {
			out = append(out, binary.BigEndian.Uint32(b))
		}
		return out
	}
	const hole, data = stateHole | stateZero, 0
	p.must(cmdWrite, 0, 0, 8*mib, filled(8*mib, 5))
	for _, c := range []struct {
		cmd   command
		flags uint16
		off   uint64
		n     uint32
		want  []uint32 // extents of the whole afterwards
	}{
		{cmdTrim, 0, mib, mib, []uint32{mib, data, mib, hole, 6 * mib, data, 8 * mib, hole}},
		{cmdWriteZeroes, 0, 2 * mib, mib, []uint32{mib, data, 2 * mib, hole, 5 * mib, data, 8 * mib, hole}},
		{cmdWriteZeroes, cmdFlagFastZero, 3 * mib, mib, []uint32{mib, data, 3 * mib, hole, 4 * mib, data, 8 * mib, hole}},
		{cmdWriteZeroes, cmdFlagNoHole, mib, 2*mib + 4096, []uint32{3*mib + 4096, data, mib - 4096, hole, 4 * mib, data, 8 * mib, hole}},
	} {
		p.must(c.cmd, c.flags, c.off, c.n)
		if got := status(0, 0, 16*mib); !slices.Equal(got, c.want) {
			t.Fatalf("%+v: extents %d", c, got)
		}
		if got := p.must(cmdRead, 0, c.off, c.n); !bytes.Equal(got[8:], make([]byte, c.n)) {
			t.Fatalf("%+v: not zero", c)
		}
	}
	if code, _ := p.do(cmdWriteZeroes, cmdFlagNoHole|cmdFlagFastZero, 0, mib); code != errUnsupported {
		t.Errorf("what cannot be fast: error %d", code)
	}
	if got := status(cmdFlagReqOne, 5*mib, 11*mib); !slices.Equal(got, []uint32{3 * mib, data}) {
		t.Errorf("one extent: %d", got)
	}
	if got := status(0, 8*mib-512, 1024); !slices.Equal(got, []uint32{512, data, 512, hole}) {
		t.Errorf("around an edge: %d", got)
	}
	p.must(cmdCache, 0, 0, 16*mib)
}

// NBD_CMD_BLOCK_STATUS: "the server MAY return less data than required".
func TestBlockStatusIsBounded(t *testing.T) {
	const extents = extentsMax + 10
	d, path := serveFile(t, extents*8192)
	for i := range int64(extents) {
		if err := d.File.WriteAt(t.Context(), filled(4096, 1), uint64(i)*8192, false); err != nil {
			t.Fatal(err)
		}
	}
	b := open(t, path, "disk").must(cmdBlockStatus, 0, 0, extents*8192)
	if n := (len(b) - 4) / extentSize; n != extentsMax {
		t.Errorf("%d extents, want %d", n, extentsMax)
	}
}

// Error values.
func TestRefusals(t *testing.T) {
	d := newFile(t, 1<<20)
	ro := d.export("ro", nil, nil)
	ro.ReadOnly = true
	path, _ := start(t, Config{Exports: []Export{d.export("disk", nil, nil), ro}})
	p, r := open(t, path, "disk"), open(t, path, "ro")
	for _, c := range []struct {
		p     *peer
		cmd   command
		flags uint16
		off   uint64
		n     uint32
		want  errno
	}{
		{p, cmdRead, 0, 1 << 20, 512, errInvalid},
		{p, cmdRead, 0, 1<<64 - 512, 1024, errInvalid},
		{p, cmdWrite, 0, 1<<20 - 512, 1024, errNoSpace}, // "SHOULD return ENOSPC if it receives a write request including one or more sectors beyond the size"
		{p, cmdWriteZeroes, 0, 1 << 20, 512, errNoSpace},
		{p, cmdTrim, 0, 1 << 20, 512, errInvalid},
		{p, cmdBlockStatus, 0, 1 << 20, 512, errInvalid},
		{p, cmdBlockStatus, 0, 0, 0, errInvalid},
		{p, 8, 0, 0, 0, errInvalid}, // unknown command
		{p, cmdDisconnect + 0x100, 0, 0, 0, errInvalid},
		{p, cmdWrite, cmdFlagNoHole, 0, 512, errInvalid}, // unknown flag for this command
		{p, cmdFlush, cmdFlagDF, 0, 0, errInvalid},
		{p, cmdRead, 1 << 15, 0, 512, errInvalid},
		{r, cmdWrite, 0, 0, 512, errPerm}, // "SHOULD return EPERM if it receives a write or trim request on a read-only export"
		{r, cmdWriteZeroes, 0, 0, 512, errPerm},
		{r, cmdTrim, 0, 0, 512, errPerm},
	} {
		var data []byte
		if c.cmd == cmdWrite {
			data = make([]byte, c.n)
		}
		if code, _ := c.p.do(c.cmd, c.flags, c.off, c.n, data); code != c.want {
			t.Errorf("command %d flags %#x at %d+%d: error %d, want %d", c.cmd, c.flags, c.off, c.n, code, c.want)
		}
	}
	p.must(cmdRead, 0, 0, 512) // none of it ended the connection
	r.must(cmdFlush, 0, 0, 0)
	if d.writes.Load()+d.zeros.Load() != 0 {
		t.Error("a refused request changed something")
	}
}

func TestErrorsOfTheDeviceAreAnswered(t *testing.T) {
	d := newFile(t, 1<<20)
	var fail atomic.Pointer[ashlar.Error]
	d.before = func(command, uint64) error {
		if err := fail.Load(); err != nil {
			return err
		}
		return nil
	}
	path := d.serve(t)
	p, old := open(t, path, "disk"), simple(t, path, "disk")
	for kind, want := range map[ashlar.Kind]errno{ashlar.Quota: errNoSpace, ashlar.ReadOnly: errPerm, ashlar.Corrupt: errIO} {
		fail.Store(ashlar.E("write", kind, strings.Repeat("x", 2*messageMax), nil))
		if code, _ := p.do(cmdRead, 0, 0, 4096); code != want {
			t.Errorf("%v: error %d, want %d", kind, code, want)
		}
		old.request(cmdRead, 0, 9, 0, 4096) // "it MUST NOT send any payload for this request"
		if got := old.read(simpleHeader); !bytes.Equal(got, pack(magicSimple, want, uint64(9))) {
			t.Errorf("%v: simple reply %x", kind, got)
		}
	}
	fail.Store(nil)
	p.must(cmdRead, 0, 0, 4096)
	old.request(cmdRead, 0, 9, 0, 512)
	old.read(simpleHeader + 512)
}

// A device that belongs to somebody else now is opened anew for clients that
// come back; they repeat what was not answered.
func TestClientsOfAnExpiredDeviceAreDisconnected(t *testing.T) {
	d := newFile(t, 1<<20)
	var gone atomic.Bool
	gone.Store(true)
	d.before = func(command, uint64) error {
		if gone.Load() {
			return ashlar.E("write", ashlar.NoSession, "", errors.New("owned by another"))
		}
		return nil
	}
	path := d.serve(t)
	p := open(t, path, "disk")
	p.request(cmdWrite, 0, 1, 0, 512, make([]byte, 512))
	p.closed()
	gone.Store(false)
	open(t, path, "disk").must(cmdWrite, 0, 0, 512, make([]byte, 512))
}

// Transmission: replies need not be sent in the order of requests, and each
// request is answered once.
func TestRequestsDoNotWaitForEachOther(t *testing.T) {
	d := newFile(t, 1<<20)
	slow := make(chan struct{})
	d.before = func(_ command, off uint64) error {
		if off == 0 {
			<-slow
		}
		return nil
	}
	path := d.serve(t)
	p := open(t, path, "disk")
	p.request(cmdRead, 0, 0, 0, 512)
	for i := uint64(1); i < 200; i++ {
		p.request(cmdRead, 0, i, 512*i, 512)
	}
	seen := map[uint64]bool{}
	for range 199 {
		seen[p.reply().cookie] = true
	}
	if len(seen) != 199 || seen[0] {
		t.Fatalf("%d different replies, the slow one among them: %v", len(seen), seen[0])
	}
	close(slow)
	if c := p.reply(); c.cookie != 0 {
		t.Fatalf("reply %d", c.cookie)
	}
}

// NBD_CMD_DISC: "The server MUST handle all outstanding requests".
func TestDisconnectWaitsForWhatIsOutstanding(t *testing.T) {
	d := newFile(t, 1<<20)
	slow := make(chan struct{})
	d.before = func(command, uint64) error { <-slow; return nil }
	path := d.serve(t)
	p := open(t, path, "disk")
	p.request(cmdWrite, 0, 5, 0, 512, filled(512, 9))
	p.request(cmdDisconnect, 0, 0, 0, 0)
	close(slow)
	if c := p.reply(); c.cookie != 5 || c.kind != chunkNone {
		t.Fatalf("%+v", c)
	}
	p.closed()
}

func TestAProtocolErrorEndsTheConnection(t *testing.T) {
	_, path := serveFile(t, 1<<20)
	p := open(t, path, "disk")
	p.send(uint32(0xdeadbeef), make([]byte, requestHeader-4))
	p.closed()
	p = open(t, path, "disk")
	p.request(cmdWrite, 0, 1, 0, payloadMax+512)
	p.closed()
	p = open(t, path, "disk")
	p.send(magicRequest)
	p.Close() // in the middle of a request
	open(t, path, "disk").must(cmdRead, 0, 0, 512)
}
