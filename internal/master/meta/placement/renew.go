package placement

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// RenewEpoch raises the epoch of a group at the request of an in-sync replica, and changes nothing else.
// The in-sync replicas are then in sync past everything that was changed so far.
func RenewEpoch(tx Tx, now int64, reporter ashlar.NodeID, id ashlar.PGID, epoch ashlar.Epoch) error {
	g, ok, err := getGroup(tx, id)
	if err != nil {
		return err
	}
	inSync := func(m ashlar.Member) bool { return m.Node == reporter && m.State == ashlar.InSync }
	if !ok || g.Epoch != epoch || !slices.ContainsFunc(g.Members, inSync) {
		return fail("renew epoch", ashlar.WrongEpoch, fmt.Sprintf("pg %d", id), "")
	}
	return EndEpoch(tx, now, id, epoch)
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
