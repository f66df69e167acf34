package master

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestFilesOfWhoWritesSmallOnesLieTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.startAll()
		c.fakeServer("s1", 1, 1, 2, 3, 4)
		conn, other := c.dial("client"), c.dial("other")
		dir := c.makeVolume(conn)
		var probe wire.Entry
		eventually(t, "groups", func() bool {
			c.do(conn, &wire.Make{Parent: dir, Name: "probe", Type: ashlar.TypeFile, Mode: 0o644}, &probe)
			if len(probe.Object.Layout.Segments) > 0 {
				return true
			}
			c.do(conn, &wire.Remove{Parent: dir, Name: "probe"}, &wire.Entry{})
			return false
		})
		made := 0
		// groups writes files of a size and returns how many groups they are in.
		groups := func(conn *masterconn.Conn, n int, size uint64) int {
			in := map[ashlar.PGID]bool{}
			for range n {
				var e wire.Entry
				made++
				c.do(conn, &wire.Make{Parent: dir, Name: fmt.Sprint(made), Type: ashlar.TypeFile, Mode: 0o644}, &e)
				c.do(conn, &wire.Commit{Inode: e.Attr.Inode, Layer: e.Object.Layer, Gen: e.Object.Gen, Size: size}, &e)
				in[e.Object.Layout.Segments[0].Groups[0]] = true
			}
			return len(in)
		}
		const n = namespace.TogetherMax / 2
		if got := groups(conn, n, smallFile+1); got < 8 {
			t.Errorf("%d large files are in %d groups", n, got)
		}
		groups(conn, smallFiles, 100)
		if got := groups(conn, n, 100); got > 2 {
			t.Errorf("%d small files are in %d groups", n, got)
		}
		if got := groups(other, smallFiles, 100); got < 5 {
			t.Errorf("the first %d files of another client are in %d groups", smallFiles, got)
		}
		logs := c.dial("logs")
		var log wire.Entry
		c.do(logs, &wire.Make{Parent: dir, Name: "log", Type: ashlar.TypeFile, Mode: 0o644}, &log)
		for k := range uint64(3 * smallFiles) {
			c.do(logs, &wire.Commit{Inode: log.Attr.Inode, Layer: log.Object.Layer, Gen: log.Object.Gen, Size: k + 1}, &log)
		}
		if got := groups(logs, smallFiles/2, 100); got < 3 {
			t.Errorf("files of a client that has written one small one often are in %d groups", got)
		}
		groups(conn, 1, smallFile+1)
		if got := groups(conn, smallFiles, 100); got < 5 {
			t.Errorf("after a large file %d are in %d groups", smallFiles, got)
		}
	})
}
