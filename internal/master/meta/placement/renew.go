package placement

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// RenewEpoch raises the epoch of a group at its primary's request, and changes nothing else. All
// members must be in sync. They are then in sync past everything that was changed so far.
func RenewEpoch(tx Tx, now int64, reporter ashlar.NodeID, id ashlar.PGID, epoch ashlar.Epoch) error {
	g, ok, err := getGroup(tx, id)
	if err != nil {
		return err
	}
	if !ok || g.Epoch != epoch || len(g.Members) == 0 || g.Count(ashlar.InSync) < len(g.Members) || g.Members[g.Primary()].Node != reporter {
		return fail("renew epoch", ashlar.WrongEpoch, fmt.Sprintf("pg %d", id), "")
	}
	c := edit(g, now)
	c.hit = true
	c.save(tx)
	return nil
}

// EndEpoch raises the epoch of a group that is still in the given epoch, and changes nothing else.
func EndEpoch(tx Tx, now int64, id ashlar.PGID, epoch ashlar.Epoch) error {
	g, ok, err := getGroup(tx, id)
	if err != nil || !ok || g.Epoch != epoch {
		return err
	}
	c := edit(g, now)
	c.hit = true
	c.save(tx)
	return nil
}
