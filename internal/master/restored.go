package master

import (
	"slices"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has what the masters keep of a reconciliation after they have restarted from it.

// beforeRestore reports whether a disk's position is from before the last reconciliation. Such a
// position does not show that the masters are behind. If the position is not in their history, missed
// says that the disk missed the reconciliation, so it may hold data that they would delete.
func beforeRestore(tx meta.Tx, uuid wire.UUID, at wire.Position) (before, missed bool, err error) {
	var rec placement.Restore
	if _, err := key.Load(tx, key.Restore(), &rec); err != nil || at.Term >= rec.Term {
		return false, false, err
	}
	id, accepted, err := placement.AcceptedDisk(tx, uuid)
	return id != 0, id != 0 && !accepted && !slices.Contains(rec.Disks, uuid), err
}
