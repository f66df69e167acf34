package reconcile

import (
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestAFileThatWasDeletedWhileOpenHasItsDataInTheTrashOrNoEntry(t *testing.T) {
	for name, test := range map[string]struct {
		exact    bool
		modified int64 // of the file's chunk; 0 if the trash has purged it since
		inTrash  bool  // otherwise the chunk is in lost+found
	}{
		"exact":           {true, 1, true},
		"exact, written":  {true, backedUp + 1, false},
		"inexact":         {false, 1, false},
		"inexact, purged": {false, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.exact = test.exact
			var root namespace.Inode
			_, err := key.Load(&w.meta, key.Inode(w.root), &root)
			w.ok(err)
			w.do(&wire.SetTrash{Volume: "v", Retention: int64(time.Hour)})
			f := w.file("f", 10)
			ino := f.Attr.Inode
			env := &namespace.Env{Now: w.now, Opens: metatest.Opens{ino: {1: true}}}
			_, _, _, err = meta.Namespace.Evaluate(&w.meta, env, &namespace.Call{Cred: &ashlar.Cred{}, Body: &wire.Remove{Parent: w.root, Name: "f"}})
			w.ok(err)
			w.backUp()
			if test.modified != 0 {
				w.chunk(1, f.Object.Layer, 0, 10, ino, test.modified)
			}
			w.run()
			w.ok(namespace.Reap(&w.meta, ino))

			var trashed namespace.Inode
			_, err = key.Load(&w.meta, key.Inode(ino), &trashed)
			w.ok(err)
			entries := w.do(&wire.ListTrash{Volume: root.Volume, Path: "/"}).(*wire.TrashPage).Entries
			switch {
			case len(entries) == 1 && test.inTrash:
				w.want(&wire.Entry{Attr: trashed.Attr, Object: trashed.Object}, f.Object.Layer, 1, 10)
			case len(entries) > 0 || test.inTrash:
				t.Errorf("the trash has the entries %+v", entries)
			case test.modified != 0:
				w.want(w.lookup("found", "files", "dir", "name"), f.Object.Layer, 1, 10)
			}
		})
	}
}
