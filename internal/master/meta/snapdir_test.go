package meta_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// asBefore012 gives the root the flags of a volume that an earlier release created.
func (w *snapshotWorld) asBefore012() {
	var root namespace.Inode
	_, err := key.Load(w.tx, key.Inode(w.volume.Root), &root)
	w.check(err)
	root.Attr.Flags &^= wire.HidesSnapshots
	key.Store(w.tx, key.Inode(w.volume.Root), &root)
}

// wantSnapdir checks the setting, the flag that clients obey, and that the masters list the directory.
func (w *snapshotWorld) wantSnapdir(want report.Snapdir) {
	w.t.Helper()
	volumes, err := namespace.Volumes(w.tx)
	w.check(err)
	got, err := snapshot.SnapdirOf(w.tx, &volumes[0])
	w.check(err)
	r := w.must(&wire.Readdir{Inode: w.volume.Root}).(*wire.ReaddirReply)
	if hides := r.Dir.Attr.Flags&wire.HidesSnapshots != 0; got != want || hides != (want == report.SnapdirHidden) {
		w.t.Errorf("the setting is %s and the flag is %v, want %s", got, hides, want)
	}
	if !slices.ContainsFunc(r.Entries, func(e wire.DirEntry) bool { return e.Name == wire.SnapshotsDir }) {
		w.t.Error("a released client, which answers lookups from this listing, cannot reach /.snapshots")
	}
}

func TestOnlyVolumesThatAlreadyListTheirSnapshotsKeepDoingSo(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*snapshotWorld)
		want    report.Snapdir
	}{
		"new":                   {func(*snapshotWorld) {}, report.SnapdirHidden},
		"old without snapshots": {(*snapshotWorld).asBefore012, report.SnapdirHidden},
		"old with snapshots": {func(w *snapshotWorld) {
			w.asBefore012()
			w.make(w.volume.Root, wire.SnapshotsDir, ashlar.TypeDir)
		}, report.SnapdirVisible},
		"set to visible": {func(w *snapshotWorld) { w.must(&wire.SetSnapdir{Volume: "v", Visible: true}) }, report.SnapdirVisible},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSnapshotWorld(t)
			c.prepare(w)
			w.must(&wire.CreateSnapshot{Volume: w.volume.ID})
			w.wantSnapdir(c.want)
		})
	}
}

func TestSnapdirSurvivesRollbacksAndShareReservations(t *testing.T) {
	w := newSnapshotWorld(t)
	hidden := w.take(&wire.CreateSnapshot{Volume: w.volume.ID})
	w.must(&wire.SetSnapdir{Volume: "v", Visible: true})
	visible := w.rollBack(hidden, 10)
	w.check(namespace.SetDenied(w.tx, w.volume.Root, true))
	w.wantSnapdir(report.SnapdirVisible)

	w.must(&wire.SetSnapdir{Volume: "v"})
	w.rollBack(visible, 10)
	w.check(namespace.SetDenied(w.tx, w.volume.Root, false))
	w.wantSnapdir(report.SnapdirHidden)
}

func TestAnEmptyHiddenSnapshotsDirectoryDoesNotKeepAVolume(t *testing.T) {
	w := newSnapshotWorld(t)
	s := w.must(&wire.CreateSnapshot{Volume: w.volume.ID}).(*wire.VolumeSnapshot)
	if _, err := w.do(&wire.DeleteVolume{Name: "v"}); !errors.Is(err, ashlar.NotEmpty) {
		t.Fatalf("deleting a volume with a snapshot: %v", err)
	}
	w.must(&wire.DeleteSnapshot{Volume: w.volume.ID, ID: s.ID})
	w.must(&wire.DeleteVolume{Name: "v"})
}

func TestScheduledClonesDoNotEnterTheTrash(t *testing.T) {
	const taken = "@GMT-2026.01.01-00.00.00"
	for _, c := range []struct {
		parent, name    string
		marked, trashed bool
	}{
		{parent: wire.SnapshotsDir, name: wire.CloneTempPrefix + "1"},
		{parent: wire.SnapshotsDir, name: taken, marked: true},
		{parent: wire.SnapshotsDir, name: taken, trashed: true},
		{parent: wire.SnapshotsDir, name: "renamed", marked: true, trashed: true},
		{parent: "other", name: taken, marked: true, trashed: true},
		{parent: "other", name: wire.CloneTempPrefix + "1", trashed: true},
	} {
		w := newTrashWorld(t)
		w.must(&wire.CreateSnapshot{Volume: w.volume.ID})
		w.make(w.volume.Root, "other", ashlar.TypeDir)
		find := func(name string) ashlar.Inode {
			return w.must(&wire.Lookup{Parent: w.volume.Root, Name: name}).(*wire.Entry).Attr.Inode
		}
		w.make(find(wire.SnapshotsDir), "notes", ashlar.TypeFile)
		top := w.make(find(c.parent), c.name, ashlar.TypeDir)
		if c.marked {
			w.must(&wire.SetXattr{Inode: top, Name: wire.ScheduleXattr, Value: []byte("{}")})
		}
		w.write(w.make(w.make(top, "projects", ashlar.TypeDir), "data", ashlar.TypeFile), "text")
		w.removeAll(top)
		w.must(&wire.Remove{Parent: find(c.parent), Name: c.name, Dir: true})
		if got := len(w.trash("/")); c.trashed && got != 3 || !c.trashed && got != 0 {
			t.Errorf("%+v: the trash has %d entries", c, got)
		}
	}
}
