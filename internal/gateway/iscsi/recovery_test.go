package iscsi_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

func recoverable(t *testing.T, level string, keys ...string) (*directory, string, *iscsitest.Conn) {
	d := newDirectory(t)
	_, addr := serve(t, d, iscsi.Options{MaxConnections: 4, ErrorRecoveryLevel: 2})
	keys = append(keys, "ErrorRecoveryLevel", level, "MaxConnections", "4", "DefaultTime2Retain", "20")
	return d, addr, dial(t, addr, iscsitest.Options{Offer: offer(keys...)})
}

func join(t *testing.T, c *iscsitest.Conn, addr string, cid uint16) *iscsitest.Conn {
	t.Helper()
	n, err := c.Join(t.Context(), addr, cid)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// RFC 7143 §4.2.2.1, §6.3.1: commands on several connections run in one order.
func TestCommandsOfSeveralConnectionsHaveOneOrder(t *testing.T) {
	_, addr, a := recoverable(t, "0")
	b := join(t, a, addr, 1)
	first, _ := a.PDU(write(0, pattern(512, 1)))
	ordered := write(0, pattern(512, 2))
	ordered.Attr = 2
	second, _ := b.PDU(ordered)
	if err := b.Send(second); err != nil {
		t.Fatal(err)
	}
	if p, err := b.Ping(nil); err != nil || p.Get(pdu.ExpCmdSN) != first.Get(pdu.CmdSN) {
		t.Fatalf("the second command was taken before the first: %v, %v", p, err)
	}
	if err := a.Send(first); err != nil {
		t.Fatal(err)
	}
	for i, c := range []*iscsitest.Conn{a, b} {
		if p, err := c.Receive(); err != nil || p.Opcode() != pdu.Response || p.Header[3] != 0 {
			t.Fatalf("connection %d: %v, %v", i, p, err)
		}
	}
	if r := do(t, a, read(0, 1)); !bytes.Equal(r.In, pattern(512, 2)) {
		t.Fatal("the second write was not the last")
	}
	if r, err := b.Logout(pdu.LogoutConn, 1); err != nil || r != 0 {
		t.Fatalf("%d, %v", r, err)
	}
	if r := do(t, a, read(0, 1)); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
}

// RFC 7143 §7.1.4.4: without recovery of connections one that is lost ends them all;
// one that is logged out does not.
func TestLostConnectionEndsTheSession(t *testing.T) {
	_, addr, a := recoverable(t, "0")
	b, c := join(t, a, addr, 1), join(t, a, addr, 2)
	if r, err := c.Logout(pdu.LogoutConn, 2); err != nil || r != 0 {
		t.Fatalf("%d, %v", r, err)
	}
	_ = c.Close()
	if r := do(t, a, read(0, 1)); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
	_ = b.Close()
	if _, err := a.Receive(); err == nil {
		t.Fatal("the first connection lives on")
	}
}

// RFC 7143 §11.14: a logout that closes the iSCSI session closes all its connections.
func TestLogoutOfTheSessionClosesAllConnections(t *testing.T) {
	for _, level := range []string{"0", "2"} {
		s, addr := serve(t, newDirectory(t), iscsi.Options{MaxConnections: 4, ErrorRecoveryLevel: 2})
		a := dial(t, addr, iscsitest.Options{Offer: offer("ErrorRecoveryLevel", level, "MaxConnections", "4")})
		b := join(t, a, addr, 1)
		if r, err := a.Logout(pdu.LogoutSession, 0); err != nil || r != pdu.LogoutDone {
			t.Fatalf("%d, %v", r, err)
		}
		if p, err := b.Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("on the other connection: %v, %v", p, err)
		}
		_ = a.Close()
		eventually(t, "the iSCSI session is gone", func() bool { return len(s.Sessions()) == 0 })
	}
}

// RFC 7143 §4.4.1: the connections of an iSCSI session come by one portal group.
func TestConnectionsOfASessionAreInOneGroup(t *testing.T) {
	d, addr, a := recoverable(t, "0")
	d.change(func(a *iscsi.Access) { a.Group = 2 })
	_, err := a.Join(t.Context(), addr, 1)
	wantStatus(t, err, pdu.NoSession)
}

func TestConnectionsAreLimited(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{})
	c := dial(t, addr, iscsitest.Options{})
	_, err := c.Join(t.Context(), addr, 1)
	wantStatus(t, err, pdu.TooManyConnections)
}

func snack(c *iscsitest.Conn, kind byte, tag, first, n uint32) *iscsitest.PDU {
	p := &iscsitest.PDU{}
	p.Header[0], p.Header[1] = byte(pdu.SNACK), pdu.Final|kind
	p.Set(pdu.TaskTag, tag)
	p.Set(pdu.TransferTag, pdu.NoTag)
	p.Set(pdu.ExpStatSN, c.ExpStatSN)
	p.Set(pdu.BegRun, first)
	p.Set(pdu.RunLength, n)
	return p
}

// RFC 7143 §7.1.4.2, §11.16: status and data are sent again until they are
// acknowledged.
func TestStatusAndDataAreSentAgain(t *testing.T) {
	_, _, c := recoverable(t, "1", "MaxRecvDataSegmentLength", "512")
	do(t, c, write(0, pattern(2048, 5)))
	acknowledged := c.ExpStatSN
	r := do(t, c, read(0, 4))
	status := c.ExpStatSN - 1
	c.ExpStatSN = acknowledged // as if the answer had been lost
	if err := c.Send(snack(c, pdu.SnackData, r.Tag, 1, 2)); err != nil {
		t.Fatal(err)
	}
	for sn := range uint32(2) {
		p, err := c.Receive()
		if err != nil || p.Opcode() != pdu.DataIn || p.Get(pdu.DataSN) != sn+1 || !bytes.Equal(p.Data, r.In[512*(sn+1):512*(sn+2)]) {
			t.Fatalf("%v, %v", p, err)
		}
	}
	c.ExpStatSN = acknowledged
	if err := c.Send(snack(c, pdu.SnackStatus, pdu.NoTag, status, 1)); err != nil {
		t.Fatal(err)
	}
	if p, err := c.Receive(); err != nil || p.Get(pdu.StatSN) != status || p.Header[1]&pdu.HasStatus == 0 {
		t.Fatalf("%v, %v", p, err)
	}
	do(t, c, read(0, 1)) // acknowledges it
	if err := c.Send(snack(c, pdu.SnackStatus, pdu.NoTag, status, 1)); err != nil {
		t.Fatal(err)
	}
	var reject *iscsitest.RejectError
	if _, err := c.Wait(); !errors.As(err, &reject) || reject.Reason != pdu.ProtocolError {
		t.Fatalf("what was acknowledged: %v", err)
	}
}

// RFC 7143 §11.16: "If the initiator MaxRecvDataSegmentLength changed between the original
// transmission and the time the initiator requests retransmission, the initiator MUST issue
// a R-Data SNACK." All data comes again in PDUs of the new length, numbered from 0, and a
// response with the tag of the SNACK and the StatSN that the status had.
func TestDataIsSentAgainInOtherPieces(t *testing.T) {
	_, _, c := recoverable(t, "1", "MaxRecvDataSegmentLength", "512")
	do(t, c, write(0, pattern(2048, 5)))
	acknowledged := c.ExpStatSN
	r := do(t, c, read(0, 4))
	status := c.ExpStatSN - 1
	response := func(tag uint32) {
		t.Helper()
		p, err := c.Receive()
		if err != nil || p.Opcode() != pdu.Response || p.Get(pdu.TaskTag) != r.Tag || p.Header[3] != 0 ||
			p.Get(pdu.SnackTag) != tag || p.Get(pdu.StatSN) != status || p.Get(pdu.ExpDataSN) != 2 {
			t.Fatalf("%v, %v", p, err)
		}
	}
	c.ExpStatSN = acknowledged // as if the answer had been lost
	if _, err := c.Text([]byte("MaxRecvDataSegmentLength=1536\x00")); err != nil {
		t.Fatal(err)
	}
	for _, tag := range []uint32{7, 8} { // "the last SNACK Tag for the command"
		c.ExpStatSN = acknowledged
		p := snack(c, pdu.SnackResend, r.Tag, 0, 0)
		p.Set(pdu.SnackTag, tag)
		if err := c.Send(p); err != nil {
			t.Fatal(err)
		}
		for sn, want := range [][]byte{r.In[:1536], r.In[1536:]} {
			p, err := c.Receive()
			if err != nil || p.Opcode() != pdu.DataIn || p.Header[1]&pdu.HasStatus != 0 || p.Get(pdu.DataSN) != uint32(sn) ||
				p.Get(pdu.BufferOffset) != uint32(1536*sn) || !bytes.Equal(p.Data, want) {
				t.Fatalf("%v, %v", p, err)
			}
		}
		response(tag)
	}
	c.ExpStatSN = acknowledged
	if err := c.Send(snack(c, pdu.SnackStatus, pdu.NoTag, status, 1)); err != nil {
		t.Fatal(err)
	}
	response(8)
}

// What is sent again takes memory, of which an initiator gets no more than its share.
func TestWhatIsSentAgainTakesMemory(t *testing.T) {
	_, addr := serve(t, newDirectory(t), iscsi.Options{ErrorRecoveryLevel: 1, MemoryMax: 12 << 20})
	c := dial(t, addr, iscsitest.Options{Offer: offer("ErrorRecoveryLevel", "1")})
	acknowledged := c.ExpStatSN
	large := do(t, c, read(0, 4096)) // 2 MiB of 3
	c.ExpStatSN = acknowledged
	if err := c.Send(snack(c, pdu.SnackData, large.Tag, 0, 0)); err != nil {
		t.Fatal(err)
	}
	var reject *iscsitest.RejectError
	if _, err := c.Wait(); !errors.As(err, &reject) || reject.Reason != pdu.SnackReject {
		t.Fatal(err)
	}
	acknowledged = c.ExpStatSN
	small := do(t, c, read(0, 512))
	for range 16 { // written data does not count against the limit
		c.ExpStatSN = acknowledged
		if err := c.Send(snack(c, pdu.SnackData, small.Tag, 0, 0)); err != nil {
			t.Fatal(err)
		}
		if p, err := c.Receive(); err != nil || p.Opcode() != pdu.DataIn || len(p.Data) != 256<<10 {
			t.Fatalf("%v, %v", p, err)
		}
	}
}

// RFC 7143 §11.16.4: the only response has the tag, too.
func TestACommandThatRunsHearsOfTheSnack(t *testing.T) {
	d, _, c := recoverable(t, "1")
	g := hold(d, "read")
	tag, err := c.Start(read(0, 4))
	if err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	p := snack(c, pdu.SnackResend, tag, 0, 0)
	p.Set(pdu.SnackTag, 9)
	if err := c.Send(p); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Ping(nil); err != nil { // it has been read
		t.Fatal(err)
	}
	close(g.open)
	if p, err := c.Receive(); err != nil || p.Opcode() != pdu.DataIn || p.Header[1]&pdu.HasStatus != 0 {
		t.Fatalf("%v, %v", p, err)
	}
	if p, err := c.Receive(); err != nil || p.Opcode() != pdu.Response || p.Get(pdu.SnackTag) != 9 {
		t.Fatalf("%v, %v", p, err)
	}
}

// What the initiator has is sent again also while the target still writes what follows.
func TestASnackWaitsForWhatIsBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, stop := inMemory(t, newDirectory(t), iscsi.Options{ErrorRecoveryLevel: 1})
		defer stop()
		c := p.dial()
		defer c.Close()
		if err := c.Login(iscsitest.Options{Target: target, Offer: offer("ErrorRecoveryLevel", "1")}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			do(t, c, read(0, 1))
		}
		acknowledged := c.ExpStatSN
		for range 3 { // one is being written, two wait and leave together
			if _, err := c.Start(read(0, 1)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		for i := range 2 {
			if p, err := c.Receive(); err != nil || p.Get(pdu.StatSN) != acknowledged+uint32(i) {
				t.Fatalf("%v, %v", p, err)
			}
		}
		c.ExpStatSN = acknowledged
		if err := c.Send(snack(c, pdu.SnackStatus, pdu.NoTag, acknowledged+1, 1)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, want := range []uint32{2, 1} {
			if p, err := c.Receive(); err != nil || p.Opcode() != pdu.DataIn || p.Get(pdu.StatSN) != acknowledged+want {
				t.Fatalf("%v, %v", p, err)
			}
		}
	})
}

// RFC 7143 §7.8, §7.9: data that was lost is asked for again.
func TestLostDataIsAskedForAgain(t *testing.T) {
	_, _, c := recoverable(t, "1", "DataDigest", "CRC32C", "ImmediateData", "No", "InitialR2T", "Yes")
	data := pattern(4096, 9)
	w := write(0, data)
	tag, err := c.Start(w)
	if err != nil {
		t.Fatal(err)
	}
	ask, err := c.Receive()
	if err != nil || ask.Opcode() != pdu.R2T {
		t.Fatalf("%v, %v", ask, err)
	}
	for i := range 4 {
		c.Wreck(i == 1)
		p := iscsitest.DataOut(tag, ask.Get(pdu.TransferTag), uint32(i), i*1024, data[i*1024:(i+1)*1024], i == 3)
		p.SetLUN(lun1)
		if err := c.Send(p); err != nil {
			t.Fatal(err)
		}
	}
	var reject *iscsitest.RejectError
	if _, err := c.Wait(); !errors.As(err, &reject) || reject.Reason != pdu.DataDigestError {
		t.Fatal(err)
	}
	again, err := c.Receive()
	if err != nil || again.Opcode() != pdu.R2T || again.Get(pdu.BufferOffset) != 1024 || again.Get(pdu.R2TSN) != 1 {
		t.Fatalf("%v, %v", again, err)
	}
	if _, err := c.Handle(again); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Wait(); err != nil || r.Status != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if r := do(t, c, read(0, 8)); !bytes.Equal(r.In, data) {
		t.Fatal("not what was written")
	}
}

// reassign moves a task to a connection (RFC 7143 §7.2.2, §11.5.1).
func reassign(t *testing.T, c *iscsitest.Conn, tag uint32) {
	t.Helper()
	if r, err := c.Manage(8, lun1, tag); err != nil || r != 0 {
		t.Fatalf("reassign: %d, %v", r, err)
	}
}

// RFC 7143 §7.2: the tasks of a lost connection go on, and are answered on the
// one that takes its place.
func TestTasksOutliveTheirConnection(t *testing.T) {
	d, addr, c := recoverable(t, "2", "ImmediateData", "No", "InitialR2T", "Yes")
	do(t, c, read(0, 1))
	g := hold(d, "read")
	reading, err := c.Start(read(0, 1))
	if err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	data := pattern(4096, 4)
	w := write(8, data)
	writing, err := c.Start(w)
	if err != nil {
		t.Fatal(err)
	}
	if p, err := c.Receive(); err != nil || p.Opcode() != pdu.R2T {
		t.Fatalf("%v, %v", p, err)
	}
	_ = c.Close()
	n := join(t, c, addr, 0) // takes the place of the lost one
	n.Adopt(c)
	reassign(t, n, reading)
	close(g.open)
	if r, err := n.Wait(); err != nil || r.Tag != reading || r.Status != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	reassign(t, n, writing)
	if r, err := n.Wait(); err != nil || r.Tag != writing || r.Status != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	if r := do(t, n, read(8, 8)); !bytes.Equal(r.In, data) {
		t.Fatal("not what was written")
	}
}

// RFC 7143 §7.2.2: a result that was lost with its connection is sent on the next.
func TestResultsOutliveTheirConnection(t *testing.T) {
	_, addr, c := recoverable(t, "2")
	do(t, c, write(0, pattern(2048, 6)))
	tag, err := c.Start(read(0, 4))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Receive(); err != nil { // it is there, but nobody acknowledges it
		t.Fatal(err)
	}
	_ = c.Close()
	n := join(t, c, addr, 1)
	n.Adopt(c)
	if r, err := n.Logout(pdu.LogoutRecovery, 0); err != nil || r != 0 {
		t.Fatalf("%d, %v", r, err)
	}
	reassign(t, n, tag)
	if r, err := n.Wait(); err != nil || r.Tag != tag || !bytes.Equal(r.In, pattern(2048, 6)) {
		t.Fatalf("%+v, %v", r, err)
	}
	if r, err := n.Manage(8, lun1, 4711); err != nil || r != 1 {
		t.Fatalf("a task that is not there: %d, %v", r, err)
	}
}

// RFC 7143 §11.14: what a connection did is free for others as soon as its removal for
// recovery is answered, whatever it was at.
func TestTasksOfARemovedConnectionAreFreeAtOnce(t *testing.T) {
	d, addr, c := recoverable(t, "2")
	g := hold(d, "read")
	tag, err := c.Start(read(0, 1))
	if err != nil {
		t.Fatal(err)
	}
	wait(t, g.arrived)
	n := join(t, c, addr, 1)
	n.Adopt(c)
	if r, err := n.Logout(pdu.LogoutRecovery, 0); err != nil || r != 0 {
		t.Fatalf("%d, %v", r, err)
	}
	reassign(t, n, tag)
	close(g.open)
	if r, err := n.Wait(); err != nil || r.Tag != tag || r.Status != 0 {
		t.Fatalf("%+v, %v", r, err)
	}
}

// RFC 7143 §11.14: closing a connection ends its commands, which nobody takes over.
func TestClosingAConnectionEndsItsCommands(t *testing.T) {
	for name, by := range map[string]func(c, n *iscsitest.Conn) *iscsitest.Conn{
		"itself":  func(c, _ *iscsitest.Conn) *iscsitest.Conn { return c },
		"another": func(_, n *iscsitest.Conn) *iscsitest.Conn { return n },
	} {
		t.Run(name, func(t *testing.T) {
			d, addr, c := recoverable(t, "2")
			n := join(t, c, addr, 1)
			g := hold(d, "write")
			tag, err := c.Start(write(0, pattern(512, 1)))
			if err != nil {
				t.Fatal(err)
			}
			wait(t, g.arrived)
			if r, err := by(c, n).Logout(pdu.LogoutConn, 0); err != nil || r != 0 {
				t.Fatalf("%d, %v", r, err)
			}
			close(g.open)
			if r, err := n.Manage(8, lun1, tag); err != nil || r != 1 {
				t.Errorf("reassigned: %d, %v", r, err)
			}
			if r := do(t, n, read(0, 1)); !bytes.Equal(r.In, make([]byte, 512)) {
				t.Error("it was written after the logout")
			}
		})
	}
}

// RFC 7143 §7.2: an iSCSI session without a connection lives as long as what the last
// one did may be taken over, whenever others were lost before.
func TestASessionWaitsForItsLastConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, stop := inMemory(t, newDirectory(t), iscsi.Options{ErrorRecoveryLevel: 2, SilentMax: time.Hour})
		defer stop()
		c := p.dial()
		if err := c.Login(iscsitest.Options{Target: target, Offer: offer("ErrorRecoveryLevel", "2", "DefaultTime2Retain", "20")}); err != nil {
			t.Fatal(err)
		}
		for range 3 { // each lives for no time, and is missed for 15 s
			_ = c.Close()
			<-time.After(15 * time.Second)
			n := p.dial()
			n.Session = c.Session
			if err := n.Login(c.Options); err != nil {
				t.Fatal(err)
			}
			c = n
		}
		_ = c.Close()
	})
}
