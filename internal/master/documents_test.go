package master

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func put(name string, version uint64) *wire.PutDocuments {
	return &wire.PutDocuments{Documents: []wire.Document{{Name: name, Version: version, Value: []byte("v")}}}
}

// A watcher is told of changes under its prefix only, whoever leads.
func TestDocumentsAreWatchedOverAChangeOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		a, b := c.dial("a"), c.dial("b")
		var first, now wire.DocumentsReply
		c.do(a, put("lun/1", 0), &first)

		watch := func(conn *masterconn.Conn, revision uint64) <-chan error {
			ctx, done := c.ctx(), make(chan error, 1)
			go func() {
				var r wire.DocumentsReply
				err := conn.Do(ctx, root, &wire.WatchDocuments{Prefix: "lun/", Revision: revision}, &r)
				if err == nil && r.Revision <= revision {
					err = fmt.Errorf("told of revision %d after %d", r.Revision, revision)
				}
				done <- err
			}()
			return done
		}
		waiting := watch(b, first.Revision)
		c.do(a, put("target/1", 0), &now)
		pending(t, "a change of something else", waiting)
		c.do(a, put("lun/1", first.Revision), &now)
		ended(t, "a change", waiting)
		ended(t, "a change before it was asked", watch(b, first.Revision))

		waiting = watch(b, now.Revision)
		c.kill(c.leader().name)
		c.leader()
		pending(t, "another leader", waiting)
		c.do(a, &wire.PutDocuments{Documents: []wire.Document{{Name: "lun/1", Version: now.Revision, Delete: true}}}, &now)
		ended(t, "a deletion under the next leader", waiting)

		if err := a.Do(c.ctx(), root, put("target/1", 0), &now); ashlar.KindOf(err) != ashlar.Exist {
			t.Errorf("made twice: %v", err)
		}
	})
}

func TestAWatcherLearnsTheNamesOfChangedDocuments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.startAll()
		a := c.dial("a")
		var first, last wire.DocumentsReply
		c.do(a, put("lun/1", 0), &first)
		c.do(a, put("lun/2", 0), &last)
		c.do(a, put("target/1", 0), &last)
		watch := func(want string) {
			t.Helper()
			var r wire.DocumentNames
			c.do(a, &wire.WatchDocumentNames{Prefix: "lun/", Revision: first.Revision}, &r)
			if fmt.Sprint(r.All, r.Names) != want || r.Revision != last.Revision {
				t.Errorf("got %+v, want %s at revision %d", r, want, last.Revision)
			}
		}
		watch("false [lun/2]")
		c.kill(c.leader().name)
		c.leader()
		watch("true []")
	})
}
