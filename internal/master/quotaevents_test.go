package master

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestEveryWayToLoseAQuotaIsAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, lasting)
		c.startAll()
		conn := c.dial("desk:1")
		root := c.makeVolume(conn)
		for _, name := range []string{"removed", "journaled", "replaced", "renamed", "x", "y"} {
			c.do(conn, &wire.SetQuota{Inode: c.mkdir(conn, root, name).Inode, Set: wire.QuotaBytes, Bytes: 5}, &wire.Empty{})
		}
		c.do(conn, &wire.SetQuota{Inode: root, Set: wire.QuotaInodes, Inodes: 99}, &wire.Empty{})
		c.mkdir(conn, root, "plain")
		rename := func(from, to string) *wire.Rename {
			return &wire.Rename{OldParent: root, OldName: from, NewParent: root, NewName: to}
		}
		var journaled wire.Entry
		c.do(conn, &wire.Lookup{Parent: root, Name: "journaled"}, &journaled)
		exchange := rename("x", "y")
		exchange.Flags = wire.RenameExchange

		c.do(conn, &wire.Remove{Parent: root, Name: "removed", Dir: true}, &wire.Entry{})
		c.do(conn, &wire.Journal{List: []wire.Journaled{{
			At: journaled.Attr.Ctime + 1, UID: 2001, Inode: journaled.Attr.Inode, Body: &wire.Remove{Parent: root, Name: "journaled", Dir: true},
		}}}, &wire.JournalReply{})
		c.do(conn, rename("plain", "replaced"), &wire.Entry{})
		c.do(conn, rename("renamed", "elsewhere"), &wire.Entry{})
		c.do(conn, exchange, &wire.Entry{})
		c.do(conn, &wire.DeleteVolume{Name: "vol", Force: true}, &wire.Empty{})

		var got []string
		for _, e := range eventsOf(c.asker(), wire.EventQuota) {
			if e.Cause != "" {
				got = append(got, strings.Join([]string{e.By.Host, e.Subject, e.What, e.Cause}, " | "))
			}
		}
		want := []string{
			"desk:1 | vol:/removed | removed: bytes 5, inodes 0 | user 0 deleted or replaced its directory",
			"desk:1 | vol:/journaled | removed: bytes 5, inodes 0 | user 2001 deleted or replaced its directory",
			"desk:1 | vol:/replaced | removed: bytes 5, inodes 0 | user 0 deleted or replaced its directory",
			"desk:1 | vol:/renamed | moved to vol:/elsewhere | user 0 renamed its directory",
			"desk:1 | vol:/x | moved to vol:/y | user 0 renamed its directory",
			"desk:1 | vol:/y | moved to vol:/x | user 0 renamed its directory",
			"desk:1 | vol:/ | removed: bytes 0, inodes 99 | its volume was deleted",
			"desk:1 | vol:/elsewhere | removed: bytes 5, inodes 0 | its volume was deleted",
			"desk:1 | vol:/y | removed: bytes 5, inodes 0 | its volume was deleted",
			"desk:1 | vol:/x | removed: bytes 5, inodes 0 | its volume was deleted",
		}
		if !slices.Equal(got, want) {
			t.Errorf("the events are:\n%s", strings.Join(got, "\n"))
		}
	})
}
