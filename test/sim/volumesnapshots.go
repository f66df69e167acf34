package sim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	sdk "github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Clients take and delete snapshots of the volume that all other workloads use. Each snapshot must be a
// state that existed (volumesnapshots_counters.go), and must never change.

const (
	withVolumeSnapshots = "volume-snapshots"

	volumeSnapshotPause = 2500 * time.Millisecond
	volumeSnapshotsKept = 4
	// snapshotSamples is how many stored files the oracle gets from each snapshot, and how many random paths are followed in it.
	snapshotSamples = 3
)

// volumeSnapshots is what a run knows about the snapshots of its volumes.
type volumeSnapshots struct {
	taken       []*volumeSnapshot
	counters    []*counter
	countersDir ashlar.Inode

	judged, rollbacks int // snapshots whose counters were checked, and rollbacks that were
}

// volumeSnapshot is a snapshot that was acknowledged.
type volumeSnapshot struct {
	sdk.VolumeSnapshot
	call, taken int64
	files       fileStates       // as they were first read
	items       []*item          // its files that the oracle has
	counted     map[*counter]int // nil until all counters have been read
	deleted     bool             // or its deletion has begun
}

// kept returns the snapshots of a volume that have not been deleted.
func (all *volumeSnapshots) kept(volume string) []*volumeSnapshot {
	return slices.DeleteFunc(slices.Clone(all.taken), func(s *volumeSnapshot) bool { return s.deleted || s.Volume != volume })
}

// openVolume opens a volume in a new session.
func (w *worker) openVolume(ctx context.Context, name string) (*sdk.Client, *sdk.Volume, error) {
	c, err := w.dial(ctx, fmt.Sprint(w.id))
	if err != nil {
		return nil, nil, err
	}
	v, err := c.Volume(ctx, name)
	if err != nil {
		disconnect(c)
		return nil, nil, err
	}
	return c, v.WithContext(ctx), nil
}

// useVolumeSnapshots works with snapshots in one session, which caches what it reads, until the run ends.
func (w *worker) useVolumeSnapshots() {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	c, v, err := w.openVolume(ctx, volumeName)
	if tolerate(err) {
		return
	}
	defer disconnect(c)
	for w.linger(volumeSnapshotPause); w.think(); w.linger(volumeSnapshotPause) {
		w.useVolumeSnapshot(v)
	}
}

// useVolumeSnapshot takes a snapshot, or rereads one that any client has taken. It may then clone a file
// out of that snapshot, or delete it.
func (w *worker) useVolumeSnapshot(v *sdk.Volume) {
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	v = v.WithContext(ctx)
	kept := w.c.snapshots.kept(volumeName)
	if len(kept) == 0 || len(kept) <= volumeSnapshotsKept && w.rng.IntN(2) == 0 {
		err := w.snapshotVolume(ctx, v)
		tolerate(err)
		w.c.trace.add("client %d snapshots the volume: %v", w.id, err)
		return
	}
	s := kept[w.rng.IntN(len(kept))]
	err := w.rereadSnapshot(v, s)
	if err == nil && w.rng.IntN(2) == 0 {
		err = w.cloneFromSnapshot(ctx, s)
	}
	if err == nil && (len(kept) > volumeSnapshotsKept || w.rng.IntN(3) == 0) {
		err = s.delete(v)
	}
	tolerate(err)
	w.c.trace.add("client %d rereads volume snapshot %d, deleted %v: %v", w.id, s.ID, s.deleted, err)
}

// takeSnapshot takes a snapshot, with or without a name of its own.
func (w *worker) takeSnapshot(v *sdk.Volume) (*volumeSnapshot, error) {
	var o sdk.SnapshotOptions
	if w.rng.IntN(2) == 0 {
		o.Name = fmt.Sprint("snapshot", w.value())
	}
	call := w.now()
	taken, err := v.CreateSnapshot(o)
	if err != nil {
		return nil, err
	}
	return w.expectVolumeSnapshot(taken, call), nil
}

func (w *worker) expectVolumeSnapshot(taken sdk.VolumeSnapshot, call int64) *volumeSnapshot {
	s := &volumeSnapshot{VolumeSnapshot: taken, call: call, taken: w.now(), files: fileStates{}}
	w.c.snapshots.taken = append(w.c.snapshots.taken, s)
	w.c.trace.add("volume snapshot %d of %s has the root %v", s.ID, s.Volume, s.Root)
	return s
}

// snapshotVolume takes a snapshot of the shared volume, and reads a sample of it for the first time.
func (w *worker) snapshotVolume(ctx context.Context, v *sdk.Volume) error {
	stored := slices.Clone(w.c.items)
	s, err := w.takeSnapshot(v)
	if err != nil {
		return err
	}
	w.expectFilesOf(s, stored)
	for _, it := range s.items {
		if _, err := w.readItem(ctx, it); err != nil {
			return err
		}
	}
	err = w.readCounters(v, s)
	for n := 0; n < snapshotSamples && err == nil; n++ {
		err = w.followRandomPath(v, s)
	}
	return err
}

// expectFilesOf gives the oracle the shared files of a new snapshot, and the newest of the files that
// were stored before the snapshot was requested.
func (w *worker) expectFilesOf(s *volumeSnapshot, stored []*item) {
	add := func(live, it *item) {
		it.name = fmt.Sprintf("%s in volume snapshot %d", live.name, s.ID)
		it.inode = ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(live.inode))
		s.items = append(s.items, it)
	}
	for _, live := range w.c.shared {
		add(live, w.c.expectSnapshot(live, 0, "", 0, s.call))
	}
	stored = slices.DeleteFunc(stored, func(it *item) bool {
		return it.dir != w.c.archive || !it.frozen || it.removed || slices.ContainsFunc(it.blocks, func(b []byte) bool { return b == nil })
	})
	for _, live := range stored[max(0, len(stored)-snapshotSamples):] {
		add(live, w.c.expect(&item{offsets: slices.Clone(live.offsets), blocks: slices.Clone(live.blocks), frozen: true}))
	}
}

// writtenWithoutLease reports whether a file is one of makeObjects. Their writers bypass the masters, so
// no snapshot can keep their data.
func writtenWithoutLease(name string) bool {
	matched, _ := path.Match("f[0-9]", name) // the pattern is valid
	return matched
}

// followRandomPath reads each directory on the way from the root of a snapshot to a random file.
func (w *worker) followRandomPath(v *sdk.Volume, s *volumeSnapshot) error {
	for name := "."; !exAccessWithoutLease.applies(writtenWithoutLease(name)); {
		state, err := w.readInSnapshot(v, s, name)
		if err != nil || len(state.entries) == 0 {
			return err
		}
		name = path.Join(name, state.entries[w.rng.IntN(len(state.entries))])
	}
	return nil
}

// readInSnapshot reads a file that a snapshot has, and compares it with its first reading. The error only
// says that the file could not be read.
func (w *worker) readInSnapshot(v *sdk.Volume, s *volumeSnapshot, name string) (fileState, error) {
	var state fileState
	var err error
	if w.rng.IntN(2) == 0 {
		state, err = readFileState(v.InSnapshot(s.VolumeSnapshot), name)
	} else {
		state, err = readFileState(v, path.Join(wire.SnapshotsDir, s.Directory, name))
	}
	first, known := s.files[name]
	switch {
	case s.deleted:
		return state, fs.ErrNotExist
	case errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.Stale):
		w.wrong("%s is gone from snapshot %d of %s at %v: %w", name, s.ID, s.Volume, w.c.trace.Now(), err)
	case err != nil:
	case !known:
		s.files[name] = state
	case first.String() != state.String():
		if change := unexplainedChange(first, state, w.ambiguityExplains); change != nil {
			w.wrong("%s has changed in snapshot %d of %s at %v:\n%w", name, s.ID, s.Volume, w.c.trace.Now(), change)
		}
	}
	return state, err
}

// unexplainedChange describes two different readings of a file, unless explains accepts them.
// A failed lookup excuses nothing, because the next reading may be right again.
func unexplainedChange(first, second fileState, explains func(first, second fileState) (bool, error)) error {
	explained, err := explains(first, second)
	if err != nil {
		err = fmt.Errorf("cannot look up whether the changed blocks are ambiguous: %w", err)
	} else if explained {
		return nil
	}
	return errors.Join(fmt.Errorf("from %v\nto   %v", first, second), err)
}

// ambiguityExplains reports whether two readings of a file differ only in damaged blocks that the
// product has rightly reported as ambiguous. I-14 does not cover that undecidable case.
func (w *worker) ambiguityExplains(first, second fileState) (bool, error) {
	if !w.c.survival.AnyAmbiguous() || !first.equalExcept(second, func(uint64) bool { return true }) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	ref, _, err := w.locate(ctx, &item{inode: first.attr.Inode, removed: true}) // the snapshot may be deleted meanwhile
	if err != nil {
		return false, err
	}
	return exAmbiguousBlock.applies(first.equalExcept(second, func(off uint64) bool { return w.c.survival.Ambiguous(blockAt(ref, off)) })), nil
}

// rereadSnapshot reads again what any client has read of a snapshot.
func (w *worker) rereadSnapshot(v *sdk.Volume, s *volumeSnapshot) error {
	for _, name := range sortedKeys(s.files) {
		if _, err := w.readInSnapshot(v, s, name); err != nil {
			return err
		}
	}
	if s.Volume == volumeName && s.counted == nil {
		return w.readCounters(v, s)
	}
	return nil
}

// cloneFromSnapshot clones a file of a snapshot into the live volume. The clone may outlive the snapshot.
func (w *worker) cloneFromSnapshot(ctx context.Context, s *volumeSnapshot) error {
	source, name := s.items[w.rng.IntN(len(s.items))], fmt.Sprint("restored", w.value())
	blocks, err := w.readItem(ctx, source)
	if err != nil || s.deleted {
		return err
	}
	a, err := w.files.fs.Clone(ctx, ashlar.Cred{Checked: true}, &wire.Clone{Source: source.inode, Parent: w.c.archive, Name: name})
	w.c.trace.add("client %d clones %s to %s: %v", w.id, source.name, name, err)
	if err == nil {
		w.useSnapshot(ctx, w.c.expect(&item{name: name, dir: w.c.archive, inode: a.Inode, offsets: source.offsets, blocks: blocks, frozen: true, taken: w.now()}))
	}
	return err
}

// forget ends the checks of a snapshot that is about to be deleted.
func (s *volumeSnapshot) forget() {
	s.deleted = true
	for _, it := range s.items {
		it.removed = true
	}
}

func (s *volumeSnapshot) delete(v *sdk.Volume) error {
	s.forget()
	return v.DeleteSnapshot(s.VolumeSnapshot)
}
