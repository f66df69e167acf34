package reconcile

import (
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// snapshot takes a snapshot of the volume.
func (w *world) snapshot(name string) *wire.VolumeSnapshot {
	return w.withSnapshot(&wire.CreateSnapshot{Volume: namespace.VolumeOfInode(&w.meta, w.root), Name: name})
}

// withSnapshot performs an operation that takes a snapshot, and returns that snapshot.
func (w *world) withSnapshot(m wire.Message) *wire.VolumeSnapshot {
	_, err := w.try(m, true)
	need, ok := errors.AsType[*snapshot.NeedSnapshot](err)
	if !ok {
		w.Fatalf("%T takes no snapshot: %v", m, err)
	}
	w.ok(snapshot.Prepare(&w.meta, backedUp-1, need))
	s, err := snapshot.Begin(&w.meta, backedUp-1, need)
	w.ok(err)
	env := &namespace.Env{Now: backedUp - 1, Opens: metatest.Opens{}, Sealed: s.ID}
	reply, _, _, err := meta.Namespace.Evaluate(&w.meta, env, &namespace.Call{Cred: &ashlar.Cred{}, Body: m})
	w.ok(err)
	return reply.(*wire.VolumeSnapshot)
}

// wantInSnapshot checks the data that a snapshot has of a file.
func (w *world) wantInSnapshot(s *wire.VolumeSnapshot, f *wire.Entry, layer ashlar.LayerID, size uint64) {
	w.Helper()
	w.want(w.inSnapshot(s, f), layer, 1, size)
}

func (w *world) inSnapshot(s *wire.VolumeSnapshot, f *wire.Entry) *wire.Entry {
	w.Helper()
	value, ok, err := namespace.GetInSnapshot(&w.meta, key.Inode(ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(f.Attr.Inode))))
	if w.ok(err); !ok {
		w.Fatalf("snapshot %s lacks the file", s.Name)
	}
	var i namespace.Inode
	w.ok(key.Decode(value, &i))
	return &wire.Entry{Attr: i.Attr, Object: i.Object}
}

func TestASnapshotKeepsItsDataWhenAFileWasWrittenAfterTheBackup(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	s := w.snapshot("monday")
	head := w.backUp()
	w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, backedUp-1)
	w.gen(1, f.Object.Layer, 2)
	w.stack(1, f.Object.Layer, head, head+1)
	w.chunk(1, head, 0, 20, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 2, report.ChangeSnapshotted: 1, report.ChangeRecovered: 2}) // the file and the snapshot
	w.want(w.lookup("f"), head, 1, 20)
	w.wantInSnapshot(s, f, head+1, 10)
}

func TestASnapshotWhoseDataIsGoneIsKeptAndListed(t *testing.T) {
	w := newWorld(t)
	kept := w.file("kept", 10)
	first := w.snapshot("first")
	w.do(&wire.Remove{Parent: w.root, Name: "kept"})
	w.file("gone", 10)
	w.snapshot("second")
	w.do(&wire.Remove{Parent: w.root, Name: "gone"})
	written := w.file("written", 10)
	third := w.snapshot("third")
	w.backUp()
	w.chunk(1, kept.Object.Layer, 0, 10, kept.Attr.Inode, backedUp-1)
	w.gen(1, written.Object.Layer, 2)
	w.chunk(1, written.Object.Layer, 0, 20, written.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 3, report.ChangeTruncated: 1, report.ChangeDeleted: 1, report.ChangeIncomplete: 1})
	if _, lost := w.meta.Get(key.LostGroup(w.inSnapshot(third, written).Object.Layout.AllGroups()[0])); !lost {
		t.Error("the overwritten file is readable in the snapshot")
	}
	w.wantInSnapshot(first, kept, kept.Object.Layer, 10)
	var listed []string
	lo, hi := key.Range(0, key.KindChanged)
	w.meta.Scan(lo, hi, func(_, v []byte) bool {
		var c Change
		w.ok(key.Decode(v, &c))
		listed = append(listed, c.Name)
		return true
	})
	if slices.Sort(listed); !slices.Equal(listed, []string{"v:/.snapshots/first", "v:/.snapshots/second", "v:/.snapshots/second/gone", "v:/.snapshots/third", "v:/written"}) {
		t.Errorf("the restore lists %q", listed)
	}
	list := w.do(&wire.ListSnapshots{Volume: namespace.VolumeOfInode(&w.meta, w.root)}).(*wire.SnapshotList)
	if len(list.List) != 3 {
		t.Errorf("the snapshots are %+v", list.List)
	}
}

// The chunk files are newer than the backup, because a disk was rebuilt since.
func TestCopiedChunksCostNoSnapshot(t *testing.T) {
	w := newWorld(t)
	files := []*wire.Entry{w.file("unchanged", 10), w.file("deleted", 10), w.file("written", 10)}
	s := w.snapshot("monday")
	w.do(&wire.Remove{Parent: w.root, Name: "deleted"})
	head := w.backUp()
	for _, f := range files {
		w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, backedUp+1)
	}
	w.gen(1, files[2].Object.Layer, 2)
	w.stack(1, files[2].Object.Layer, head, head+1)
	w.chunk(1, head, 0, 20, files[2].Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 3, report.ChangeSnapshotted: 1, report.ChangeRecovered: 3}) // the live files and the snapshot
	w.wantInSnapshot(s, files[0], files[0].Object.Layer, 10)
	w.wantInSnapshot(s, files[1], files[1].Object.Layer, 10)
	w.wantInSnapshot(s, files[2], head+1, 10)
	if i := w.lookup("unchanged"); !namespace.SharesData(&w.meta, i.Attr.Inode) {
		t.Error("a write to the unchanged file would change the snapshot")
	}
}

// A client appended to the files and was killed before it reported their sizes.
func TestDataBehindTheEndOfAFileCostsNoSnapshot(t *testing.T) {
	for name, modified := range map[string]int64{"old chunks": backedUp - 1, "copied chunks": backedUp + 1} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			files := []*wire.Entry{w.file("live", 10), w.file("deleted", 10)}
			s := w.snapshot("monday")
			w.do(&wire.Remove{Parent: w.root, Name: "deleted"})
			w.backUp()
			for _, f := range files {
				w.chunk(1, f.Object.Layer, 0, 20, f.Attr.Inode, modified)
			}
			want := map[string]uint64{report.ChangeWritten: 2} // the live file and the snapshot
			if modified > backedUp {
				want[report.ChangeRecovered] = 1 // the deleted file may have been appended to after a rollback
			}
			w.reconcile(want)
			for _, f := range files {
				w.wantInSnapshot(s, f, f.Object.Layer, 10)
			}
			live := w.lookup("live")
			if w.want(live, files[0].Object.Layer, 1, 20); !namespace.SharesData(&w.meta, live.Attr.Inode) {
				t.Error("a write to the live file would change the snapshot")
			}
		})
	}
}

func TestAFileThatWasNeverWrittenCostsNoSnapshot(t *testing.T) {
	w := newWorld(t)
	f := w.file("preallocated", 10)
	written := w.file("written", 10)
	s := w.snapshot("monday")
	w.backUp()
	w.chunk(1, written.Object.Layer, 0, 10, written.Attr.Inode, backedUp-1)
	w.reconcile(map[string]uint64{report.ChangeDeleted: 1, report.ChangeWritten: 1})
	w.wantInSnapshot(s, f, f.Object.Layer, 10)
	w.wantInSnapshot(s, written, written.Object.Layer, 10)
}

// After the backup, the file was appended to and then rewritten.
func TestASnapshotKeepsItsDataThroughAMergeAfterTheBackup(t *testing.T) {
	for _, merged := range []bool{false, true} {
		w := newWorld(t)
		f := w.file("f", 10)
		s := w.snapshot("monday")
		held := w.backUp() + 1
		want := map[string]uint64{report.ChangeWritten: 2, report.ChangeTruncated: 1, report.ChangeRecovered: 1}
		if merged {
			w.chunk(1, held, 0, 10, f.Attr.Inode, backedUp+1)
		} else {
			w.chunk(1, f.Object.Layer, 0, 10, f.Attr.Inode, backedUp-1)
			w.gen(1, f.Object.Layer, 2)
			w.stack(1, f.Object.Layer, held)
		}
		w.chunk(1, held+1, 0, 4, f.Attr.Inode, backedUp+1)
		w.reconcile(want)
		w.want(w.lookup("f"), held+1, 1, 4)
		w.wantInSnapshot(s, f, held, 10)
	}
}

func TestAScanNamesADeletedFileByItsPathInASnapshot(t *testing.T) {
	w := newWorld(t)
	w.file("f", 10)
	w.snapshot("monday")
	w.do(&wire.Remove{Parent: w.root, Name: "f"})
	found, _, _, err := filescan.Scan(&w.meta, nil, 1000, func(*namespace.Inode) bool { return true })
	if w.ok(err); len(found) != 1 || found[0].Name.Text() != "v:/.snapshots/monday/f" {
		t.Errorf("the scan finds %+v", found)
	}
}

func TestAKeyMayNotWriteToDataThatASnapshotShares(t *testing.T) {
	w := newWorld(t)
	shared := w.file("shared", 10)
	check := func(ino ashlar.Inode, layer ashlar.LayerID, volumes ...ashlar.VolumeID) (*wire.CheckWriteReply, error) {
		return namespace.CheckWrite(&w.meta, &wire.CheckWrite{Volumes: volumes, Inode: ino, Layer: layer})
	}
	if r, err := check(shared.Attr.Inode, shared.Object.Layer); err != nil || !r.NoSnapshots {
		t.Errorf("without snapshots: %+v, %v", r, err)
	}
	w.snapshot("monday")
	fresh := w.file("fresh", 10)
	if r, err := check(fresh.Attr.Inode, fresh.Object.Layer); err != nil || r.NoSnapshots {
		t.Errorf("a new file: %+v, %v", r, err)
	}
	if r, err := check(0, 0, 99); err != nil || !r.NoSnapshots {
		t.Errorf("a key of another volume: %+v, %v", r, err)
	}
	for _, claimed := range []ashlar.Inode{shared.Attr.Inode, fresh.Attr.Inode} {
		if _, err := check(claimed, shared.Object.Layer); ashlar.KindOf(err) != ashlar.WrongGeneration {
			t.Errorf("the shared layer as that of inode %d: %v", claimed, err)
		}
	}
}

func TestAnUnfinishedRollbackDoesNotDeleteRecoveredFiles(t *testing.T) {
	w := newWorld(t)
	volume := namespace.VolumeOfInode(&w.meta, w.root)
	w.withSnapshot(&wire.RollbackSnapshot{Volume: volume, ID: w.snapshot("monday").ID})
	w.chunk(1, w.backUp(), 0, 10, 0, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeRecovered: 1})
	env := &namespace.Env{Now: 3 * backedUp, Opens: metatest.Opens{}, Placer: metatest.Groups(1)}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; {
		var err error
		step, err = snapshot.ContinueRollback(&w.meta, env, volume, 100)
		w.ok(err)
	}
	volumes, err := namespace.Volumes(&w.meta)
	w.ok(err)
	for _, v := range volumes {
		if v.Name == "recovered-1" {
			w.root = v.Root
		}
	}
	if e := w.lookup("found", "files", "dir", "name"); e.Object.Layer != w.firstNew {
		t.Errorf("the recovered file has layer %d, want %d", e.Object.Layer, w.firstNew)
	}
}
