package key

import (
	"encoding/binary"

	"github.com/ashlarfs/ashlar"
)

// Loss is the record of a loss of placement groups.
func Loss(id uint32) []byte { return u32key(KindLoss, id) }

// LostFile is one name of a file that a loss affects. name is a hash, or 0 for a file without a name.
func LostFile(loss uint32, ino ashlar.Inode, name uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(u32key(KindLostFile, loss), uint64(ino)), name)
}

// LostGroup is present for a placement group that was given up.
func LostGroup(id ashlar.PGID) []byte { return u32key(KindLostGroup, id) }

// Recovery is the value of CounterID at the last recovery that can have changed the snapshots in a
// pool. Pool 0 stands for all pools.
func Recovery(pool uint32) []byte { return u32key(KindRecovery, pool) }

// RecordRecovery records that the existing snapshots in a pool may have changed.
func RecordRecovery(tx Tx, pool uint32) error {
	next, _, err := LoadNumber(tx, Counter(VolumePartition, CounterID))
	if err == nil {
		StoreNumber(tx, Recovery(pool), next)
	}
	return err
}
