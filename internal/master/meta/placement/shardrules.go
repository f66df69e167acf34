package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A stripe's layout is safe if a drive has at most one of its shards, and a failure domain at most as
// many as the code has parity shards. This file refuses the changes that would leave no safe layout.

// DomainID identifies a failure domain or a drive.
type DomainID = domainKey

// Domain returns the failure domain of a disk in a pool.
func (v *View) Domain(p *Pool, id ashlar.DiskID) DomainID { return v.domain(p, id) }

// Drive returns the drive of a disk. Disks that share a file system share a drive.
func (v *View) Drive(id ashlar.DiskID) DomainID {
	return v.domain(&Pool{Domain: ashlar.DomainDisk}, id)
}

// Replaced reports whether a pool's data on a disk is to be recreated elsewhere.
func (v *View) Replaced(f *Facts, p *Pool, id ashlar.DiskID) bool { return v.replaced(f, p, id) }

// ShardPool returns a copy of a pool that has the labels of the disks for its shards. A tier without
// settings uses the labels that all its holders have, so none of its shards move.
func (v *View) ShardPool(p *Pool) *Pool {
	out := *p
	if t := v.Tiers[p.ID]; t != nil && t.Code.Valid() {
		if len(t.Labels) > 0 {
			out.Labels = t.Labels
		}
		return &out
	}
	first := true
	for _, s := range v.SetsOf(p.ID) {
		for _, h := range s.Holders {
			if d := v.Disks[h.Disk]; d != nil {
				if first {
					out.Labels, first = slices.Clone(d.Labels), false
				}
				out.Labels = slices.DeleteFunc(out.Labels, func(l string) bool { return !slices.Contains(d.Labels, l) })
			}
		}
	}
	return &out
}

// Drives counts the drives of each failure domain.
type Drives map[DomainID]int

// Drives returns the usable drives of a pool. except may be nil.
func (v *View) Drives(p *Pool, except func(*Disk) bool) Drives {
	return v.countDrives(p, func(d *Disk) bool { return v.usable(p, d.ID) && (except == nil || !except(d)) })
}

// InstalledDrives returns the drives that a pool can use when all its disks are back in service.
func (v *View) InstalledDrives(p *Pool) Drives {
	return v.countDrives(p, func(d *Disk) bool { return v.fits(p, d) && !v.Draining(d.ID) })
}

func (v *View) countDrives(p *Pool, counts func(*Disk) bool) Drives {
	out, seen := Drives{}, map[DomainID]bool{}
	for id, d := range v.Disks {
		if drive := v.driveDomain(d); counts(d) && !seen[drive] {
			seen[drive] = true
			out[v.domain(p, id)]++
		}
	}
	return out
}

// fallsBelow reports whether new settings reduce a measure of a pool's drives to less than want. It also compares
// the installed drives, because an outage can hide the reduction.
func (v *View) fallsBelow(old, next *Pool, want int, measure func(Drives) int) bool {
	falls := func(before, after Drives) bool { return measure(after) < min(want, measure(before)) }
	return falls(v.Drives(old, nil), v.Drives(next, nil)) || falls(v.InstalledDrives(old), v.InstalledDrives(next))
}

// Places returns how many shards of one stripe the drives can hold safely.
func (d Drives) Places(code wire.Code) (n int) {
	for _, drives := range d {
		n += min(drives, int(code.Parity))
	}
	return n
}

// Fit reports whether a safe layout of a code exists.
func (d Drives) Fit(code wire.Code) bool { return d.Places(code) >= code.Shards() }

// NoLayout says why some drives of a pool have no safe layout for a code.
func NoLayout(p *Pool, d Drives, code wire.Code) string {
	needs, has, drives := fmt.Sprintf("code %v needs %d drives", code, code.Shards()), "", 0
	for _, n := range d {
		drives += n
	}
	if len(p.Labels) > 0 {
		needs += " with the labels " + strings.Join(p.Labels, ", ")
	}
	if p.Domain != ashlar.DomainDisk {
		needs += fmt.Sprintf(", of which at most %d count in one %v", code.Parity, p.Domain)
		has = " in " + count(len(d), p.Domain.String())
	}
	return fmt.Sprintf("%s, but has only %s%s; a disk counts only if it is in service and not draining, and disks on one drive count as one", needs, count(drives, "drive"), has)
}

// codes returns the code of a pool's tier, and those of its shard sets.
func (v *View) codes(pool uint32) (codes []wire.Code) {
	if t := v.Tiers[pool]; t.Encodes() {
		codes = append(codes, t.Code)
	}
	for _, s := range v.SetsOf(pool) {
		if !slices.Contains(codes, s.Code) {
			codes = append(codes, s.Code)
		}
	}
	return codes
}

// CheckShardDisks fails if other labels or another failure domain would take the safe layout from a code of
// a pool. Both pools come from ShardPool.
func (v *View) CheckShardDisks(op string, old, next *Pool) error {
	for _, code := range v.codes(old.ID) {
		if v.fallsBelow(old, next, code.Shards(), func(d Drives) int { return d.Places(code) }) {
			return fail(op, ashlar.Invalid, old.Name, "the pool's cold tier would be unsafe: "+NoLayout(next, v.Drives(next, nil), code)+
				"; add such disks first, or change the code with `ashlar tier set` and wait until the data is converted")
		}
	}
	return nil
}

// checkTier fails if new settings of a pool would make its cold tier unsafe.
func checkTier(tx Tx, next *Pool) error {
	const op = "change pool"
	v := newView()
	if err := v.loadTiers(tx); err != nil || !v.HasTier(next.ID) {
		return err
	}
	if err := v.loadHardware(tx); err != nil {
		return err
	}
	old := v.Pool(next.ID)
	for _, code := range v.codes(next.ID) {
		switch want := int(code.Parity) + 1; {
		case int(next.Replicas) < want && next.Replicas < old.Replicas:
			return fail(op, ashlar.Invalid, next.Name, fmt.Sprintf(
				"the pool's cold tier uses code %v, which needs %d replicas; first run `ashlar tier off %s` and wait until the tier is gone", code, want, next.Name))
		case v.fallsBelow(old, next, want, func(d Drives) int { return len(d) }):
			return fail(op, ashlar.Invalid, next.Name, fmt.Sprintf(
				"the pool's cold tier uses code %v, which needs %d replicas, but only %s could store them; add disks first", code, want, count(v.domains(next, nil), next.Domain.String())))
		}
	}
	return v.CheckShardDisks(op, v.ShardPool(old), v.ShardPool(next))
}

// withoutShardDisks says why the shards of some disks would have no safe place on the others. It returns ""
// if they have one. Unless strict is set, it also returns "" if the disks add no place now and are not crowded.
func (v *View) withoutShardDisks(which func(*Disk) bool, strict bool) string {
	type poolDrives struct {
		*Pool
		before, after Drives
	}
	pools := map[uint32]poolDrives{}
	for _, s := range v.Sets {
		for _, h := range s.Holders {
			if d := v.Disks[h.Disk]; d == nil || h.Role == wire.HolderReleased || !which(d) {
				continue
			}
			p, ok := pools[s.Pool]
			if !ok {
				p.Pool = v.ShardPool(v.Pool(s.Pool))
				p.before, p.after = v.Drives(p.Pool, nil), v.Drives(p.Pool, which)
				pools[s.Pool] = p
			}
			if !p.after.Fit(s.Code) && (strict || p.after.Places(s.Code) < p.before.Places(s.Code) || v.isCrowded(p.Pool, s, h)) {
				return fmt.Sprintf("the shards of pool %s would have no other place: %s", p.Name, NoLayout(p.Pool, p.after, s.Code))
			}
		}
	}
	return ""
}

// isCrowded reports whether a member in service shares its drive, or its failure domain with too many others.
// Another disk of that domain is then no safe replacement.
func (v *View) isCrowded(p *Pool, s *ShardSet, member Holder) bool {
	if !member.IsMember() || !v.Serves(member.Disk) {
		return false
	}
	inDomain, onDrive := 0, 0
	for _, h := range s.Holders {
		if h.IsMember() && v.domain(p, h.Disk) == v.domain(p, member.Disk) {
			inDomain++
		}
		if h.IsMember() && v.Drive(h.Disk) == v.Drive(member.Disk) {
			onDrive++
		}
	}
	return inDomain > int(s.Code.Parity) || onDrive > 1
}

// ShardsNeed reports whether some shards of a disk have no safe place on the other disks.
func (v *View) ShardsNeed(id ashlar.DiskID) bool {
	return v.positions[id] > 0 && v.withoutShardDisks(func(d *Disk) bool { return d.ID == id }, true) != ""
}

// checkShardsLeft fails if a disk may have shards that no other disk has.
func (v *View) checkShardsLeft(id ashlar.DiskID) error {
	other := func(d ashlar.DiskID) bool { return d != id && v.Disks[d] != nil }
	needed := 0
	for _, s := range v.Sets {
		holds := slices.ContainsFunc(s.Holders, func(h Holder) bool { return h.Disk == id && h.Role != wire.HolderReleased })
		mayHold := s.Unsettled && !v.Serves(id) && s.WholePositions(other) < s.Code.Shards()
		if holds || mayHold {
			needed++
		}
	}
	if needed == 0 {
		return nil
	}
	return fail("remove", ashlar.Busy, fmt.Sprintf("disk %d", id), fmt.Sprintf("%s may still need shards of the disk, because only their rebuild verifies the other shards; "+
		"wait until they are on other disks: ashlar disk drain %d --wait", count(needed, "shard set"), id))
}
