package nbd

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"testing"
)

// large makes the blocks of a device larger than what some clients ask for.
func large(t testing.TB, size int64) *fileDevice {
	d := newFile(t, size)
	d.block = 4096
	return d
}

// Block size constraints: who did not ask for sizes may use any. nbd-client asks for 512
// bytes of every device that it connects.
func TestPartsOfABlockAreReadAndWritten(t *testing.T) {
	const size = 64 << 10
	d := large(t, size)
	p := open(t, d.serve(t), "disk")
	is := make([]byte, size)
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range 400 {
		off := rnd.IntN(size)
		n := 1 + rnd.IntN(min(size-off, 12<<10))
		if i%2 == 0 {
			off, n = off&^511, (n+511)&^511
			n = min(n, size-off)
		}
		at, end := uint64(off), off+n
		switch i % 5 {
		case 0:
			p.must(cmdWriteZeroes, 0, at, uint32(n))
			clear(is[off:end])
		case 1:
			b := p.must(cmdBlockStatus, 0, at, uint32(n))
			told := 0
			for b = b[4:]; len(b) > 0; b = b[extentSize:] {
				told += int(binary.BigEndian.Uint32(b))
			}
			if told != n {
				t.Fatalf("the status of %d bytes at %d is told for %d", n, off, told)
			}
		default:
			data := filled(n, byte(i))
			p.must(cmdWrite, cmdFlagFUA*uint16(i&1), at, uint32(n), data)
			copy(is[off:], data)
		}
		if got := p.must(cmdRead, 0, at, uint32(n)); !bytes.Equal(got[8:], is[off:end]) {
			t.Fatalf("%d bytes at %d are read as something else", n, off)
		}
	}
	if got, err := os.ReadFile(d.path); err != nil || !bytes.Equal(got, is) {
		t.Fatalf("the device holds something else: %v", err)
	}
}

// A write of a part of a block takes nothing back that others write to the rest of it, by
// whichever connection.
func TestPartsOfABlockDoNotUndoEachOther(t *testing.T) {
	d := large(t, 4096)
	reached, held := make(chan struct{}, 1), make(chan struct{})
	d.before = func(cmd command, _ uint64) error {
		if cmd == cmdRead { // the first write has the block as it was
			select {
			case reached <- struct{}{}:
				<-held
			default:
			}
		}
		return nil
	}
	path := d.serve(t)
	a, b, c := open(t, path, "disk"), open(t, path, "disk"), open(t, path, "disk")
	a.request(cmdWrite, 0, 1, 0, 512, filled(512, 1))
	<-reached
	b.request(cmdWrite, 0, 2, 512, 512, filled(512, 2))
	c.request(cmdWrite, 0, 3, 0, 4096, filled(4096, 3))
	b.request(cmdFlush, 0, 4, 0, 0) // is answered when the write before it has come in
	if r := b.reply(); r.cookie != 4 {
		t.Fatalf("request %d was answered while the block was being written", r.cookie)
	}
	close(held)
	for i, p := range []*peer{a, b, c} {
		if r := p.reply(); r.kind != chunkNone || r.cookie != uint64(i+1) {
			t.Fatalf("reply %+v", r)
		}
	}
	got, err := os.ReadFile(d.path)
	if err != nil {
		t.Fatal(err)
	}
	// The whole block came before the second part, or after it.
	if got[0] != 3 || got[512] != 2 && got[512] != 3 || got[4095] != 3 {
		t.Errorf("the sectors hold %d, %d, ... %d", got[0], got[512], got[4095])
	}
}
