package reconcile

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/snapshot"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// cloneInto gives a file the content of another file.
func (h *history) cloneInto(ino, source ashlar.Inode) {
	h.step("clone %s over %s", h.names[source], h.names[ino])
	h.operate(&wire.CloneInto{Source: source, Target: ino})
	h.change(ino, h.files[source])
	h.replaced[ino] = true
}

// revert gives a file the content that it has in a snapshot.
func (h *history) revert(ino ashlar.Inode, s *modelSnapshot) {
	h.unshare(ino)
	h.step("revert %s to %s", h.names[ino], s.Name)
	h.operate(&wire.CloneInto{Source: ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(ino)), Target: ino})
	h.change(ino, s.files[ino])
	h.replaced[ino] = true
}

// rollBack returns the volume to a snapshot.
func (h *history) rollBack(s *modelSnapshot) {
	name, volume := fmt.Sprint("s", h.next()), namespace.VolumeOfInode(&h.meta, h.root)
	h.step("snapshot %s and roll back to %s", name, s.Name)
	safety := &modelSnapshot{h.withSnapshot(&wire.RollbackSnapshot{Volume: volume, ID: s.ID, Safety: name}), h.files}
	h.snapshots, h.files = append(h.snapshots, safety), map[ashlar.Inode]content{}
	for step := snapshot.RollbackMore; step != snapshot.RollbackEnded; {
		var err error
		step, err = snapshot.ContinueRollback(&h.meta, &namespace.Env{Now: h.now, Opens: metatest.Opens{}}, volume, allSteps)
		h.ok(err)
	}
	for ino, data := range s.files {
		h.change(ino, data)
		h.replaced[ino] = true
	}
	h.rolledBack = true
}

// replaceAtRandom may give files the layers of other files or of snapshots.
func (h *history) replaceAtRandom(rng *rand.Rand) {
	files := slices.Sorted(maps.Keys(h.files))
	if len(files) == 0 {
		return
	}
	ino, source := files[rng.IntN(len(files))], files[rng.IntN(len(files))]
	switch n := rng.IntN(10); {
	case n < 4 && ino != source:
		if n > 0 { // a mount takes a write lease first
			h.unshare(ino)
		}
		h.cloneInto(ino, source)
	case n == 4:
		h.change(h.create(), content{})
	case n == 5 && len(h.snapshots) > 0:
		if s := h.snapshots[rng.IntN(len(h.snapshots))]; s.files[ino] != (content{}) {
			h.revert(ino, s)
		}
	case n == 6 && len(h.snapshots) > 0:
		h.rollBack(h.snapshots[rng.IntN(len(h.snapshots))])
	}
}

func TestAnEmptyFileThatACloneHasReplacedIsListed(t *testing.T) {
	h := newHistory(t)
	h.replacing = true
	source, f := h.create(0), h.create()
	h.change(f, content{})
	h.takeBackup()
	h.cloneInto(f, source)
	h.restoreAndCheck()
}

func TestADeletedSnapshotThatReadsAsZerosIsListed(t *testing.T) {
	h := newHistory(t)
	f := h.create(0)
	s := h.takeSnapshot()
	h.takeBackup()
	h.remove(f)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

// The rollback gives the snapshot's layer to the file, which then changes it in place.
func TestChangesAfterARollbackSurviveTheDeletionOfItsSnapshot(t *testing.T) {
	for name, change := range map[string]func(*history, ashlar.Inode){
		"overwrite": func(h *history, f ashlar.Inode) { h.write(f, 0) },
		"append":    func(h *history, f ashlar.Inode) { h.write(f, 4) },
		"truncate":  func(h *history, f ashlar.Inode) { h.resize(f, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t)
			f := h.create(0, 1)
			s := h.takeSnapshot()
			h.remove(f)
			h.takeBackup()
			h.rollBack(s)
			h.deleteAndMerge(s)
			change(h, f)
			h.restoreAndCheck()
		})
	}
}

// Like a lost rename, such a change cannot be listed. The file has the content that it had at the backup.
func TestTheDisksDoNotShowThatAFileWasReplacedIfASnapshotKeepsItsLayer(t *testing.T) {
	t.Run("clone", func(t *testing.T) {
		checkAmbiguous(t, func(h *history, second bool) {
			source, target, other := h.create(0), h.create(0), h.create(0)
			h.takeBackup()
			if h.takeSnapshot(); second {
				target = other
			}
			h.cloneInto(target, source)
		})
	})
	t.Run("rollback", func(t *testing.T) {
		checkAmbiguous(t, func(h *history, second bool) {
			f := h.create(0)
			s := h.takeSnapshot()
			h.write(f, 0)
			if h.takeBackup(); second {
				h.rollBack(s)
			}
		})
	})
}

// A merge into a snapshot's layer keeps the names in the chunks, so the source's write looks like a write to that layer.
func TestACloneThatARollbackBroughtBackSurvivesTheDeletionOfItsSource(t *testing.T) {
	h := newHistory(t)
	h.upwards = func() bool { return true }
	source := h.create(0)
	h.takeBackup()
	h.write(source, 1)
	clone := h.clone(source)
	h.remove(source)
	s := h.takeSnapshot()
	h.removeAndMerge(clone)
	h.rollBack(s)
	h.restoreAndCheck()
}
