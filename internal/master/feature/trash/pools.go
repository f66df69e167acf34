package trash

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// volumeInPool identifies the part of a volume's trash that is in one pool.
type volumeInPool struct {
	volume ashlar.VolumeID
	pool   uint32
}

// narrow makes the trashes of volumes with several pools describe only their entries in one pool. It
// remembers the entries of other pools that it has passed, and reports whether some are still to be read.
func (k *Purger) narrow(all []namespace.TrashInfo, pool uint32) (more bool, err error) {
	for n := 0; n < len(all) && err == nil; n++ {
		t, part := &all[n], volumeInPool{all[n].ID, pool}
		if t.Pools == nil || !t.GivesWayIn(pool) {
			continue
		}
		err = k.l.Read(func(tx meta.Tx) error {
			unread, err := t.Narrow(tx, pool, k.passed[part])
			if err == nil {
				k.passed[part], more = t.First, more || unread
			}
			return err
		})
	}
	return more, err
}
