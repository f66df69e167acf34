package snapshot

import (
	"cmp"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// CheckBase evaluates wire.CheckBase. One counter numbers inodes and volume snapshots, so a
// lower number means that the snapshot is older than the recovery.
func CheckBase(tx key.Tx, m *wire.CheckBase) error {
	o := &namespace.Op{Tx: tx, Name: "check snapshot"}
	i, err := o.Inode(m.Inode)
	if err != nil {
		return err
	}
	pools, err := namespace.PoolsOf(tx, i.Volume)
	if err != nil {
		return err
	}
	number := ashlar.InPartition[uint64](0, cmp.Or(m.Snapshot, uint64(m.Inode)))
	for _, pool := range append(pools, 0) {
		switch recovery, _, err := key.LoadNumber(tx, key.Recovery(pool)); {
		case err != nil:
			return err
		case number < recovery:
			return ashlar.E("", ashlar.Conflict, "", errors.New("a recovery from older replicas or older metadata may have changed it"))
		}
	}
	return o.Damage
}
