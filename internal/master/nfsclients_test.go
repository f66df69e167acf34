package master

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/feature/nfs"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// hosted is an NFS client as its host has it.
type hosted struct {
	c     *cluster
	conn  *masterconn.Conn
	epoch wire.ClientEpoch
	ctx   context.Context
}

func (c *cluster) take(conn *masterconn.Conn, name string, keep bool) *hosted {
	c.t.Helper()
	var x wire.NFSClient
	c.do(conn, &wire.TakeNFSClient{At: "192.0.2.1", Name: name, Label: "nfs4 " + name, Keep: keep}, &x)
	return &hosted{c, conn, x.ClientEpoch, masterconn.For(c.ctx(), &masterconn.Acting{Gateway: conn.Session(), OnBehalf: wire.OnBehalf{ClientEpoch: x.ClientEpoch}})}
}

func (h *hosted) do(body, reply wire.Message) {
	h.c.t.Helper()
	if err := h.conn.Do(h.ctx, root, body, reply); err != nil {
		h.c.t.Fatalf("%T: %v", body, err)
	}
}

func opening(key uint64, ino ashlar.Inode, deny wire.Share) wire.NFSEntry {
	return wire.NFSEntry{Key: key, Inode: ino, Access: wire.ShareWrite, Deny: deny, Value: []byte("open")}
}

func putEntries(list ...wire.NFSEntry) *wire.PutNFSEntries {
	return &wire.PutNFSEntries{NFSEntries: wire.NFSEntries{List: list}}
}

func (c *cluster) busy(conn *masterconn.Conn, name string) {
	c.t.Helper()
	if err := conn.Do(c.ctx(), root, &wire.TakeNFSClient{At: "192.0.2.1", Name: name}, &wire.NFSClient{}); !errors.Is(err, ashlar.Busy) {
		c.t.Fatalf("an NFS client was taken from its gateway: %v", err)
	}
}

// free waits until an NFS client has no other host.
func (c *cluster) free(conn *masterconn.Conn, id ashlar.SessionID) <-chan error {
	ctx, done := c.ctx(), make(chan error, 1)
	go func() {
		var err error
		for x := (wire.NFSClient{Gateway: 1}); x.Gateway != 0 && err == nil; {
			err = conn.Do(ctx, root, &wire.FindNFSClient{ID: id, Want: true}, &x)
		}
		done <- err
	}()
	return done
}

// I-7, T-1.
func TestAnNFSClientMovesOnceItsGatewayIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		server := c.fakeServer("s1", 1, 1)
		server.snapshot(func() { server.autoAck = false })
		conn := c.dial("next")
		ino := c.makeVolume(conn)
		var first *hosted
		lost := c.abandoned("lost", func(gone *masterconn.Conn) {
			first = c.take(gone, "one", false)
			first.do(&wire.SetLock{Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
		})
		free := c.free(conn, first.epoch.ID)
		eventually(t, "the chunkserver is told of the fence", func() (ok bool) {
			server.snapshot(func() {
				ok = slices.ContainsFunc(server.watched.Fences, func(f wire.Fence) bool { return f.Session == lost })
			})
			return ok
		})
		c.busy(conn, "one")
		server.ack(c.ctx())
		ended(t, "after the fence", free)
		c.kill(c.leader().name)
		next := c.take(conn, "one", false)
		if c.set(conn, whole(ino, wire.Shared)) {
			t.Fatal("the lock went with the host, or is the next one's")
		}
		waiting := c.waits(conn, 1, whole(ino, wire.Exclusive))
		next.do(&wire.SetLock{Lock: whole(ino, wire.Unlocked)}, &wire.LockReply{})
		ended(t, "the waiter", waiting)
	})
}

// T-1, T-3.
func TestAGatewayIsAskedForItsNFSClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		a, b := c.dial("a"), c.dial("b")
		dir := c.makeVolume(a)
		first := c.take(a, "one", false)
		c.busy(b, "one")
		free := c.free(b, first.epoch.ID)
		var wanted wire.Wanted
		if c.do(a, &wire.WatchNFSClients{}, &wanted); !slices.Equal(wanted.Clients, []wire.ClientEpoch{first.epoch}) {
			t.Fatalf("wanted are %v", wanted.Clients)
		}
		if err := a.Do(first.ctx, root, putEntries(opening(1, dir, 0), opening(2, dir, wire.ShareWrite)), nil); !errors.Is(err, ashlar.Busy) {
			t.Fatalf("opens that exclude each other: %v", err)
		}
		first.do(&wire.LeaveNFSClient{NFSEntries: wire.NFSEntries{List: []wire.NFSEntry{{Key: 7, Value: []byte("last")}}}}, nil)
		ended(t, "after it was left", free)
		var notes wire.NFSEntries
		if c.take(a, "one", false).do(&wire.GetNFSEntries{}, &notes); len(notes.List) != 1 || string(notes.List[0].Value) != "last" {
			t.Errorf("its notes are %+v", notes.List)
		}
		if err := a.Do(first.ctx, root, &wire.Make{Parent: dir, Name: "late", Type: ashlar.TypeDir}, &wire.Entry{}); !errors.Is(err, ashlar.Fenced) {
			t.Errorf("a change of an earlier turn: %v", err)
		}
	})
}

func TestNFSClientsWithoutAGatewayAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		conn := c.dial("host")
		dir := c.makeVolume(conn)
		var f wire.Entry
		c.do(conn, &wire.Make{Parent: dir, Name: "f", Type: ashlar.TypeFile}, &f)
		ino := f.Attr.Inode
		there := func() bool { return conn.Do(c.ctx(), root, &wire.GetAttr{Inode: ino}, &f) == nil }
		c.take(conn, "hosted", false)
		silent, kept, empty := c.take(conn, "silent", false), c.take(conn, "kept", true), c.take(conn, "empty", true)
		for key := range uint64(wire.NFSEntriesMax + 1) {
			silent.do(putEntries(opening(key, ino, wire.ShareRead)), nil)
		}
		silent.do(&wire.SetLock{Lock: whole(ino, wire.Exclusive)}, &wire.LockReply{})
		kept.do(&wire.SetLock{Lock: whole(dir, wire.Exclusive)}, &wire.LockReply{})
		for _, x := range []*hosted{silent, kept, empty} {
			x.do(&wire.LeaveNFSClient{}, nil)
		}
		c.do(conn, &wire.Remove{Parent: dir, Name: "f"}, &wire.Entry{})

		advance(nfs.LeaseTime - time.Second)
		waiting := c.waits(conn, 1, whole(ino, wire.Exclusive))
		if !there() || f.Attr.Flags&ashlar.Denied == 0 {
			t.Fatal("the open file of an NFS client is gone, or denies nothing")
		}
		advance(4 * nfs.SweepEvery)
		ended(t, "the waiter", waiting)
		var left wire.NFSClientList
		c.do(conn, &wire.ListNFSClients{Count: true}, &left)
		if x := left.List; there() || len(x) != 2 || x[0].GatewayName != "host" || x[1].Name != "kept" || x[1].Locked != 1 {
			t.Errorf("the file is there, or left are %+v", x)
		}
	})
}
