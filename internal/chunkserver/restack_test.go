package chunkserver

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestACatchUpRemovesTheRecordOfALayerThatWasDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Offline })
		c.remove(11)
		c.merge(5, 10)
		c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Syncing })
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		if got := c.nodes[1].cs.disks[0].store.Stacks(1); len(got) != 1 || got[0].Layer != 10 {
			t.Errorf("the member has the records %v", got)
		}
		c.lead(1)
		c.mustRead(1, 10, 0, 0, want)
	})
}

// I-10: the layer that is frozen afterwards takes no late write.
func TestRestoringStacksCanBeRepeatedButNotInALaterEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		g, store := c.groupNow(1), c.nodes[0].cs.disks[0].store
		m := &wire.RestoreStacks{Disk: store.UUID(), Group: 1, Epoch: g.Epoch, Layers: []wire.Ancestry{
			{Layer: 10, Merged: []ashlar.LayerID{5, 8}}, {Layer: 20, Parent: 10}, {Layer: 21, Parent: 10},
		}}
		for range 2 {
			var reply wire.LayerPage
			err := c.asMaster(t.Context(), g.Members[0].Addr, m, &reply)
			if err != nil || !slices.Equal(reply.Stacks, []wire.Stacked{{Layer: 10, Parent: 5}}) || store.Generation(1, 5) != 2 {
				t.Fatalf("unmerged %v, generation %d, %v", reply.Stacks, store.Generation(1, 5), err)
			}
		}
		wantKind(t, c.write(1, 5, 0, 0, want), ashlar.WrongGeneration)
		c.change(1, func(*ashlar.Group) {})
		c.merge(5, 10)
		wantKind(t, c.asMaster(t.Context(), g.Members[0].Addr, m, nil), ashlar.Conflict)
		c.mustRead(1, 20, 0, 0, want)
		c.mustRead(1, 21, 0, 0, want)
	})
}
