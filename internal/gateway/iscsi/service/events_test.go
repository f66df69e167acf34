package service

import (
	"bytes"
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

// scsiEvent matches an asynchronous message with a unit attention (RFC 7143 §11.9).
func scsiEvent(lun, asc, ascq byte) func(*iscsitest.PDU) bool {
	return func(p *iscsitest.PDU) bool {
		return p.Header[36] == byte(pdu.SCSIEvent) && [8]byte(p.Header[8:]) == [8]byte{1: lun} && p.Get(pdu.TaskTag) == pdu.NoTag &&
			bytes.Equal(p.Data, []byte{0, 18, 0x70, 0, 6, 0, 0, 0, 0, 10, 0, 0, 0, 0, asc, ascq, 0, 0, 0, 0})
	}
}

func TestIdleInitiatorsAreNotifiedOfANewSizeOrLUN(t *testing.T) {
	t.Parallel()
	w, _, conns := two(t)
	w.owner(t)
	w.images["default/a"].Resize(16 << 20)
	for _, c := range conns {
		before := c.ExpStatSN
		if event(t, c, scsiEvent(1, 0x2a, 0x09)); c.ExpStatSN != before+1 {
			t.Errorf("StatSN went from %d to %d", before, c.ExpStatSN)
		}
	}
	w.image("default/b", 1<<20)
	w.change(t, edit(func(x *admin.Target) error { return x.AddLUN(admin.LUN{Number: 2, Source: "default/b"}) }))
	for _, c := range conns {
		if event(t, c, scsiEvent(0, 0x3f, 0x0e)); luns(t, c) != "012" {
			t.Error("the notification came before the LUN")
		}
	}
}

// SBC-3 §4.10: all hear of a new size and of other LUNs, at whichever gateway they are, and
// with the command that they send next: a target without pings sends no SCSI events.
func TestInitiatorsHearOfChangesWhenTheyAsk(t *testing.T) {
	t.Parallel()
	w := newWorld()
	members, c := w.two(t)
	w.change(t, edit(func(x *admin.Target) error { x.Settings = map[string]string{"nop_interval": "0"}; return nil }))
	for i, m := range members {
		g := m.gateway.Load()
		wantError(t, "await", g.now.Load().await(t.Context(), 2), nil)
		c[i] = login(t, g.conf.Portals[0], c[i].Options)
	}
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
