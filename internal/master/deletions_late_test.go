package master

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-7: the request is delayed in the network, and no hello overtakes it.
func TestADelayedDeletionDoesNotRemoveAnotherClientsWrites(t *testing.T) {
	for _, kind := range []string{"unlink", "rename"} {
		for _, later := range []string{"written", "recreated", "not cached"} {
			t.Run(kind+"/"+later, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, 1, nil)
					c.startAll()
					c.fakeServer("s1", 1, 1)
					d := &discard{cluster: c, writer: c.dial("writer")}
					dir := c.makeVolume(d.writer)
					c.makeFile(d.writer, dir, "new")
					d.file = c.makeFile(d.writer, dir, "f")
					d.write(100)
					unlink := &wire.Remove{Parent: dir, Name: "f"}
					d.op = wire.Operation{Session: c.dial("client").Session(), Generation: 1, Seq: 1, Lowest: 1, Cred: root, Body: unlink}
					d.op.If = &wire.Precondition{Inode: d.file.Attr.Inode, Version: d.file.Attr.Version}
					if kind == "rename" {
						d.op.Body = &wire.Rename{OldParent: dir, OldName: "new", NewParent: dir, NewName: "f"}
					}
					switch later {
					case "recreated":
						c.do(d.writer, unlink, nil)
						d.file = c.makeFile(d.writer, dir, "f")
					case "not cached":
						d.op.If = &wire.Precondition{}
					}
					d.write(200)
					d.op.If = d.refused()
					var e wire.Entry
					if c.do(d.writer, &wire.Lookup{Parent: dir, Name: "f"}, &e); e.Attr.Size != 200 {
						t.Errorf("the file has %d bytes, want 200", e.Attr.Size)
					}
					for range 2 { // I-3
						if err := d.deliver(); err != nil {
							t.Errorf("the retry of a client that still waits returned %v", err)
						}
					}
				})
			})
		}
	}
}

func TestCompetingRenamesDoNotWaitForAReservationToExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1)
		conns := []*masterconn.Conn{c.dial("a"), c.dial("b"), c.dial("c")}
		dir := c.makeVolume(conns[0])
		start := time.Now()
		var all sync.WaitGroup
		for n := range 9 {
			ctx, conn, from, to := c.ctx(), conns[n%3], fmt.Sprint(n%3), fmt.Sprint(n/3)
			all.Go(func() {
				for range 10 {
					for _, m := range []wire.Message{
						&wire.Make{Parent: dir, Name: from, Type: ashlar.TypeFile},
						&wire.Rename{OldParent: dir, OldName: from, NewParent: dir, NewName: to},
					} {
						if err := conn.Do(ctx, root, m, nil); err != nil && ashlar.KindOf(err) != ashlar.NotExist {
							t.Error(err)
						}
					}
				}
			})
		}
		all.Wait()
		if took := time.Since(start); took >= c.leader().master.cfg.Dead {
			t.Errorf("the renames took %v", took)
		}
	})
}

// I-7
func TestADelayedRenameDoesNotRecreateTheFileThatItWasToReplace(t *testing.T) {
	testDelayed(t, "rename", func(t *testing.T, d *delayedClient) {
		d.c.makeFile(d.other, d.root, "new")
		late := &discard{cluster: d.c, writer: d.other, file: d.c.makeFile(d.other, d.root, "f")}
		late.op = wire.Operation{Session: d.Session(), Generation: 1, Seq: 1, Lowest: 1, Cred: root,
			If:   &wire.Precondition{Inode: late.file.Attr.Inode, Version: late.file.Attr.Version},
			Body: &wire.Rename{OldParent: d.root, OldName: "new", NewParent: d.root, NewName: "f"}}
		d.c.do(d.other, &wire.Remove{Parent: d.root, Name: "f"}, nil)
		late.op.If = late.refused()
		for range 2 { // I-3
			if err := late.deliver(); err != nil {
				t.Errorf("the retry of a client that still waits returned %v", err)
			}
		}
	})
}
