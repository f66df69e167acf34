package chunkstore

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

// closeAsRelease080 closes the disk, and leaves it as release 0.8.0 does: with an inventory, and with an
// outdated catalog that the identity does not name.
func (x *cataloged) closeAsRelease080() {
	chunk := catalogRecord{kind: inventoryChunk, key: x.key, row: row{epoch: 2, durable: true, synced: x.d.catalog.about(x.key).bounds}}
	opening := catalogRecord{kind: inventoryOpening, state: catalogState{memory: x.d.marks.memory}}
	must(x.t, x.d.Close())
	b := append(header.Header{Magic: inventoryMagic, Version: 1, Cluster: testCluster}.Encode(), 7, 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, checksum.Of(b[64:]))
	b, _ = appendFrame(b, [][]byte{encodeFields(chunk.fields), encodeFields(opening.fields)}, 7, x.d.catalog.log.file.number, frameTarget)
	must(x.t, vfs.ReplaceFile(x.fs, "/disk/inventory", b))
	x.d.id.catalog, x.d.id.inventory = 0, true
	must(x.t, x.d.id.write(x.fs, "/disk"))
}

// I-11.
func TestAnUpgradeKeepsWhatTheInventoryKnew(t *testing.T) {
	for name, lose := range silentLosses {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			x.closeAsRelease080()
			lose(x)
			x.open()
			finishRebuild(t, x.d)
			if x.damagedRegions() == 0 || x.d.ContentEpoch(x.key) != 2 || x.d.InventoryRebuilt(1) {
				t.Errorf("the damage is not found, the content is of epoch %d, or the list was rebuilt", x.d.ContentEpoch(x.key))
			}
		})
	}
}

func TestADiskIsUpgradedAgainAfterADowngrade(t *testing.T) {
	x := newCataloged(t)
	removed := Key{1, 5, 1}
	x.key = removed
	x.write(0, block, 1)
	x.checkpoint()
	x.key.Index, x.want[0] = 0, 1
	x.closeAsRelease080()
	must(t, x.fs.Remove(x.d.chunkPath(removed))) // by the older release
	x.open()
	finishRebuild(t, x.d)
	totals, _ := x.d.Totals(1)
	if x.d.Has(removed) || x.damagedRegions() > 0 || x.d.Unverified(1) || totals.Bytes != uint64(len(x.want)) {
		t.Errorf("it has the removed chunk or damage, is unverified, or has the totals %+v", totals)
	}
	if _, known, _ := x.d.Changes(1, 1, Change{}, 1); known {
		t.Error("the changes under the older release are known")
	}
	// An older release must not believe an inventory that is no longer maintained.
	names, err := x.fs.List("/disk")
	if must(t, err); x.file("/disk/disk")[105] != 0 || slices.Contains(names, inventoryName) {
		t.Errorf("the inventory still counts: %v", names)
	}
}
