package reconcile

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func exactWorld(t *testing.T) *world {
	w := newWorld(t)
	w.exact = true
	return w
}

func TestAnExactRestoreKeepsTheSizesOfUnchangedFiles(t *testing.T) {
	w := exactWorld(t)
	hole, leftover := w.file("hole", 10), w.file("leftover", 10)
	w.backUp()
	w.chunk(1, leftover.Object.Layer, 0, 20, leftover.Attr.Inode, 1) // from a client that was killed long ago
	scrubbed := &w.chunks[1][0]
	scrubbed.Modified, scrubbed.Origin.Mtime = backedUp+1, leftover.Attr.Mtime
	w.reconcile(nil)
	w.want(w.lookup("hole"), hole.Object.Layer, 1, 10)
	w.want(w.lookup("leftover"), leftover.Object.Layer, 1, 10)
}

func TestACopyOfOneChunkDoesNotExtendAFileByItsScrubbedChunks(t *testing.T) {
	for name, appended := range map[string]bool{"leftover": false, "append": true} {
		t.Run(name, func(t *testing.T) {
			w := exactWorld(t)
			f := w.file("f", 10)
			w.backUp()
			w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, backedUp-1) // a resynchronization has copied it
			w.chunk(1, f.Object.Layer, 1, 20, f.Attr.Inode, backedUp-1)
			if w.chunks[1][1].Origin.Mtime = f.Attr.Mtime; appended {
				w.chunks[1][0].End = chunkSize
				w.reconcile(map[string]uint64{report.ChangeWritten: 1})
				w.want(w.lookup("f"), f.Object.Layer, 1, chunkSize+20)
				return
			}
			w.reconcile(nil)
			w.want(w.lookup("f"), f.Object.Layer, 1, 10)
		})
	}
}

func TestNoRestoreExtendsAFileByZeros(t *testing.T) {
	for _, exact := range []bool{false, true} {
		w := newWorld(t)
		f := w.file("f", 10)
		w.backUp()
		w.exact, w.contentEnd = exact, 10
		w.chunk(1, f.Object.Layer, 0, chunkSize, f.Attr.Inode, backedUp-1)
		w.reconcile(nil)
		w.want(w.lookup("f"), f.Object.Layer, 1, 10)
	}
}

func TestATruncationIsRepeatedOnlyIfAReplicaLacksIt(t *testing.T) {
	for _, finished := range []bool{false, true} {
		w := exactWorld(t)
		f := w.file("f", 100)
		w.beginCut(&wire.SetAttr{Inode: f.Attr.Inode, Valid: wire.SetSize, Size: 5})
		w.backUp()
		w.gen(1, f.Object.Layer, 2)
		if w.peer = new(wire.LayerPage); finished {
			w.peer = w.layers[1]
			w.chunk(1, f.Object.Layer, 0, 50, f.Attr.Inode, backedUp+1)
			w.reconcile(map[string]uint64{report.ChangeWritten: 1})
			w.want(w.lookup("f"), f.Object.Layer, 2, 50)
		} else {
			w.chunk(1, f.Object.Layer, 0, 5, f.Attr.Inode, backedUp+1)
			w.reconcile(nil)
		}
		if cuts, _ := namespace.LayerChanges(&w.meta, key.VolumePartition); (len(cuts) == 0) != finished {
			t.Errorf("finished %v: the pending truncations are %v", finished, cuts)
		}
	}
}

func TestACloneWhoseNameWasNotArchivedIsRecovered(t *testing.T) {
	w := exactWorld(t)
	f := w.file("f", 10)
	w.beginCut(&wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "clone"})
	head := w.backUp() - 2
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, head, head+1)
	w.chunk(1, head, 0, 20, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeRecovered: 1})
	clone := w.lookup("found", "snapshots", "dir", "name")
	w.want(w.lookup("f"), head, 1, 20)
	w.want(clone, head+1, 1, 10)
	var record namespace.Layer
	if _, err := key.Load(&w.meta, key.Layer(head+1), &record); err != nil || record.Inode != clone.Attr.Inode {
		t.Errorf("the clone's layer has the record %+v, %v", record, err)
	}
}

func TestARewriteThatWasNotArchivedKeepsBothVersions(t *testing.T) {
	w := exactWorld(t)
	shared := w.file("shared", 10)
	s := w.snapshot("monday")
	own := w.file("own", 10)
	next := w.backUp()
	for n, f := range []*wire.Entry{shared, own} {
		w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
		w.chunk(2, next+ashlar.LayerID(n), 0, 4, f.Attr.Inode, backedUp+1)
	}
	w.reconcile(map[string]uint64{report.ChangeWritten: 2, report.ChangeTruncated: 2, report.ChangeRecovered: 1})
	w.want(w.lookup("shared"), next, 1, 4)
	w.want(w.lookup("own"), next+1, 1, 4)
	w.wantInSnapshot(s, shared, shared.Object.Layer, 10)
	w.want(w.lookup("found", "files", "dir", "name"), own.Object.Layer, 1, 10)
}

func TestAFreezeThatTheMetadataLacksMakesARestoreInexact(t *testing.T) {
	w := exactWorld(t)
	f := w.file("f", 10)
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, 1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, head, head+1)
	w.reconcile(map[string]uint64{report.ChangeSnapshotted: 1, report.ChangeRecovered: 2})
	w.want(w.lookup("f"), head, 1, 10)
}
