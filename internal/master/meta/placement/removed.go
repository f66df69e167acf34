package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Tombstone is the record of a removed disk. Without it, an empty disk would register again as a new one.
type Tombstone struct {
	UUID wire.UUID
	Disk ashlar.DiskID // its former number
	// Lost is set if the disk was given up with the last replica of some data. If it returns, its node
	// keeps offering it, so that status reports it.
	Lost bool
}

func (t *Tombstone) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.Fixed(c, t.UUID[:])
	wire.U32(c, &t.Disk)
	wire.Bool(c, &t.Lost)
}

func putTombstone(tx Tx, t *Tombstone) { key.Store(tx, key.RemovedDisk(t.UUID), t) }

// Removed returns the tombstone of a disk, or nil. It ignores the tombstone of a disk that a metadata
// restore has registered again.
func Removed(tx Tx, uuid wire.UUID) (*Tombstone, error) {
	if _, registered := tx.Get(key.DiskUUID(uuid)); registered {
		return nil, nil
	}
	t := new(Tombstone)
	if ok, err := key.Load(tx, key.RemovedDisk(uuid), t); !ok || err != nil {
		return nil, err
	}
	return t, nil
}

// Readmit lets a removed disk register again. Register still refuses it if it has chunks.
func Readmit(tx Tx, uuid wire.UUID) { tx.Delete(key.RemovedDisk(uuid)) }

// refuseRemoved fails if a registration has a removed disk.
func refuseRemoved(tx Tx, m *wire.Register) error {
	for i := range m.Disks {
		if t, err := Removed(tx, m.Disks[i].UUID); err != nil {
			return err
		} else if t != nil {
			return fail("register", ashlar.WrongCluster, m.Disks[i].Path, "the disk was removed from the cluster; to use it again, run `ashlar disk add`")
		}
	}
	return nil
}

// retireLost turns a lost disk into an ordinary removed disk. It reports whether there is such a disk.
func retireLost(tx Tx, id ashlar.DiskID) (bool, error) {
	all, err := loadAll[Tombstone](tx, key.KindRemovedDisk)
	i := slices.IndexFunc(all, func(t *Tombstone) bool { return t.Disk == id && t.Lost })
	if err != nil || i < 0 {
		return false, err
	}
	all[i].Lost = false
	putTombstone(tx, all[i])
	return true, nil
}
