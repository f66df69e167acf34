package reconcile

import (
	"maps"
	"reflect"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkAmbiguous checks that two histories leave the same disks, although a file of their backup has
// different contents. No restore can be right for both, but it must keep the data and list each inferred file.
func checkAmbiguous(t *testing.T, play func(h *history, second bool)) {
	a, b := newHistory(t), newHistory(t)
	play(a, false)
	play(b, true)
	for id, g := range a.disks {
		layersA, chunksA := g.contents()
		layersB, chunksB := b.disks[id].contents()
		if !reflect.DeepEqual(layersA, layersB) || !reflect.DeepEqual(chunksA, chunksB) {
			t.Fatalf("group %d differs:\n%+v %+v\n%+v %+v", id, layersA, chunksA, layersB, chunksB)
		}
		for _, c := range chunksA {
			if g[c.Layer].chunks[c.Index].blocks != b.disks[id][c.Layer].chunks[c.Index].blocks {
				t.Fatalf("the data of chunk %v differs", c.ChunkKey)
			}
		}
	}
	if maps.Equal(a.files, b.files) {
		t.Fatal("the histories have the same files")
	}
	for _, h := range []*history{a, b} {
		h.ambiguous = true
		h.restoreAndCheck()
	}
}

func TestTheDisksDoNotShowWhichOfTwoEqualClonesWasRemoved(t *testing.T) {
	checkAmbiguous(t, func(h *history, second bool) {
		kept := h.create(0, 2)
		removed := h.clone(kept)
		h.takeBackup()
		if second {
			kept, removed = removed, kept
		}
		h.write(h.clone(kept), 4)
		h.removeAndMerge(removed)
		h.expireTombstones()
	})
}

// skipTo advances the clock and the layer numbers, as work on other files does.
func (h *history) skipTo(now time.Duration, number uint64) {
	last, err := key.Next(&h.meta, key.VolumePartition, key.CounterID)
	h.ok(err)
	_, err = key.NextN(&h.meta, key.VolumePartition, key.CounterID, number-last)
	h.ok(err)
	h.now = int64(now)
}

// A rewritten file has two stacks. The old data was merged up into the newest layer. In the first history,
// that layer is a snapshot's. In the second, the file was rolled back to it.
func TestTheDisksDoNotShowWhetherARewrittenFileWasRolledBack(t *testing.T) {
	for _, expired := range []bool{false, true} {
		checkAmbiguous(t, func(h *history, second bool) {
			f := h.create(0)
			s := h.takeSnapshot()
			h.write(f, 0)
			h.takeBackup()
			h.resize(f, 0)
			h.write(f, 1)
			h.takeSnapshot()
			h.upwards = func() bool { return true }
			if second {
				h.skipTo(2*time.Hour, 99) // the file gets the higher layer of the freeze
				saved := ashlar.InPartition[ashlar.Inode](ashlar.PartitionOf(s.Root), uint64(f))
				h.operate(&wire.CloneInto{Source: saved, Target: f})
				h.deleteAndMerge(s)
				h.counter = s.files[f][0] - 1
				h.files[f] = s.files[f]
				h.now++ // a write reaches the disk just before its commit
				h.write(f, 0)
			} else {
				h.skipTo(2*time.Hour, 100)
				h.removeAndMerge(h.cloneFrom(s, f))
			}
			if expired {
				h.expireTombstones()
			}
		})
	}
}
