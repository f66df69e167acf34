package reconcile

import (
	"fmt"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// twoSnapshots returns a file with two layers and a given size in blocks. The older snapshot has the lower
// layer. The newer snapshot shares the top layer, which is merged down once the older snapshot is deleted.
func twoSnapshots(t *testing.T, blocks int) (h *history, f ashlar.Inode, older, newer *modelSnapshot) {
	h = newHistory(t)
	f = h.create(1, 3)
	h.resize(f, blocks)
	older = h.takeSnapshot()
	h.write(f, 0)
	newer = h.takeSnapshot()
	h.takeBackup()
	return h, f, older, newer
}

func (h *history) deleteAndMerge(s *modelSnapshot) {
	h.deleteSnapshot(s)
	h.cleanUp(allSteps)
}

func (h *history) removeAndMerge(ino ashlar.Inode) {
	h.remove(ino)
	h.cleanUp(allSteps)
}

func TestASnapshotOfAFileThatEndsInAHoleSurvivesADownwardMerge(t *testing.T) {
	h, f, older, _ := twoSnapshots(t, 5)
	h.write(f, 3)
	h.deleteAndMerge(older)
	h.restoreAndCheck()
}

func TestASnapshotDoesNotGetALaterFreezeAfterADownwardMerge(t *testing.T) {
	h, f, older, _ := twoSnapshots(t, 4)
	h.write(f, 3)
	h.clone(f)
	h.deleteAndMerge(older)
	h.restoreAndCheck()
}

func TestASnapshotDoesNotGetTheLastVersionOfARewrittenFileAfterADownwardMerge(t *testing.T) {
	h, f, older, _ := twoSnapshots(t, 4)
	h.write(f, 3)
	h.takeSnapshot()
	h.deleteAndMerge(older)
	h.resize(f, 0)
	h.write(f, 2)
	h.restoreAndCheck()
}

func TestADeletedSnapshotIsListedIfNewerDataWasMergedBelowItsFile(t *testing.T) {
	h, f, older, newer := twoSnapshots(t, 4)
	h.write(f, 3)
	h.clone(f)
	h.remove(f)
	h.deleteSnapshot(older)
	h.deleteAndMerge(newer)
	h.restoreAndCheck()
}

func TestADeletedSnapshotIsListedIfATruncationWasMergedDownInPart(t *testing.T) {
	h := newHistory(t)
	f := h.create(1, 4, 5)
	s := h.takeSnapshot()
	h.takeBackup()
	h.resize(f, 3)
	h.takeSnapshot()
	h.write(f, 0)
	h.deleteSnapshot(s)
	h.cleanUp(1)
	h.restoreAndCheck()
}

func TestADeletedSnapshotDoesNotShowAShorterVersionOfItsFile(t *testing.T) {
	w := newWorld(t)
	f := w.file("f", 10)
	w.snapshot("monday")
	w.chunk(1, w.backUp(), 0, 4, f.Attr.Inode, backedUp+1)
	w.reconcile(map[string]uint64{report.ChangeWritten: 1, report.ChangeTruncated: 1, report.ChangeIncomplete: 1})
}

// After the backup, the file's content was replaced by a clone of its older snapshot, and then written.
func TestAFileThatWasRolledBackKeepsItsNewestData(t *testing.T) {
	h := newHistory(t)
	f := h.create(0)
	older := h.inode(h.clone(f)).Object
	h.takeBackup()
	w, g, head := h.world, older.Layout.AllGroups()[0], h.backUp()
	w.gen(g, h.inode(f).Object.Layer, wire.GenerationMerged)
	w.stack(g, h.disks[g].layer(older.Layer).stack.Parent, older.Layer)
	w.stack(g, older.Layer, head, head+1)
	w.chunk(g, head+1, 0, blockSize, f, backedUp+1)
	w.run()
	w.want(w.lookup(h.names[f]), head+1, 1, blockSize)
}

func TestADeletedSnapshotDoesNotHideALargerClone(t *testing.T) {
	h := newHistory(t)
	f := h.create(1)
	s := h.takeSnapshot()
	h.takeBackup()
	h.write(f, 5)
	h.clone(f)
	h.write(f, 5)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

// cloneOfDeletedSnapshot returns a clone whose layer looks like the layer of the snapshot that it came from.
func cloneOfDeletedSnapshot(t *testing.T) (h *history, clone ashlar.Inode) {
	h = newHistory(t)
	f := h.create(0, 3)
	s := h.takeSnapshot()
	h.write(f, 0)
	h.takeBackup()
	clone = h.cloneFrom(s, f)
	h.deleteAndMerge(s)
	return h, clone
}

func TestACloneOfADeletedSnapshotIsRecovered(t *testing.T) {
	h, _ := cloneOfDeletedSnapshot(t)
	h.restoreAndCheck()
}

func TestACloneIsRecoveredIfItsSnapshotStillSharedTheFileAtTheBackup(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 3)
	s := h.takeSnapshot()
	h.takeBackup()
	h.write(f, 0)
	h.cloneFrom(s, f)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

// cloneOfRemovedFile returns a history in which the only layer may belong to a file or to its clone.
func cloneOfRemovedFile(t *testing.T) *history {
	h := newHistory(t)
	f := h.create(0, 3)
	h.takeBackup()
	h.clone(f)
	h.removeAndMerge(f)
	return h
}

func TestACloneOfARemovedFileIsRecovered(t *testing.T) {
	cloneOfRemovedFile(t).restoreAndCheck()
}

func TestAPendingCopySurvivesTheDeletionOfItsSource(t *testing.T) {
	ofSnapshot, _ := cloneOfDeletedSnapshot(t)
	for _, h := range []*history{ofSnapshot, cloneOfRemovedFile(t)} {
		h.restore()
		h.deleteAgain()
		h.cleanUp(allSteps)
		h.finishCuts()
		h.cleanUp(allSteps)
		h.check()
	}
}

func TestAPendingCopySurvivesAnotherRestore(t *testing.T) {
	for _, exact := range []bool{false, true} {
		h, _ := cloneOfDeletedSnapshot(t)
		h.restore()
		h.exact, h.backup = exact, h.meta
		cuts, err := namespace.LayerChanges(&h.meta, key.VolumePartition)
		if h.ok(err); len(cuts) != 1 {
			t.Fatalf("the pending operations are %+v", cuts)
		}
		for _, c := range cuts[0].Cuts {
			if exact { // the freeze has reached all groups
				h.disk(c.Group).cut(&c, h.now)
			}
		}
		h.restoreAndCheck()
	}
}

func TestASnapshotKeepsItsDataIfItsPendingCopyIsRemoved(t *testing.T) {
	h, clone := cloneOfDeletedSnapshot(t)
	h.restore()
	h.do(&wire.Remove{Parent: h.lookup("found", "snapshots").Attr.Inode, Name: "f1"})
	delete(h.files, clone)
	h.snapshots = h.oldSnapshots
	h.finishCuts()
	h.cleanUp(allSteps)
	h.check()
}

func TestARemovedFileIsListedIfItShowsTheDataOfItsClone(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 5)
	clone := h.clone(f)
	h.takeBackup()
	h.write(clone, 1)
	h.clone(clone)
	h.removeAndMerge(f)
	h.restoreAndCheck()
}

func TestASourceDoesNotTakeItsTruncatedCloneAfterADownwardMerge(t *testing.T) {
	h := newHistory(t)
	f := h.create(3, 4)
	older := h.clone(f)
	h.takeBackup()
	h.write(f, 2)
	newer := h.clone(f)
	h.removeAndMerge(older)
	h.resize(newer, 3)
	h.restoreAndCheck()
}

func TestATruncatedCloneKeepsItsLayerAlthoughAChunkNamesItsSource(t *testing.T) {
	h := newHistory(t)
	source := h.create(2, 3)
	f := h.clone(source)
	h.removeAndMerge(source)
	h.takeBackup()
	h.clone(f)
	h.resize(f, 3)
	h.restoreAndCheck()
}

func TestARemovedSourceDoesNotTakeTheLayerOfACloneThatWasMergedDown(t *testing.T) {
	h := newHistory(t)
	source := h.create(1, 4)
	f := h.clone(source)
	h.takeBackup()
	h.write(f, 4)
	newer := h.clone(f)
	h.removeAndMerge(source)
	h.removeAndMerge(newer)
	h.expireTombstones()
	h.restoreAndCheck()
}

func TestAFileKeepsItsLayerThroughTwoDownwardMergesWithoutTombstones(t *testing.T) {
	h := newHistory(t)
	first := h.create(2, 4)
	second := h.clone(first)
	f := h.clone(second)
	h.takeBackup()
	h.write(f, 0)
	newer := h.clone(f)
	h.removeAndMerge(first)
	h.remove(second)
	h.removeAndMerge(newer)
	h.expireTombstones()
	h.restoreAndCheck()
}

func TestARemovedSourceDoesNotTakeALayerThatATruncationNamedAfterIt(t *testing.T) {
	h := newHistory(t)
	source := h.create(2, 3)
	f := h.clone(source)
	h.takeBackup()
	h.write(f, 0)
	h.clone(f)
	h.removeAndMerge(source)
	h.resize(f, 3)
	h.expireTombstones()
	h.restoreAndCheck()
}

func TestASourceDoesNotTakeItsTruncatedCloneWithoutATombstone(t *testing.T) {
	h := newHistory(t)
	f := h.create(3, 4)
	older := h.clone(f)
	h.takeBackup()
	h.write(f, 2)
	newer := h.clone(f)
	h.removeAndMerge(older)
	h.resize(newer, 3)
	h.expireTombstones()
	h.restoreAndCheck()
}

// After the backup, the image was rolled back, written and snapshotted. The older snapshot was then deleted.
func TestARolledBackImageKeepsItsDataThroughADownwardMerge(t *testing.T) {
	w := newWorld(t)
	f := w.file("a", 1024)
	description := fmt.Appendf(nil, `{"block_size":512,"inode":%d,"size":1024}`, f.Attr.Inode)
	_, _, _, err := document.Evaluate(&w.meta, &wire.PutDocuments{Documents: []wire.Document{{Name: ashlar.ImageDocument("default", "a"), Value: description}}}, wire.LatestCapability)
	w.ok(err)
	clone := &wire.Clone{Source: f.Attr.Inode, Parent: w.root, Name: "snapshot"}
	w.beginCut(clone)
	w.do(clone)
	snapshot, replacement := w.lookup("snapshot").Object.Layer, w.backUp()
	head := replacement + 1
	w.gen(1, f.Object.Layer, wire.GenerationMerged) // up into the snapshot's layer
	w.stack(1, snapshot, head, head+1)
	w.chunk(1, snapshot, 0, 1024, ashlar.Inode(replacement), backedUp+2)
	merged := &w.chunks[1][0].Origin
	merged.Hint, merged.Mtime = ashlar.ImageVolume("default")+":/a.uuid", backedUp+1
	w.run()
	w.want(w.lookup("a"), head, 1, 1024)
}

// No chunk names the file, and its top layer has a higher number than the older snapshot's.
func TestATruncatedFileDoesNotSilentlyGetItsSnapshotAfterAnUpwardMerge(t *testing.T) {
	for _, expired := range []bool{false, true} {
		h := newHistory(t)
		h.upwards, h.ambiguous = func() bool { return true }, expired
		f := h.create(0, 2)
		h.takeSnapshot()
		h.takeBackup()
		h.write(f, 4)
		s := h.takeSnapshot()
		h.resize(f, 2)
		h.deleteAndMerge(s)
		if expired {
			h.expireTombstones()
		}
		h.restoreAndCheck()
	}
}

// Both branches over the shared layer begin with a new layer, and the source's branch has the lower number.
func TestAnUnwrittenCloneDoesNotGetALaterVersionOfItsSourceAfterUpwardMerges(t *testing.T) {
	for _, expired := range []bool{false, true} {
		h := newHistory(t)
		h.upwards = func() bool { return true }
		source := h.create(0, 2)
		f := h.clone(source)
		h.takeBackup()
		h.removeAndMerge(h.clone(source))
		h.write(source, 0)
		h.clone(source)
		h.removeAndMerge(h.clone(f))
		if expired {
			h.expireTombstones()
		}
		h.restoreAndCheck()
	}
}

// The merge has moved one chunk into the snapshot's layer, where it looks like a write.
func TestASnapshotOfAnEmptiedFileSurvivesAPartialUpwardMerge(t *testing.T) {
	for _, rewritten := range []bool{false, true} {
		t.Run(fmt.Sprint("rewritten=", rewritten), func(t *testing.T) {
			h := newHistory(t)
			h.upwards = func() bool { return true }
			f := h.create(0, 2, 4)
			h.takeSnapshot()
			h.takeBackup()
			h.write(f, 0)
			h.resize(f, 0)
			if rewritten {
				h.write(f, 1)
			}
			h.cleanUp(1)
			h.restoreAndCheck()
		})
	}
}

func TestADeletedSnapshotStaysUnreadableIfItsFileWasOverwritten(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 1)
	s := h.takeSnapshot()
	h.takeBackup()
	h.write(f, 0)
	h.deleteAndMerge(s)
	if changes := h.restore(); changes[report.ChangeIncomplete] != 1 {
		t.Fatalf("the changes are %v", changes)
	}
}

func TestADeletedSnapshotDoesNotTakeTheLayerOfACloneThatWasMergedUp(t *testing.T) {
	h := newHistory(t)
	h.upwards = func() bool { return true }
	source := h.create(0, 2)
	f := h.clone(source)
	s := h.takeSnapshot()
	h.takeBackup()
	h.write(source, 0)
	h.write(f, 2)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

func TestADeletedSnapshotDoesNotTakeTheLayerOfACloneThatWasMergedDown(t *testing.T) {
	h := newHistory(t)
	source := h.create(0, 2)
	s := h.takeSnapshot()
	h.write(source, 0)
	f := h.clone(source)
	h.takeBackup()
	h.upwards = func() bool { return true }
	h.removeAndMerge(h.cloneFrom(s, source))
	h.upwards = func() bool { return false }
	h.write(f, 1)
	h.write(h.clone(f), 0)
	h.removeAndMerge(source)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

// The truncation copies the source's name into the clone's layer, so the source looks rewritten.
func TestAFileThatTakesItsTruncatedCloneLosesNoDataWithItsSnapshot(t *testing.T) {
	h := newHistory(t)
	h.upwards, h.ambiguous = func() bool { return true }, true
	clone := h.clone(h.create(0, 1, 2))
	s := h.takeSnapshot()
	h.takeBackup()
	h.resize(clone, 1)
	h.takeSnapshot()
	h.remove(clone)
	h.deleteAndMerge(s)
	h.restoreAndCheck()
}

// The merge has moved an old chunk with the source's name into the clone's new layer.
func TestARemovedSourceDoesNotTakeALayerThatAnUpwardMergeNamedAfterIt(t *testing.T) {
	h := newHistory(t)
	source := h.create(2, 4)
	older := h.clone(source)
	h.write(source, 2)
	f := h.clone(source)
	h.removeAndMerge(older)
	h.takeBackup()
	h.write(f, 0)
	newer := h.clone(f)
	h.removeAndMerge(source)
	h.write(h.clone(f), 1)
	h.remove(newer)
	h.upwards = func() bool { return true }
	h.cleanUp(1)
	h.restoreAndCheck()
}

func TestASourceDoesNotTakeItsTruncatedCloneAfterAnUpwardMerge(t *testing.T) {
	h := newHistory(t)
	h.upwards = func() bool { return true }
	f := h.create(0, 1)
	h.takeBackup()
	clone := h.clone(f)
	h.resize(clone, 1)
	newer := h.clone(clone)
	h.clone(clone)
	h.removeAndMerge(newer)
	h.restoreAndCheck()
}

// The clone has lost its top layer and that layer's parent, so it must search as far down as the source.
func TestARemovedSourceChoosesLastIfTheRemainingLayerNamesANewerFile(t *testing.T) {
	h := newHistory(t)
	source := h.create(0, 2)
	between := h.clone(source)
	h.write(between, 0)
	f := h.clone(between)
	h.removeAndMerge(between)
	h.takeBackup()
	h.write(h.clone(f), 1)
	h.removeAndMerge(source)
	h.expireTombstones()
	h.restoreAndCheck()
}

// replace gives a file the content of another file, and removes that file.
func (h *history) replace(ino, source ashlar.Inode) {
	h.cloneInto(ino, source)
	h.removeAndMerge(source)
}

func TestAWriteIdentifiesAFileThatWasReplacedByANewerFile(t *testing.T) {
	h := newHistory(t)
	f := h.create(0)
	h.takeBackup()
	h.replace(f, h.create(0, 2))
	h.write(f, 1)
	h.restoreAndCheck()
}

func TestASourceDoesNotTakeItsTruncatedCloneIfAllOldLayersWereMergedUp(t *testing.T) {
	h := newHistory(t)
	h.upwards = func() bool { return true }
	f := h.create(0, 1)
	h.takeBackup()
	h.removeAndMerge(h.clone(f))
	h.resize(h.clone(f), 1)
	h.restoreAndCheck()
}

// The merge drops the generation of the truncation, so only the hidden range shows it.
func TestASnapshotSurvivesATruncationThatWasMergedUp(t *testing.T) {
	h := newHistory(t)
	h.upwards = func() bool { return true }
	f := h.create(0, 4)
	h.takeSnapshot()
	h.takeBackup()
	h.resize(f, 4)
	h.removeAndMerge(h.clone(f))
	h.restoreAndCheck()
}

// A group that has finished the merge shows the old layer's hidden range in the new layer.
func TestAnUnfinishedUpwardMergeDoesNotRepeatAnOldTruncation(t *testing.T) {
	for steps := range 6 {
		h := newHistory(t)
		h.upwards = func() bool { return true }
		f := h.create(0, 2, 4)
		h.clone(f)
		h.resize(f, 4)
		h.takeSnapshot()
		h.takeBackup()
		h.remove(h.clone(f))
		h.cleanUp(steps)
		h.restoreAndCheck()
	}
}
