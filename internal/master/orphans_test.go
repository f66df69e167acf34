package master

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// pausedWithOrphans returns a cluster that has fenced the session of a client with two orphans.
// One is registered as open, and the other is only leased.
func pausedWithOrphans(t *testing.T, grace time.Duration) (*cluster, []ashlar.Inode) {
	c := newCluster(t, 1, func(cfg *Config) { cfg.OrphanGrace = grace })
	c.startAll()
	c.fakeServer("s1", 1, 1)
	h := c.holder("paused")
	m := &wire.Make{Parent: c.makeVolume(c.dial("admin")), Type: ashlar.TypeFile, Mode: 0o600, Open: true, Unnamed: true}
	open, leased := h.ask(wire.LeaseNone, m).Attr.Inode, h.ask(wire.LeaseNone, m).Attr.Inode
	h.ask(wire.LeaseExclusive, &wire.AcquireLease{Inode: leased, Mode: wire.LeaseExclusive})
	c.do(h.Conn, &wire.Release{Inodes: []ashlar.Inode{leased}}, nil)
	id, l := h.Session(), c.leader().master.core.Load()
	h.rpc.Close()
	eventually(t, "the session is fenced and released", func() bool {
		s, err := session.Get(&readTx{store: l.m.store}, id)
		return err == nil && (s == nil || s.State == session.Fenced) && !l.leases.Holds(leased)
	})
	return c, []ashlar.Inode{open, leased}
}

// orphansLeft returns how many orphans a pass of the leader leaves.
func (c *cluster) orphansLeft() int {
	l := c.leader().master.core.Load()
	c.reapOrphans()
	return len(namespace.Orphans(&readTx{store: l.m.store}, 0, reapMax))
}

func TestOrphansOfALostSessionStayUntilTheirClientClosesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, orphans := pausedWithOrphans(t, time.Hour)
		c.kill("m1")
		c.start(c.peers[0])
		back := c.dial("back")
		eventually(t, "every session has said hello", c.leader().master.core.Load().opens.complete)
		if n := c.orphansLeft(); n != len(orphans) {
			t.Fatalf("%d of %d orphans are left", n, len(orphans))
		}
		for _, ino := range orphans {
			c.do(back, &wire.Open{Inode: ino}, &wire.Entry{})
		}
		if n := c.orphansLeft(); n != len(orphans) {
			t.Fatalf("%d of %d open orphans are left", n, len(orphans))
		}
		c.do(back, &wire.Release{Inodes: orphans}, nil)
		if n := c.orphansLeft(); n != 0 {
			t.Errorf("%d orphans are left after their close", n)
		}
	})
}

func TestOrphansOfALostSessionAreRemovedAfterTheGraceTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := pausedWithOrphans(t, 100*time.Millisecond)
		eventually(t, "the orphans are removed", func() bool { return c.orphansLeft() == 0 })
	})
}

func TestAnOpenThatAReleaseOvertakesCountsOnlyIfItsClientStillWaits(t *testing.T) {
	for _, abandoned := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c, h, other, _, file := leased(t)
			ino, opened := file.Attr.Inode, make(chan error, 1)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() { opened <- other.Do(ctx, ashlar.Cred{Checked: true}, &wire.Open{Inode: ino}, &wire.Entry{}) }()
			eventually(t, "the lease is recalled", func() bool { return len(h.asked()) > 0 })
			if abandoned {
				cancel()
				synctest.Wait()
			}
			c.do(other, &wire.Release{Inodes: []ashlar.Inode{ino}}, nil)
			h.give(ino, wire.LeaseShared, false)
			err := <-opened
			synctest.Wait()
			if open := c.leader().master.core.Load().opens.has(other.Session(), ino); open == abandoned || (err != nil) != abandoned {
				t.Errorf("abandoned %v: open %v, error %v", abandoned, open, err)
			}
		})
	}
}
