package snapshot_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/namespacetest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// asBefore012 gives the root the flags of a volume that an earlier release created.
func asBefore012(w *namespacetest.SnapshotWorld) {
	var root namespace.Inode
	_, err := key.Load(w.Tx, key.Inode(w.Volume.Root), &root)
	w.Check(err)
	root.Attr.Flags &^= wire.HidesSnapshots
	key.Store(w.Tx, key.Inode(w.Volume.Root), &root)
}

// wantSnapdir checks the setting, the flag that clients obey, and that the masters list the directory.
func wantSnapdir(w *namespacetest.SnapshotWorld, want report.Snapdir) {
	w.T.Helper()
	volumes, err := namespace.Volumes(w.Tx)
	w.Check(err)
	got, err := snapshot.SnapdirOf(w.Tx, &volumes[0])
	w.Check(err)
	r := w.Must(&wire.Readdir{Inode: w.Volume.Root}).(*wire.ReaddirReply)
	if hides := r.Dir.Attr.Flags&wire.HidesSnapshots != 0; got != want || hides != (want == report.SnapdirHidden) {
		w.T.Errorf("the setting is %s and the flag is %v, want %s", got, hides, want)
	}
	if !slices.ContainsFunc(r.Entries, func(e wire.DirEntry) bool { return e.Name == wire.SnapshotsDir }) {
		w.T.Error("a released client, which answers lookups from this listing, cannot reach /.snapshots")
	}
}

func TestOnlyVolumesThatAlreadyListTheirSnapshotsKeepDoingSo(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*namespacetest.SnapshotWorld)
		want    report.Snapdir
	}{
		"new":                   {func(*namespacetest.SnapshotWorld) {}, report.SnapdirHidden},
		"old without snapshots": {asBefore012, report.SnapdirHidden},
		"old with snapshots": {func(w *namespacetest.SnapshotWorld) {
			asBefore012(w)
			w.Make(w.Volume.Root, wire.SnapshotsDir, ashlar.TypeDir)
		}, report.SnapdirVisible},
		"set to visible": {func(w *namespacetest.SnapshotWorld) { w.Must(&wire.SetSnapdir{Volume: "v", Visible: true}) }, report.SnapdirVisible},
	} {
		t.Run(name, func(t *testing.T) {
			w := namespacetest.NewSnapshotWorld(t)
			c.prepare(w)
			w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID})
			wantSnapdir(w, c.want)
		})
	}
}

func TestSnapdirSurvivesRollbacksAndShareReservations(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	hidden := w.Take(&wire.CreateSnapshot{Volume: w.Volume.ID})
	w.Must(&wire.SetSnapdir{Volume: "v", Visible: true})
	visible := w.RollBack(hidden, 10)
	w.Check(namespace.SetDenied(w.Tx, w.Volume.Root, true))
	wantSnapdir(w, report.SnapdirVisible)

	w.Must(&wire.SetSnapdir{Volume: "v"})
	w.RollBack(visible, 10)
	w.Check(namespace.SetDenied(w.Tx, w.Volume.Root, false))
	wantSnapdir(w, report.SnapdirHidden)
}

func TestAnEmptyHiddenSnapshotsDirectoryDoesNotKeepAVolume(t *testing.T) {
	w := namespacetest.NewSnapshotWorld(t)
	s := w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID}).(*wire.VolumeSnapshot)
	if _, err := w.Do(&wire.DeleteVolume{Name: "v"}); !errors.Is(err, ashlar.NotEmpty) {
		t.Fatalf("deleting a volume with a snapshot: %v", err)
	}
	w.Must(&wire.DeleteSnapshot{Volume: w.Volume.ID, ID: s.ID})
	w.Must(&wire.DeleteVolume{Name: "v"})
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
		w := namespacetest.NewTrashWorld(t)
		w.Must(&wire.CreateSnapshot{Volume: w.Volume.ID})
		w.Make(w.Volume.Root, "other", ashlar.TypeDir)
		find := func(name string) ashlar.Inode {
			return w.Must(&wire.Lookup{Parent: w.Volume.Root, Name: name}).(*wire.Entry).Attr.Inode
		}
		w.Make(find(wire.SnapshotsDir), "notes", ashlar.TypeFile)
		top := w.Make(find(c.parent), c.name, ashlar.TypeDir)
		if c.marked {
			w.Must(&wire.SetXattr{Inode: top, Name: wire.ScheduleXattr, Value: []byte("{}")})
		}
		w.Write(w.Make(w.Make(top, "projects", ashlar.TypeDir), "data", ashlar.TypeFile), "text")
		w.RemoveAll(top)
		w.Must(&wire.Remove{Parent: find(c.parent), Name: c.name, Dir: true})
		if got := len(w.Trash("/")); c.trashed && got != 3 || !c.trashed && got != 0 {
			t.Errorf("%+v: the trash has %d entries", c, got)
		}
	}
}
