package placement

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

const (
	// slowWhy begins the reason of an automatic drain for slowness.
	slowWhy = "it was very slow: "
	// slowDrainEvery is the least time between two such drains of a disk. It prevents flapping, and
	// makes an administrator's undrain last.
	slowDrainEvery = 7 * 24 * time.Hour
	// slowKeepFree is the part of their size that the other disks must have free after such a drain.
	slowKeepFree = 0.2
	// slowNeededBelow is the free part of a pool's other disks at which such a drain ends.
	slowNeededBelow = slowKeepFree / 2
)

func (f *Facts) slow(d ashlar.DiskID) bool { return f.Slow != nil && f.Slow(d) }

// relieve asks a slow primary to hand its role to the fast in-sync replica that is primary of the
// fewest groups. If there is no such replica, the slow primary keeps its role. epoch is the
// group's epoch after the tick.
func (t *ticker) relieve(p *Pool, g *Group, epoch ashlar.Epoch) {
	primary := g.Members[g.Group.Primary()]
	if !t.f.slow(primary.Disk) {
		return
	}
	var to ashlar.DiskID
	for i, m := range g.Members {
		if t.v.good(p, g, i) && !t.f.slow(m.Disk) && (to == 0 || t.v.primaries[m.Disk] < t.v.primaries[to]) {
			to = m.Disk
		}
	}
	if to != 0 {
		t.plan.Yields, t.busy[g.ID] = append(t.plan.Yields, Yield{g.ID, epoch, primary.Node, to}), true
	}
}

// MayDrainNode reports whether the pools have enough failure domains to drain a node.
func (v *View) MayDrainNode(id ashlar.NodeID) bool {
	return v.mayDrain("", "", func(d *Disk) bool { return d.Node == id }) == nil
}

// DrainsSlowDisk reports whether replicas are being moved off a disk because it is very slow.
func (v *View) DrainsSlowDisk() bool {
	for id, d := range v.Disks {
		if d.Drain && strings.HasPrefix(d.Why, slowWhy) && v.Serves(id) && v.Holds(id) {
			return true
		}
	}
	return false
}

// MayDrainSlow reports whether a very slow disk should be drained. Fast disks must have ample space
// for all its replicas, and repair must not be paused.
func (v *View) MayDrainSlow(tx Tx, f *Facts, id ashlar.DiskID) (bool, error) {
	last, drained, err := key.LoadNumber(tx, key.SlowDrain(id))
	if err != nil || drained && !f.since(int64(last), slowDrainEvery) || !v.Serves(id) || v.Draining(id) || !v.Holds(id) {
		return false, err
	}
	paused := func(g *Group) bool { p := v.Pool(g.Pool); return g.Index(id) >= 0 && p != nil && p.Paused }
	return !slices.ContainsFunc(v.Groups, paused) && !v.ShardsNeed(id) && v.fitsElsewhere(f, id, func(other ashlar.DiskID) float64 {
		u, ok := f.usage(other)
		if !ok || f.slow(other) {
			return 0
		}
		return float64(u.writable()) - slowKeepFree*float64(u.Total)
	}), nil
}

// DrainSlow begins the automatic drain of a very slow disk, if MayDrainSlow still allows it. Each replica
// stays in sync until its successor is complete, and planDrains ends the drain if the disk is needed.
func DrainSlow(tx Tx, f *Facts, id ashlar.DiskID, figures string) error {
	v, err := Load(tx)
	if err != nil {
		return err
	}
	if ok, err := v.MayDrainSlow(tx, f, id); !ok || err != nil {
		return err
	}
	d := v.Disks[id]
	d.Drain, d.Why = true, slowWhy+figures
	putDisk(tx, d)
	key.StoreNumber(tx, key.SlowDrain(id), uint64(f.Now))
	return nil
}

// needsSlowDisk reports whether a pool needs the space of a disk that was drained for being slow: its
// other disks are nearly full, or they have the failure domains but not the space for a repair.
func (t *ticker) needsSlowDisk(p *Pool, d *Disk) bool {
	v := t.v
	if !strings.HasPrefix(d.Why, slowWhy) || !v.fits(p, d) {
		return false
	}
	unlimited := func(ashlar.DiskID) float64 { return math.Inf(1) }
	var free, total float64
	for _, id := range v.DiskIDs() {
		if u, ok := t.f.usage(id); ok && v.usable(p, id) {
			free, total = free+float64(u.writable()), total+float64(u.Total)
		}
		lost := !v.Serves(id) && v.fits(p, v.Disks[id]) && v.replaced(t.f, p, id)
		if lost && !v.CanEmpty(t.f, id) && v.fitsElsewhere(t.f, id, unlimited) {
			return true
		}
	}
	return free < slowNeededBelow*total
}
