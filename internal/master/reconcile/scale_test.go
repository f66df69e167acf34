package reconcile

import (
	"flag"
	"testing"

	"github.com/ashlarfs/ashlar"
)

var cloneCount = flag.Int("clones", 128, "how many clones the test of the restore's cost has")

// restoreReplacedClones restores n clones that n newer clones have replaced. It returns the reads of the scratch store.
func restoreReplacedClones(t *testing.T, n int, written bool) int {
	h := newHistory(t)
	files := []ashlar.Inode{h.create(0)}
	base := h.inode(files[0]).Object
	for i := range n - 1 {
		files = append(files, h.clone(files[i/2]))
	}
	g, head, layers := base.Layout.AllGroups()[0], h.backUp(), []ashlar.LayerID{base.Layer}
	for range 3 * n / 1000 {
		h.backUp() // reserves more layer numbers
	}
	h.firstNew = head
	h.chunk(g, base.Layer, 0, blockSize, files[0], 1)
	for range n - 1 {
		h.stack(g, layers[0], head, head+1)
		layers, head = append(layers[1:], head, head+1), head+3
	}
	if written {
		for _, top := range layers {
			h.chunk(g, top, 0, blockSize, ashlar.Inode(top), backedUp+1)
		}
	}
	h.run()
	t.Logf("%d clones, written=%v: %d reads", n, written, h.scratch.gets)
	return h.scratch.gets
}

func TestTheCostOfRestoringACloneDoesNotGrowWithTheNumberOfClones(t *testing.T) {
	for _, written := range []bool{false, true} {
		few, many := restoreReplacedClones(t, *cloneCount/4, written), restoreReplacedClones(t, *cloneCount, written)
		if many > 6*few { // the stacks are also deeper
			t.Errorf("four times as many clones need %d reads instead of %d", many, few)
		}
	}
}
