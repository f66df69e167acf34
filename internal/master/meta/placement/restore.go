package placement

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// restoredDisksMax bounds Restore.Disks.
const restoredDisksMax = 1 << 16

// Restore describes the last reconciliation of older metadata with the disks. The zero value stands for none.
type Restore struct {
	Term   uint64      // positions of lower terms are from before it
	Disks  []wire.UUID // that took part in it, or have registered since
	Report []byte      // an report.MetadataRestore as JSON
}

func (r *Restore) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &r.Term)
	wire.List(c, &r.Disks, restoredDisksMax, func(c *wire.Codec, id *wire.UUID) { wire.Fixed(c, id[:]) })
	wire.Blob(c, &r.Report, wire.BodyMax)
}

// JoinRestore notes that disks have registered since the last restore, if there was one.
func JoinRestore(tx Tx, disks []wire.DiskInfo) error {
	var r Restore
	if ok, err := key.Load(tx, key.Restore(), &r); !ok || err != nil {
		return err
	}
	before := len(r.Disks)
	for _, d := range disks {
		if !slices.Contains(r.Disks, d.UUID) && len(r.Disks) < restoredDisksMax {
			r.Disks = append(r.Disks, d.UUID)
		}
	}
	if len(r.Disks) > before {
		key.Store(tx, key.Restore(), &r)
	}
	return nil
}

// MissedRestore returns what status and the node's log say of a disk that was missing during a restore.
func MissedRestore(d *Disk) (cause, next string) {
	return "it was missing when the metadata was restored, and may have newer data than the cluster", fmt.Sprintf(
		"first save its files, as docs/operations/metadata-backup.md#a-disk-returns-after-the-restore describes; "+
			"to then use the disk again, which deletes its replicas of the groups that other disks serve: ashlar disk accept %d --discard-newer", d.ID)
}

// CheckNotNewer fails for a disk that has been missing since before the last restore. Accepting such
// a disk may delete the only replicas of newer data, so that needs its own consent.
func CheckNotNewer(tx Tx, d *Disk) error {
	var r Restore
	if ok, err := key.Load(tx, key.Restore(), &r); !ok || err != nil || slices.Contains(r.Disks, d.UUID) {
		return err
	}
	cause, next := MissedRestore(d)
	return fail("accept", ashlar.Conflict, fmt.Sprintf("disk %d", d.ID), cause+"; "+next)
}

// keepRedundancy raises the number of replicas of each pool whose groups have got more replicas since
// the records were written. A group has one replica more for a moment while it moves, so the
// number counts only if at least two groups, and a tenth of the pool, have reached it.
func (r *reconciler) keepRedundancy(ids []ashlar.PGID) {
	byPool := map[uint32][]int{}
	for _, id := range ids {
		newest, n := r.newest(id), 0
		if known := r.v.Group(id); known == nil || newest.Epoch > known.Epoch {
			n = r.completeReplicas(&newest)
		}
		byPool[r.pool(&newest).ID] = append(byPool[newest.Pool], n)
	}
	for _, id := range slices.Sorted(maps.Keys(byPool)) {
		p, counts := r.v.Pool(id), byPool[id]
		slices.Sort(counts)
		n := uint8(min(counts[max(len(counts)-max(2, len(counts)/10), 0)], ashlar.ReplicasMax))
		if n <= p.Replicas {
			continue
		}
		r.out.Raised = append(r.out.Raised, RaisedPool{p.Name, p.Replicas, n})
		p.Replicas = n
		putPool(r.tx, p)
	}
}

// completeReplicas counts the replicas of a group that have been in sync at some time.
func (r *reconciler) completeReplicas(g *ashlar.Group) (n int) {
	for _, m := range g.Members {
		wasInSync := func(f foundReplica) bool { return f.disk.ID == m.Disk && f.LastInSync > 0 }
		if m.State == ashlar.InSync || m.State == ashlar.Offline && !r.present[m.Disk] || slices.ContainsFunc(r.replicas[g.ID], wasInSync) {
			n++
		}
	}
	return n
}
