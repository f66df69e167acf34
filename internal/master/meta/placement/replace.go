package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Replacement is the record of a draining disk that the leader removes when it is empty.
type Replacement struct{ Old, New ashlar.DiskID }

func (r *Replacement) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &r.Old)
	wire.U32(c, &r.New)
}

// Replacements returns the replacements that are in progress.
func Replacements(tx Tx) ([]*Replacement, error) {
	return loadAll[Replacement](tx, key.KindReplacement)
}

// ReplaceDisk begins a replacement. The new disk gets the labels of the old one, unless it has its own.
func ReplaceDisk(tx Tx, m *wire.ReplaceDisk) error {
	v, err := Load(tx)
	if err != nil {
		return err
	}
	old, next, subject := v.Disks[m.Old], v.Disks[m.New], fmt.Sprintf("disk %d", m.Old)
	switch {
	case old == nil:
		return fail("replace", ashlar.NotExist, subject, "")
	case old == next:
		return fail("replace", ashlar.Invalid, subject, "the directory contains this disk, and it is in service; mount the new disk at another directory")
	case !v.Serves(m.New) || next.Drain:
		return fail("replace", ashlar.Busy, subject, fmt.Sprintf("the new disk %d is not in service, or is draining; see `ashlar why disk %[1]d`", m.New))
	}
	if len(next.Labels) == 0 && len(old.Labels) > 0 || next.Path == old.Path && old.Relabeled && !next.Relabeled {
		next.Labels, next.Relabeled = slices.Clone(old.Labels), true
	}
	if err := v.mayDrain("replace", subject, func(d *Disk) bool { return d == old }); err != nil {
		return err
	}
	old.Drain, old.Why = true, ""
	putDisk(tx, old)
	putDisk(tx, next)
	key.Store(tx, key.Replacement(old.ID), &Replacement{old.ID, next.ID})
	return nil
}

// FinishReplacement removes a replaced disk if it is empty, and reports whether it did.
func FinishReplacement(tx Tx, now int64, id ashlar.DiskID) (bool, error) {
	if _, ok := tx.Get(key.Replacement(id)); !ok {
		return false, nil
	}
	v, err := Load(tx)
	if err != nil {
		return false, err
	}
	d := v.Disks[id]
	if d == nil || !d.Drain { // only a disk that is still draining may be removed
		tx.Delete(key.Replacement(id))
		return false, nil
	}
	if v.Holds(id) || v.checkShardsLeft(id) != nil {
		return false, nil
	}
	return true, v.removeDisk(tx, now, d, false)
}

// Holds reports whether any group has a member on a disk, or any shard set a holder.
func (v *View) Holds(id ashlar.DiskID) bool {
	return v.positions[id] > 0 || slices.ContainsFunc(v.Groups, func(g *Group) bool { return g.Index(id) >= 0 })
}

// HoldsLast reports whether a disk has the only in-sync replica of a group.
func (v *View) HoldsLast(id ashlar.DiskID) bool {
	return slices.ContainsFunc(v.Groups, func(g *Group) bool {
		i := g.Index(id)
		return i >= 0 && !otherInSync(g, i, anyReplica)
	})
}

// CanEmpty reports whether other disks have the failure domains and the free space for all replicas of a disk,
// and safe places for its shards.
func (v *View) CanEmpty(f *Facts, id ashlar.DiskID) bool {
	return !v.ShardsNeed(id) && v.fitsElsewhere(f, id, func(other ashlar.DiskID) float64 {
		if u, ok := f.usage(other); ok {
			return float64(u.writable())
		}
		return math.Inf(1) // it has not reported to this leader yet
	})
}

// fitsElsewhere places the replicas of a disk by first fit. space returns the bytes that a disk can take.
func (v *View) fitsElsewhere(f *Facts, id ashlar.DiskID, space func(ashlar.DiskID) float64) bool {
	others, free := slices.DeleteFunc(v.DiskIDs(), func(d ashlar.DiskID) bool { return d == id }), map[ashlar.DiskID]float64{}
	for _, d := range others {
		free[d] = space(d)
	}
	slices.SortStableFunc(others, func(a, b ashlar.DiskID) int { return cmp.Compare(free[b], free[a]) })
	for _, g := range v.Groups {
		p := v.Pool(g.Pool)
		if p == nil || g.Index(id) < 0 {
			continue
		}
		var taken []domainKey
		suits := func(d ashlar.DiskID) bool {
			return d != id && v.Disks[d] != nil && v.usable(p, d) && !slices.Contains(taken, v.domain(p, d))
		}
		for _, m := range g.Members {
			if suits(m.Disk) {
				taken = append(taken, v.domain(p, m.Disk))
			}
		}
		for bytes := f.size(g.ID); len(taken) < int(p.Replicas); {
			i := slices.IndexFunc(others, func(d ashlar.DiskID) bool { return free[d] > bytes && suits(d) })
			if i < 0 {
				return false
			}
			free[others[i]] -= bytes
			taken = append(taken, v.domain(p, others[i]))
		}
	}
	return true
}
