package service

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
	"github.com/ashlarfs/ashlar/internal/sys/socket/sockettest"
)

// event waits for an asynchronous message, without sending a command.
func event(t *testing.T, c *iscsitest.Conn, is func(*iscsitest.PDU) bool) {
	t.Helper()
	c.SetDeadline(time.Now().Add(20 * time.Second))
	for {
		p, err := c.Receive()
		switch {
		case err != nil:
			t.Fatal(err)
		case p.Opcode() == pdu.Async && is(p):
			return
		case p.Opcode() == pdu.NopIn:
			if _, err := c.Handle(p); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// SBC-3 §4.10: all hear of a new size and of other LUNs, at whichever gateway they are, and
// with the command that they send next: nobody has asked for SCSI events (RFC 7143 §11.9.1).
func TestInitiatorsHearOfChangesWhenTheyAsk(t *testing.T) {
	t.Parallel()
	w := newWorld()
	_, c := w.two(t)
	w.owner(t)
	w.images["default/a"].Resize(16 << 20)
	w.image("default/b", 1<<20)
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 2, Source: "default/b"}) }))
	for i := range c {
		told := map[[2]byte]bool{}
		poll(t, "it is told of both", func() bool {
			r, err := c[i].Do(&iscsitest.Command{LUN: [8]byte{1: 1}, CDB: make([]byte, 6)})
			if err != nil {
				t.Fatal(err)
			}
			if len(r.Sense) > 13 {
				told[[2]byte(r.Sense[12:])] = true
			}
			return told[[2]byte{0x2a, 0x09}] && told[[2]byte{0x3f, 0x0e}]
		})
		if len(c[i].Events) > 0 {
			t.Errorf("gateway %d sent %x", i+1, c[i].Events[0].Header)
		}
	}
	for i := range c {
		if r := do(t, c[i], 1, 8, nil, 0x25, 0, 0, 0, 0, 0, 0, 0, 0, 0); r.In[2] != 0x7f {
			t.Errorf("through gateway %d the last block is %x", i+1, r.In[:4])
		}
	}
}

// RFC 7143 §11.9.1: who came by a portal that is removed is asked to log out, nobody else.
func TestARemovedPortalAsksForLogouts(t *testing.T) {
	t.Parallel()
	w := newWorld()
	w.change(t, addTarget())
	extra := sockettest.Addr(t)
	w.change(t, func(all *admin.Targets) error { return all.AddPortal(extra) })
	_, _, addr := w.start(t, "n1")
	stays := login(t, addr, iscsitest.Options{Target: disk1})
	leaves := login(t, extra, iscsitest.Options{Target: disk1, Initiator: "iqn.2026-01.com.example:leaves"})
	w.change(t, func(all *admin.Targets) error { return all.RemovePortal(extra) })
	event(t, leaves, func(p *iscsitest.PDU) bool { return p.Header[36] == byte(pdu.LogoutWanted) })
	if _, err := leaves.Logout(byte(pdu.LogoutSession), 0); err != nil {
		t.Error(err)
	}
	if got := luns(t, stays); got != "0" {
		t.Errorf("by the other portal there is %s", got)
	}
}
