package master

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7: the network delays a truncation and the later renewals of its session.
func TestAnAbandonedTruncationDoesNotRemoveAnotherClientsWrites(t *testing.T) {
	for _, how := range []string{"empty", "cut", "O_TRUNC"} {
		for _, hasLease := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/lease=%v", how, hasLease), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, writer, _, _, file := leased(t)
					late, l, ino := c.holder("late"), c.leader().master.lead.Load(), file.Attr.Inode
					// The client has abandoned change 20.
					returnLease := func() {
						body := &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino}}}
						if _, err := l.returnLeases(&wire.Operation{Session: late.Session(), Generation: 1, Lowest: 21, Body: body}); err != nil {
							t.Fatal(err)
						}
					}
					c.do(writer.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino}}}, nil)
					if hasLease {
						late.ask(ashlar.LeaseShared, &wire.GetAttr{Inode: ino})
						returnLease()
					}
					writer.ask(ashlar.LeaseExclusive, &wire.AcquireLease{Inode: ino, Mode: ashlar.LeaseExclusive})
					c.do(writer.Conn, &wire.Commit{Inode: ino, Layer: file.Object.Layer, Gen: file.Object.Gen, Size: 200}, file)
					c.do(writer.Conn, &wire.ReturnLeases{Leases: []wire.HeldLease{{Inode: ino}}}, nil)
					if hasLease { // a delayed lookup arrives first
						late.ask(ashlar.LeaseShared, &wire.GetAttr{Inode: ino})
					}

					o := &wire.Operation{Session: late.Session(), Generation: 1, Seq: 20, Lowest: 20, Cred: root, Leases: true}
					o.Body = map[string]wire.Message{
						"empty":   &wire.SetAttr{Inode: ino, Valid: wire.SetSize},
						"cut":     &wire.SetAttr{Inode: ino, Valid: wire.SetSize, Size: 10},
						"O_TRUNC": &wire.Open{Inode: ino, Write: true, Truncate: true},
					}[how]
					done := make(chan error, 1)
					go func(ctx context.Context) { _, err := l.evaluated(ctx, o); done <- err }(c.ctx())
					eventually(t, "the truncation ends or waits", func() bool { return len(done)+len(late.asked()) > 0 })
					returnLease()
					err := <-done
					if c.do(writer.Conn, &wire.GetAttr{Inode: ino}, file); !errors.Is(err, ashlar.OutcomeUnknown) || file.Attr.Size != 200 {
						t.Errorf("the truncation returned %v, and the file has %d bytes", err, file.Attr.Size)
					}
				})
			})
		}
	}
}

func TestOnlyATruncationWithoutALeaseNeedsAConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, writer, _, _, file := leased(t)
		h, ino := c.holder("second"), file.Attr.Inode
		truncate := &wire.SetAttr{Inode: ino, Valid: wire.SetSize}
		c.do(writer.Conn, truncate, file)
		truncating := c.begin(h.Conn, truncate, file)
		writer.give(ino, ashlar.LeaseNone, true)
		eventually(t, "the leader asks the client", func() bool { return len(h.asked()) > 0 })
		if got := c.leader().master.lead.Load().leases.Grant(writer.Session(), ino, ashlar.LeaseShared); got != ashlar.LeaseNone {
			t.Errorf("another client got a lease meanwhile: %v", got)
		}
		h.give(ino, ashlar.LeaseNone, false)
		ended(t, "the truncation", truncating)
		h.ask(ashlar.LeaseShared, &wire.GetAttr{Inode: ino})
		c.do(h.Conn, truncate, file)
	})
}
