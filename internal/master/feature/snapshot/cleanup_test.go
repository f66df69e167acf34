package snapshot

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader/leadertest"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-14: the cleanup finds a pending snapshot, which is completed before the cleanup reads its record or acts.
func TestTheCleanupKeepsASnapshotThatWasCompletedMeanwhile(t *testing.T) {
	l := leadertest.New(t)
	v := l.Do(&wire.SetVolume{Name: "v"}).(*wire.VolumeReply)
	need := &snapshot.NeedSnapshot{CreateSnapshot: wire.CreateSnapshot{Volume: v.ID}}
	var found *namespace.Snapshot
	l.MustChange(func(tx meta.Tx) error { return snapshot.Prepare(tx, 1, need) })
	l.MustChange(func(tx meta.Tx) (err error) {
		found, err = snapshot.Begin(tx, 1, need)
		return err
	})
	l.Env.Sealed = found.ID
	l.Do(&need.CreateSnapshot)

	f := &manager{l: l, term: l.Term(), taking: map[ashlar.VolumeID]chan struct{}{}}
	for _, found.Phase = range []namespace.SnapshotPhase{namespace.SnapshotPending, namespace.SnapshotReady} {
		if err := f.abandonIfUnused(t.Context(), found); err != nil {
			t.Fatal(err)
		}
		if len(l.Do(&wire.ListSnapshots{Volume: v.ID}).(*wire.SnapshotList).List) != 1 {
			t.Fatalf("the cleanup saw phase %v and deleted an acknowledged snapshot", found.Phase)
		}
	}
}
