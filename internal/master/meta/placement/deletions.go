package placement

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
)

// Deleting a large replica takes minutes, during which its disk looks fuller than it will be. Without
// the corrections in this file, rebalancing would move too much off that disk, and later move it back.

// deletionPause is how long a deletion may show no progress before it counts as complete. The replica
// may have been smaller than estimated.
const deletionPause = 10 * time.Second

// Planner makes the plans of one leader. It remembers the replicas that have just left their disks.
// The zero value is ready for use.
type Planner struct {
	leaving   map[replica]deletion // due when the move is done
	deletions map[ashlar.DiskID]deletion
}

type replica struct {
	group ashlar.PGID
	disk  ashlar.DiskID
}

// deletion is the data that a disk has to delete.
type deletion struct {
	bytes float64
	after float64 // the disk's unexplained bytes when the data is gone
	left  float64 // the least that was left of bytes so far
	since int64   // when left last fell
}

// unexplained returns the used bytes of a disk that are not in its measured in-sync replicas. The
// replica of the group except counts as unexplained.
func (t *ticker) unexplained(d *diskLoad, except ashlar.PGID) float64 {
	bytes := t.used(d)
	for _, g := range d.groups {
		if i := g.Index(d.ID); g.ID != except && i >= 0 && g.Members[i].State == ashlar.InSync {
			bytes -= t.f.size(g.ID)
		}
	}
	return bytes
}

// recordDeletions sets the undeleted bytes of the disks. Sizes are estimates, so a deletion counts as
// complete when half of it has shown as free space.
func (p *Planner) recordDeletions(t *ticker) {
	if p.deletions == nil {
		p.deletions = map[ashlar.DiskID]deletion{}
	}
	for r, x := range p.leaving {
		if g := t.v.Group(r.group); g == nil || g.Index(r.disk) < 0 {
			x.since = t.f.Now
			p.deletions[r.disk] = x
		}
	}
	for id, x := range p.deletions {
		d := t.disks[id]
		if d == nil {
			delete(p.deletions, id)
			continue
		}
		if left := t.unexplained(d, 0) - x.after; left < x.left {
			x.left, x.since = left, t.f.Now
		}
		if x.left <= x.bytes/2 || t.f.since(x.since, deletionPause) {
			delete(p.deletions, id)
			continue
		}
		p.deletions[id], d.undeleted = x, x.left
	}
}

// recordLeaving remembers the moves that are under way after a tick.
func (p *Planner) recordLeaving(t *ticker) {
	p.leaving = map[replica]deletion{}
	for _, g := range t.unsettled {
		i := slices.IndexFunc(g.Slots, func(s Slot) bool { return s.Leave })
		if i < 0 || t.disks[g.Members[i].Disk] == nil {
			continue
		}
		d := t.disks[g.Members[i].Disk]
		bytes := t.bytes(g, d) + d.undeleted
		p.leaving[replica{g.ID, d.ID}] = deletion{bytes: bytes, left: bytes, after: t.unexplained(d, g.ID) - bytes}
	}
}
