package reconcile

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

func TestAFileThatWasDeletedInOneGroupIsListed(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 2, 4)
	h.takeBackup()
	h.remove(f)
	h.deleteInGroup(2)
	h.restoreAndCheck()
}

func TestASnapshotThatWasDeletedInOneGroupIsListed(t *testing.T) {
	for name, removedBeforeBackup := range map[string]bool{"holder": true, "shared": false} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t)
			f := h.create(0, 2, 4)
			s := h.takeSnapshot()
			if removedBeforeBackup {
				h.remove(f)
			}
			if h.takeBackup(); !removedBeforeBackup {
				h.remove(f)
			}
			h.deleteSnapshot(s)
			h.deleteInGroup(2)
			h.restoreAndCheck()
		})
	}
}

func TestAHeadThatWasDeletedInOneGroupDoesNotLookLikeAnUnfinishedFreeze(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 2, 4)
	h.takeBackup()
	h.clone(f)
	h.remove(f)
	h.deleteInGroup(2)
	h.restoreAndCheck()
}

func TestASnapshotDoesNotShareALayerThatWasDeletedInOneGroup(t *testing.T) {
	for _, g := range []ashlar.PGID{1, 2} {
		h := newHistory(t)
		f := h.create(0, 2, 4)
		h.takeSnapshot()
		h.takeBackup()
		h.write(f, 0)
		h.remove(f)
		h.deleteInGroup(g)
		h.restoreAndCheck()
	}
}

func TestAFileWithDataInAllGroupsIsNotListed(t *testing.T) {
	h := newHistory(t)
	h.clone(h.create(0, 2, 4))
	h.takeSnapshot()
	h.takeBackup()
	if h.restore(); len(h.listed()) > 0 {
		t.Errorf("the restore lists %v", h.listed())
	}
}

func TestAThinImageIsListedOnlyIfAGroupHasLostItsLayer(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		h := newHistory(t)
		h.root = h.do(&wire.SetVolume{Name: ashlar.ImageVolume("default"), Policy: ashlar.Policy{ChunkSize: chunkSize, StripeWidth: 2, StripeUnit: chunkSize}}).(*wire.VolumeReply).Root
		f := h.create(4)
		clone := h.clone(f)
		h.takeBackup()
		if empty := h.inode(f).Object.Layout.AllGroups()[1]; deleted {
			h.remove(f)
			h.remove(clone)
			h.deleteInGroup(empty)
		}
		if got := h.restore(); (got[report.ChangeIncomplete] > 0) != deleted {
			t.Errorf("deleted %v: the changes are %v", deleted, got)
		}
	}
}

// I-16
func TestARecoveredLayerNoLongerCountsAsDeleted(t *testing.T) {
	h := newHistory(t)
	f := h.create(0, 2, 4)
	layers := []ashlar.LayerID{h.inode(f).Object.Layer}
	h.remove(f)
	h.ok(namespace.RecordDeleted(&h.meta, layers))
	for g := range h.disks { // the disks keep the layer
		for _, c := range h.disks[g].layer(layers[0]).chunks {
			c.origin.Owner = 0 // the recovered file gets a new inode
		}
		h.ok(namespace.DeletionDone(&h.meta, g, layers))
	}
	h.takeBackup()
	h.restore()
	owners, err := namespace.SearchOwners(&h.meta, layers, t.Context().Err)
	if h.ok(err); owners[layers[0]] == 0 {
		t.Fatal("the restore has not recovered the layer")
	}
	if deleted, err := namespace.WasDeleted(&h.meta, layers[0]); deleted || err != nil {
		t.Errorf("WasDeleted = %v, %v", deleted, err)
	}
}

// An out-of-sync replica may still have the chunks of a deleted file.
func TestARunLacksNoChunkOfADeletedLayer(t *testing.T) {
	h := newHistory(t)
	id := ashlar.InPartition[ashlar.LayerID](key.VolumePartition, 1000)
	h.ok(namespace.RecordDeleted(&h.meta, []ashlar.LayerID{id}))
	r := New(Config{Meta: &h.meta, Scratch: &newHistory(t).meta})
	if r.LacksChunk(1, wire.ChunkKey{Layer: id}) || !r.LacksChunk(1, wire.ChunkKey{Layer: id + 1}) {
		t.Error("only the chunk of the layer that was not deleted must be lacking")
	}
}
