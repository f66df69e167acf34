package master

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// expireSession ends the session of a client at the leader.
func (c *cluster) expireSession(conn *masterconn.Conn) {
	l, id := c.leader().master.core.Load(), conn.Session()
	l.sessMu.Lock()
	l.sessions[id].expiring = true
	l.sessMu.Unlock()
	l.wakeups.Failure.Notify()
	synctest.Wait()
}

// The first write after a snapshot needs this lease, and must not fail.
func TestALeaseRequestIsRepeatedIfItsSessionExpiresDuringAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		admin, writer := c.dial("admin"), c.holder("writer")
		var v wire.VolumeReply
		c.do(admin, &wire.SetVolume{Name: "v"}, &v)
		f := c.makeFile(admin, v.Root, "f")
		c.do(admin, &wire.Commit{Inode: f.Attr.Inode, Layer: f.Object.Layer, Gen: f.Object.Gen, Size: 10}, f)
		c.do(admin, &wire.CreateSnapshot{Volume: v.ID}, &wire.VolumeSnapshot{})
		held, release := context.WithCancel(t.Context())
		defer release()
		server.handle((&wire.Cut{}).Kind(), func(context.Context, *rpc.Request) (wire.Message, error) {
			<-held.Done()
			return &wire.Empty{}, nil
		})
		var e wire.Entry
		answer := c.begin(writer.Conn, &wire.AcquireLease{Inode: f.Attr.Inode, Mode: wire.LeaseExclusive}, &e)
		tx := &readTx{store: c.leader().master.store}
		eventually(t, "a freeze", func() bool { _, ok := tx.Get(key.LayerChange(f.Object.Layer)); return ok })
		c.expireSession(writer.Conn)
		release()
		ended(t, "the lease request", answer)
		if e.Lease != wire.LeaseExclusive || e.Object.Layer == f.Object.Layer {
			t.Errorf("got lease %v on layer %d, want an exclusive lease on a new layer", e.Lease, e.Object.Layer)
		}
	})
}

// I-3: an operation that has only waited for a recall has had no effect.
func TestAnOperationIsRepeatedIfItsSessionExpiresDuringARecall(t *testing.T) {
	for name, keep := range map[string]wire.LeaseMode{"open": wire.LeaseShared, "chmod": wire.LeaseNone} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, h, conn, _, f := leased(t)
				ino := f.Attr.Inode
				answer := c.begin(conn, map[string]wire.Message{
					"open":  &wire.Open{Inode: ino},
					"chmod": &wire.SetAttr{Inode: ino, Valid: wire.SetMode, Mode: 0o600},
				}[name], &wire.Entry{})
				h.awaitRecall(ino)
				c.expireSession(conn)
				h.give(ino, keep, true)
				ended(t, name, answer)
			})
		})
	}
}
