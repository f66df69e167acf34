package chunkserver

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sparseStack writes some blocks to layer 5 and then to layer 10, and puts layer 20 on top. It returns the content.
func (c *testbed) sparseStack(lower, upper []uint32) []byte {
	want := make([]byte, 2*ashlar.RegionSize)
	write := func(l ashlar.LayerID, blocks []uint32) {
		for _, b := range blocks {
			copy(want[b*4096:], selfChecked(byte(l)*16+byte(b)))
			c.mustWrite(1, l, 0, b*4096, want[b*4096:][:4096])
		}
		c.mustSync(l)
	}
	c.makeGroup(1, 0, 1)
	write(5, lower)
	c.freeze(5, 10)
	write(10, upper)
	c.freeze(10, 20)
	c.awaitCommits()
	return want
}

// A merge changes only a part of the page that has the damaged record. The other replica loses power first,
// so only the digest can identify its copy. I-16
func TestAMergeKeepsTheProofOfADamagedRecord(t *testing.T) {
	few, many := []uint32{1, 18}, []uint32{0, 1, 2, 3, 17, 18, 19}
	up := func(e ashlar.Epoch) wire.Message { return &wire.Merge{Group: 1, Epoch: e, Term: 1, Layer: 5, Into: 10} }
	down := func(prune bool) func(ashlar.Epoch) wire.Message {
		return func(e ashlar.Epoch) wire.Message {
			return &wire.MergeDown{Group: 1, Epoch: e, Term: 1, Lower: 5, Upper: 10, Prune: prune}
		}
	}
	for _, m := range []struct {
		name         string
		request      func(ashlar.Epoch) wire.Message
		lower, upper []uint32
	}{
		{"fill", up, []uint32{0, 1, 2}, []uint32{1, 2, 3, 4, 17, 18}},
		{"fold", up, many, few},
		{"down", down(false), many, few},
		{"down in one region", down(false), many, few[:1]},
		{"prune", down(true), many, few},
		{"prune in one region", down(true), many, few[:1]},
	} {
		for layer, blocks := range map[ashlar.LayerID][]uint32{5: m.lower, 10: m.upper} {
			for region := range int64(blocks[len(blocks)-1]/16 + 1) {
				for _, rotted := range []bool{false, true} {
					runInBubble(t, fmt.Sprintf("%s, layer %d, region %d, rotted %v", m.name, layer, region, rotted), func(t *testing.T) {
						c := newTestbedWith(t, 2, func(n *node) { n.patience = 1 })
						want, n := c.sparseStack(m.lower, m.upper), c.nodes[0]
						c.nodes[1].losePower()
						c.dead(1)
						c.mustWrite(1, 30, 0, 0, want[:4096])
						n.close(t)
						path := fmt.Sprintf("disk/chunks/00000001/00/%016x.00000000", uint64(layer))
						err := n.fs.Overwrite(path, pattern(128, 9), 1152+128*region)
						if last := slices.Max(slices.DeleteFunc(slices.Clone(blocks), func(b uint32) bool { return int64(b/16) != region })); rotted && err == nil {
							err = n.fs.Overwrite(path, pattern(512, 9), testDataOff+int64(last)*4096)
						}
						if err != nil {
							t.Fatal(err)
						}
						c.eventually("the primary serves", func() bool { _, err := c.read(1, 30, 0, 0, 4096); return err == nil })
						g := c.groupNow(1)
						err = c.asMaster(t.Context(), n.addr, m.request(g.Epoch), new(wire.MergeReply))
						if waits := rotted && ashlar.KindOf(err) == ashlar.NotReady; err != nil && !waits { // a rotted block needs the other replica
							t.Fatalf("the merge fails: %v", err)
						}
						c.rejoin(1, 2)
						c.mustRead(1, 20, 0, 0, want)
						c.leave(0)
						c.mustRead(1, 20, 0, 0, want)
					})
				}
			}
		}
	}
}
