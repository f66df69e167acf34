package master

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/nfs"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// expired returns an expired NFS client that has locked a file and denies writing to it.
func (c *cluster) lapsed(conn *masterconn.Conn, name string, ino ashlar.Inode) *hosted {
	c.t.Helper()
	x := c.take(conn, name, false)
	x.do(putEntries(opening(1, ino, wire.ShareWrite)), nil)
	x.do(&wire.SetLock{Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
	x.do(&wire.ExpireNFSClient{Expired: true}, nil)
	return x
}

// comesBack reports whether an expired NFS client was still there.
func (h *hosted) comesBack() bool {
	h.c.t.Helper()
	err := h.conn.Do(h.ctx, root, &wire.ExpireNFSClient{}, nil)
	if err != nil && !errors.Is(err, ashlar.Fenced) {
		h.c.t.Fatal(err)
	}
	return err == nil
}

// T-4.
func TestAnExpiredClientGoesWhenAnotherWantsWhatItHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		host, mount := c.dial("host"), c.dial("mount")
		dir := c.makeVolume(host)
		rival := c.take(mount, "rival", false)
		wants := []func(ashlar.Inode) bool{
			func(ino ashlar.Inode) bool { return c.set(mount, whole(ino, wire.Shared)) },
			func(ino ashlar.Inode) bool {
				var r wire.LockReply
				c.do(mount, &wire.WaitLock{ID: 1, Lock: whole(ino, wire.Shared)}, &r)
				return r.Granted
			},
			func(ino ashlar.Inode) bool {
				var r wire.TestLockReply
				c.do(mount, &wire.TestLock{Lock: whole(ino, wire.Shared)}, &r)
				return !r.Found
			},
			func(ino ashlar.Inode) bool {
				var denied wire.NFSClientAnswer
				c.do(mount, &wire.TestShare{Inode: ino, Access: wire.ShareWrite}, &denied)
				return !denied.Yes
			},
			func(ino ashlar.Inode) bool {
				return mount.Do(rival.ctx, root, putEntries(opening(1, ino, 0)), nil) == nil
			},
		}
		var files []ashlar.Inode
		var clients []*hosted
		for n := range len(wants) + 1 {
			var e wire.Entry
			name := string(rune('a' + n))
			c.do(host, &wire.Make{Parent: dir, Name: name, Type: ashlar.TypeFile}, &e)
			files, clients = append(files, e.Attr.Inode), append(clients, c.lapsed(host, name, e.Attr.Inode))
		}
		c.kill(c.leader().name)
		for n, want := range wants {
			if !want(files[n]) || clients[n].comesBack() {
				t.Errorf("request %d was refused, or the expired client is still there", n)
			}
		}
		advance(nfs.SweepEvery + time.Second)
		if unwanted := len(wants); !clients[unwanted].comesBack() || c.set(mount, whole(files[unwanted], wire.Shared)) {
			t.Error("an expired client lost a lock that no request wanted")
		}
	})
}

func TestARequestThatAlreadyWaitsGetsTheLockOfAClientThatExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn := c.dial("host")
		ino := c.makeVolume(conn)
		x := c.take(conn, "silent", false)
		x.do(&wire.SetLock{Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
		waiting := c.waits(conn, 1, whole(ino, wire.Exclusive))
		x.do(&wire.ExpireNFSClient{Expired: true}, nil)
		advance(nfs.SweepEvery + time.Second)
		ended(t, "the waiter", waiting)
	})
}

func TestAnExpiredClientIsRemovedAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn := c.dial("host")
		old, recent := c.take(conn, "old", false), c.take(conn, "recent", false)
		c.change(func(tx meta.Tx, env *meta.Env) error {
			t, now := meta.NFSClients(tx), env.Timestamp()
			return errors.Join(t.ExpireLease(old.epoch, now-int64(24*time.Hour)-1), t.ExpireLease(recent.epoch, now))
		})
		advance(nfs.SweepEvery + time.Second)
		if old.comesBack() || !recent.comesBack() {
			t.Error("the sweep removed the wrong client")
		}
	})
}
