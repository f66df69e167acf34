package iscsi_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// gate makes operations of a device wait.
type gate struct {
	op      string
	arrived chan string
	open    chan struct{}
}

// hold makes the next operations of one kind wait until open is closed or they are
// aborted.
func hold(d *directory, op string) *gate {
	g := &gate{op: op, arrived: make(chan string, 64), open: make(chan struct{})}
	d.gate.Store(g)
	return g
}

func (g *gate) pass(ctx context.Context, op string) error {
	if op != g.op {
		return nil
	}
	g.arrived <- op
	select {
	case <-g.open:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wait receives, or fails the test.
func wait[T any](t testing.TB, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(20 * time.Second):
		t.Fatal("nothing happens")
	}
	return v
}

// eventually polls a condition.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(20 * time.Second); !ok(); <-tick.C {
		if time.Now().After(end) {
			t.Fatal("never: " + what)
		}
	}
}

// A command that takes long does not keep the connection from being read.
func TestSlowCommandHoldsNobodyUp(t *testing.T) {
	d := newDirectory(t)
	g := hold(d, "read")
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	tag, err := c.Start(read(0, 1))
	if err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	if a, err := c.Ping([]byte("still there")); err != nil || string(a.Data) != "still there" {
		t.Fatalf("%v, %v", a, err)
	}
	if r := do(t, c, write(8, pattern(512, 1))); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
	close(g.open)
	if r, err := c.Wait(); err != nil || r.Tag != tag || r.Status != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
}

// RFC 7143 §4.2.2.1: commands outside the window, and those seen before, are
// ignored without an answer; the window moves on with every command that ends.
func TestCommandsOutsideTheWindowAreIgnored(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{Window: 8})
	c := dial(t, addr, iscsitest.Options{})
	do(t, c, read(0, 1))
	if n := c.MaxCmdSN - c.ExpCmdSN + 1; n != 8 {
		t.Fatalf("a window of %d", n)
	}
	for _, sn := range []uint32{c.ExpCmdSN - 1, c.MaxCmdSN + 1} {
		p, _ := c.PDU(read(0, 1))
		c.CmdSN.Add(^uint32(0))
		p.Set(pdu.CmdSN, sn)
		if err := c.Send(p); err != nil {
			t.Fatal(err)
		}
	}
	if r := do(t, c, read(0, 1)); r.Status != 0 { // the next answer is this one's
		t.Fatalf("%+v", r)
	}
}

// RFC 7143 §11.4.5, §11.7.2: residual counts.
func TestResidualCounts(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	less, more := read(0, 2), read(0, 2)
	less.In, more.In = 512, 2048
	if r := do(t, c, less); r.Residual != 512 || len(r.In) != 512 {
		t.Errorf("two blocks into 512 bytes: residual %d, %d bytes", r.Residual, len(r.In))
	}
	if r := do(t, c, more); r.Residual != -1024 || len(r.In) != 1024 {
		t.Errorf("two blocks into 2048 bytes: residual %d, %d bytes", r.Residual, len(r.In))
	}
	w := write(0, make([]byte, 2048))
	w.CDB = cdb(0x2a, 0, 1)
	if r := do(t, c, w); r.Residual != -1536 {
		t.Errorf("one block out of 2048 bytes: residual %d", r.Residual)
	}
}

// RFC 7143 §11.4.7: CHECK CONDITION brings its sense data.
func TestSenseComesWithTheResponse(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	r := do(t, c, read(memorySize/512, 1))
	if r.Status != 2 || len(r.Sense) < 14 || r.Sense[2]&0xf != 5 || r.Sense[12] != 0x21 {
		t.Fatalf("a read beyond the end: %+v", r)
	}
}

// RFC 7143 §11.7, §7.9: data whose number, offset, tag, LUN or length is wrong ends
// its command, which has not run; the connection goes on.
func TestDataOutOfPlaceEndsItsCommand(t *testing.T) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Offer: offer("InitialR2T", "Yes", "ImmediateData", "No")})
	data := pattern(4096, 3)
	for name, spoil := range map[string]func(p *iscsitest.PDU){
		"DataSN":   func(p *iscsitest.PDU) { p.Set(pdu.DataSN, 1) },
		"offset":   func(p *iscsitest.PDU) { p.Set(pdu.BufferOffset, 512) },
		"tag":      func(p *iscsitest.PDU) { p.Set(pdu.TransferTag, p.Get(pdu.TransferTag)+1) },
		"no tag":   func(p *iscsitest.PDU) { p.Set(pdu.TransferTag, pdu.NoTag) },
		"LUN":      func(p *iscsitest.PDU) { p.SetLUN([8]byte{1: 2}) },
		"too much": func(p *iscsitest.PDU) { p.Data = make([]byte, 8192) },
		"too few":  func(p *iscsitest.PDU) { p.Data = p.Data[:512] },
	} {
		tag, err := c.Start(write(0, data))
		if err != nil {
			t.Fatal(err)
		}
		ask, err := c.Receive()
		if err != nil || ask.Opcode() != pdu.R2T || ask.Get(pdu.DesiredLength) != 4096 {
			t.Fatalf("%v, %v", ask, err)
		}
		p := iscsitest.DataOut(tag, ask.Get(pdu.TransferTag), 0, 0, data, true)
		p.SetLUN(lun1)
		spoil(p)
		if err := c.Send(p); err != nil {
			t.Fatal(err)
		}
		if r, err := c.Wait(); err != nil || r.Status != 2 || r.Sense[2] != 0x0b {
			t.Errorf("wrong %s: %+v, %v", name, r, err)
		}
	}
	if r := do(t, c, read(0, 8)); r.Status != 0 || !bytes.Equal(r.In, make([]byte, 4096)) {
		t.Fatal("something was written")
	}
}

// RFC 7143 §7.8: data with a wrong digest is rejected and its command ends; after
// a header with one the connection does.
func TestWrongDigests(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Offer: offer("DataDigest", "CRC32C")})
	c.Wreck(true)
	if _, err := c.Start(write(0, pattern(512, 1))); err != nil {
		t.Fatal(err)
	}
	c.Wreck(false)
	var reject *iscsitest.RejectError
	if _, err := c.Wait(); !errors.As(err, &reject) || reject.Reason != pdu.DataDigestError || reject.Header.Opcode() != pdu.Command {
		t.Fatalf("wrong data digest: %v", err)
	}
	if r, err := c.Wait(); err != nil || r.Status != 2 || r.Sense[12] != 0x47 {
		t.Fatalf("%+v, %v", r, err)
	}
	c = dial(t, addr, iscsitest.Options{Offer: offer("HeaderDigest", "CRC32C")})
	c.Wreck(true)
	if _, err := c.Start(read(0, 1)); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Wait(); err == nil {
		t.Fatalf("wrong header digest: %+v", r)
	}
}

// RFC 7143 §11.17: what is not known is rejected with its header.
func TestUnknownOpcodeIsRejected(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	p := c.Request(0x1d, true, []byte("data"))
	var reject *iscsitest.RejectError
	if _, err := c.Call(p); !errors.As(err, &reject) || reject.Reason != pdu.NotSupported || reject.Header != p.Header {
		t.Fatalf("%v", err)
	}
	if r := do(t, c, read(0, 1)); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
}

// RFC 7143 §11.18: as much of a ping's data comes back as the initiator takes.
func TestPingIsAsLongAsTheInitiatorTakes(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Offer: offer("MaxRecvDataSegmentLength", "1024")})
	data := pattern(4096, 1)
	if a, err := c.Ping(data); err != nil || !bytes.Equal(a.Data, data[:1024]) {
		t.Fatalf("%v", err)
	}
}

// RFC 7143 §11.10, §11.11, Appendix C: a long answer takes several responses.
func TestLongDiscoveryTakesSeveralResponses(t *testing.T) {
	d := newDirectory(t)
	d.listed = nil
	for i := range 500 {
		d.listed = append(d.listed, iscsi.Listed{Name: fmt.Sprintf("iqn.2026-01.com.example:disk%d", i), Portals: []iscsi.Portal{
			{Addr: "192.0.2.1:3260", Group: 1}, {Addr: "[2001:db8::1]:3260", Group: 2},
		}})
	}
	_, addr := serve(t, d, iscsi.Options{})
	c, err := iscsitest.Dial(t.Context(), addr, iscsitest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.Text([]byte("SendTargets=All\x00"))
	if err != nil || len(got) != 1500 || got[1499].Value != "[2001:db8::1]:3260,2" {
		t.Fatalf("%d keys, %v", len(got), err)
	}
}

// RFC 7143 Appendix C: a normal iSCSI session lists its own target only.
func TestSessionListsItsOwnTarget(t *testing.T) {
	d := newDirectory(t)
	d.listed = append(d.listed, iscsi.Listed{Name: "iqn.2026-01.com.example:other"})
	_, addr := serve(t, d, iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	if got, err := c.Text([]byte("SendTargets=\x00")); err != nil || len(got) != 2 || got[0].Value != target {
		t.Fatalf("%v, %v", got, err)
	}
	var reject *iscsitest.RejectError
	if _, err := c.Text([]byte("SendTargets=All\x00")); !errors.As(err, &reject) {
		t.Fatalf("SendTargets=All: %v", err)
	}
}

// RFC 7143 §11.11.1: an answer is not the last one before the initiator has said all.
func TestTextGoesOnUntilTheInitiatorIsDone(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	p := c.Request(pdu.TextRequest, true, []byte("SendTargets=\x00"))
	p.Header[1] &^= pdu.Final
	a, err := c.Call(p)
	if err != nil || a.Opcode() != pdu.TextResponse || a.Header[1] != 0 || a.Get(pdu.TransferTag) == pdu.NoTag || len(a.Data) == 0 {
		t.Fatalf("%v, %v", a, err)
	}
	p = c.Request(pdu.TextRequest, true, nil)
	p.Set(pdu.TransferTag, a.Get(pdu.TransferTag))
	if a, err = c.Call(p); err != nil || a.Header[1] != pdu.Final || a.Get(pdu.TransferTag) != pdu.NoTag || len(a.Data) != 0 {
		t.Fatalf("%v, %v", a, err)
	}
}

// RFC 7143 §13.7, §13.12: what may change in full feature phase.
func TestSegmentLengthChangesLater(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	if got, err := c.Text([]byte("MaxRecvDataSegmentLength=512\x00InitiatorAlias=me\x00InitialR2T=No\x00")); err != nil || len(got) != 1 || got[0].Value != "Reject" {
		t.Fatalf("%v, %v", got, err)
	}
	p, _ := c.PDU(read(0, 8))
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	if a, err := c.Receive(); err != nil || len(a.Data) != 512 {
		t.Fatalf("%v", err)
	}
}

// RFC 7143 §11.14, §11.15.
func TestLogout(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	if r, err := c.Logout(pdu.LogoutConn, 99); err != nil || r != pdu.LogoutNoCID {
		t.Fatalf("a connection that is not there: %d, %v", r, err)
	}
	if r, err := c.Logout(pdu.LogoutRecovery, 0); err != nil || r != pdu.LogoutNoRecovery {
		t.Fatalf("for recovery: %d, %v", r, err)
	}
	if r, err := c.Logout(pdu.LogoutSession, 0); err != nil || r != pdu.LogoutDone {
		t.Fatalf("%d, %v", r, err)
	}
	if _, err := c.Receive(); !errors.Is(err, io.EOF) {
		t.Fatalf("after the logout: %v", err)
	}
	_ = c.Close()
	eventually(t, "the iSCSI session is gone", func() bool { return len(s.Sessions()) == 0 })
}

func TestSessionsAreListedAndEnded(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{Initiator: "iqn.2026-01.com.example:me", Target: target})
	do(t, c, read(0, 8))
	do(t, c, write(0, make([]byte, 1024)))
	l := s.Sessions()
	if len(l) != 1 || l[0].Initiator.Name != "iqn.2026-01.com.example:me" || l[0].Target != target || len(l[0].Conns) != 1 {
		t.Fatalf("%+v", l)
	}
	n := l[0].Conns[0].Counters
	if n.SentBytes < 4096 || n.ReceivedBytes < 1024 || n.Commands < 2 || n.DataIn != 1 {
		t.Fatalf("%+v", n)
	}
	if err := s.EndSession(l[0].TSIH); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Receive(); err == nil {
		t.Fatal("the connection lives on")
	}
	if err := s.EndSession(l[0].TSIH); !errors.Is(err, ashlar.NotExist) {
		t.Fatal(err)
	}
}

// RFC 7143 §11.9: initiators are asked to log out.
func TestInitiatorsAreAskedToLogOut(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	left := make(chan struct{})
	go func() {
		s.Leave(ctx, nil)
		close(left)
	}()
	a, err := c.Receive()
	if err != nil || a.Header[36] != byte(pdu.LogoutWanted) || a.Header[43] < 50 || a.Header[43] > 60 {
		t.Fatalf("%v, %v", a, err)
	}
	if r := do(t, c, read(0, 1)); r.Status != 0 { // it is still served
		t.Fatalf("%+v", r)
	}
	if _, err := c.Logout(pdu.LogoutSession, 0); err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
	wait(t, left)
}

// Who is logging in when a portal leaves may finish that, and is asked then. Closed at once,
// an initiator that comes back would not hear where to.
func TestWhoIsLoggingInIsAskedToLeaveToo(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	first, late := dial(t, addr, iscsitest.Options{}), connect(t, addr)
	if _, err := late.Round(1, 1, []byte(names)); err != nil {
		t.Fatal(err)
	}
	left := make(chan struct{})
	go func() {
		s.Empty(t.Context(), nil)
		close(left)
	}()
	for i, c := range []*iscsitest.Conn{first, late} {
		if c == late {
			if stage, err := c.Round(1, 3, nil); err != nil || stage != 3 {
				t.Fatalf("stage %d, %v", stage, err)
			}
		}
		if a, err := c.Receive(); err != nil || a.Opcode() != pdu.Async || a.Header[36] != byte(pdu.LogoutWanted) {
			t.Fatalf("%d: %v, %v", i, a, err)
		}
		if _, err := c.Logout(pdu.LogoutSession, 0); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
	wait(t, left)
}

func TestWhoDoesNotLeaveIsClosed(t *testing.T) {
	s, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Leave(ctx, nil)
	for {
		if _, err := c.Receive(); err != nil {
			break
		}
	}
	eventually(t, "the iSCSI session is gone", func() bool { return len(s.Sessions()) == 0 })
}

// I-6, I-7: who may not serve any more does not even read what was sent.
func TestNothingIsReadWithoutALease(t *testing.T) {
	d := newDirectory(t)
	valid := make(chan bool, 1)
	valid <- true
	_, addr := serve(t, d, iscsi.Options{Valid: func() bool {
		v := <-valid
		valid <- v
		return v
	}})
	c := dial(t, addr, iscsitest.Options{})
	<-valid
	valid <- false
	_, _ = c.Start(write(0, pattern(512, 1)))
	if r, err := c.Wait(); err == nil {
		t.Fatalf("answered with %+v", r)
	}
	var b [512]byte
	if err := d.memory.ReadAt(t.Context(), b[:], 0); err != nil || b != [512]byte{} {
		t.Fatal("it was written")
	}
}
