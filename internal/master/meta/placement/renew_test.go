package placement

import (
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
)

func TestOnlyAnInSyncMemberRenewsTheEpochOfItsGroup(t *testing.T) {
	r := newRig(t, 2, 2)
	g := r.view().Groups[0]
	primary, other := g.Members[0].Node, g.Members[1].Node
	refused := func(what string, node ashlar.NodeID, epoch ashlar.Epoch) {
		t.Helper()
		if err := RenewEpoch(&r.mem, r.now, node, g.ID, epoch); ashlar.KindOf(err) != ashlar.WrongEpoch {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("no member", primary+other, g.Epoch)
	r.ok(RenewEpoch(&r.mem, r.now, other, g.ID, g.Epoch))
	if now := r.view().Group(g.ID); now.Epoch != g.Epoch+1 || !slices.Equal(now.Members, g.Members) {
		t.Errorf("the group is %+v, and was %+v", now, g)
	}
	refused("a repeated request", primary, g.Epoch)
	r.stop(int(other))
	degraded := r.view().Group(g.ID).Epoch
	refused("an offline member", other, degraded)
	r.ok(RenewEpoch(&r.mem, r.now, primary, g.ID, degraded))
}
