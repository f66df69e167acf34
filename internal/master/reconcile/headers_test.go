package reconcile

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/filescan"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rebuildHeader gives a chunk the header that the masters supply if no replica has one.
func (h *history) rebuildHeader(o wire.Object, index uint32) {
	h.step("rebuild the header of chunk %d", index)
	file, err := filescan.FindLayer(&h.meta, &wire.FindLayerFile{Layer: o.Layer, Chunk: index})
	h.ok(err)
	g, _ := o.Layout.Group(index)
	c := h.disk(g).layer(o.Layer).chunks[index]
	c.origin, c.modified = file.Origin, h.now
}

func TestAFileKeepsItsNewestDataIfTheMastersRebuiltAHeaderOfAFrozenLayer(t *testing.T) {
	for name, freeze := range map[string]func(*history, ashlar.Inode){
		"snapshot": func(h *history, _ ashlar.Inode) { h.takeSnapshot() },
		"clone":    func(h *history, f ashlar.Inode) { h.clone(f) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, blocks := range []int{1, 3} { // a truncation to 1 block copies the rebuilt header
				h := newHistory(t)
				h.upwards = func() bool { return true }
				f := h.create(0, 1, 4)
				frozen := h.inode(f).Object
				h.takeBackup()
				freeze(h, f)
				h.write(f, 2)
				s := h.takeSnapshot()
				h.write(f, 4)
				h.rebuildHeader(frozen, 0)
				h.resize(f, blocks)
				h.deleteAndMerge(s)
				h.restoreAndCheck()
			}
		})
	}
}
