package placement

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica is up to date if it left the in-sync set and the group has not been
// changed since. It can replace the in-sync replicas when none of them serves.
//
// The evidence is the absence of a report: a primary completes no change in an
// epoch with a replica outside the in-sync set until Changed is logged (compare
// up_thru in Ceph). A replica reports before a catch-up modifies it, because a catch-up
// that is cut short can leave less than there was.
//
// Two rules keep an outdated list from being used:
//
//   - The list is dropped when the primary is an incarnation that did not promise
//     to report (Track). A replica without that promise leaves the list.
//   - The list is a record of its own, and is valid only for the epoch that it names.

// upToDate is the record of a group's up-to-date replicas.
type upToDate struct {
	Group ashlar.PGID
	Epoch ashlar.Epoch
	Disks []ashlar.DiskID
}

func (u *upToDate) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &u.Group)
	wire.U64(c, &u.Epoch)
	wire.U32s(c, &u.Disks, slotsMax)
}

// tracking is the record of the incarnations of a node that report changes.
type tracking struct {
	// Incarnations holds at most the registered one and the one about to register.
	Incarnations []ashlar.Incarnation
}

func (t *tracking) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U64s(c, &t.Incarnations, 2)
}

// tracks tells whether an incarnation of a node promised to report changes. An
// unreadable record counts as no promise, which is the safe answer.
func tracks(tx Tx, id ashlar.NodeID, inc ashlar.Incarnation) bool {
	var t tracking
	ok, _ := key.Load(tx, key.Tracking(id), &t)
	return ok && slices.Contains(t.Incarnations, inc)
}

// Track records that an incarnation of the chunkserver with a data directory reports
// changes. It ignores an unknown chunkserver, which has no groups yet.
func Track(tx Tx, dir wire.UUID, inc ashlar.Incarnation) error {
	nodes, err := loadAll[Node](tx, key.KindNode)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(nodes, func(n *Node) bool { return n.UUID == dir })
	if i < 0 || tracks(tx, nodes[i].ID, inc) {
		return nil
	}
	n, t := nodes[i], tracking{Incarnations: []ashlar.Incarnation{inc}}
	if tracks(tx, n.ID, n.Incarnation) {
		t.Incarnations = append(t.Incarnations, n.Incarnation)
	}
	key.Store(tx, key.Tracking(n.ID), &t)
	return nil
}

// Changed records a replica's report that it changes a group in an epoch. After the primary's, no
// replica outside the in-sync set is up to date any more. Another replica changes only its own replica.
func Changed(tx Tx, reporter ashlar.NodeID, id ashlar.PGID, epoch ashlar.Epoch) error {
	g, ok, err := getGroup(tx, id)
	if err != nil {
		return err
	}
	if !ok || g.Epoch != epoch || !g.On(reporter) {
		return fail("report change", ashlar.WrongEpoch, fmt.Sprintf("pg %d", id), "")
	}
	var u upToDate
	p := g.Primary()
	if ok, _ := key.Load(tx, key.UpToDate(id), &u); !ok || p < 0 || g.Members[p].Node == reporter {
		u.Disks = nil
	}
	u.Disks = slices.DeleteFunc(u.Disks, func(d ashlar.DiskID) bool {
		i := g.Index(d)
		return i < 0 || g.Members[i].Node == reporter
	})
	if len(u.Disks) > 0 {
		key.Store(tx, key.UpToDate(id), &u)
	} else {
		dropUpToDate(tx, id)
	}
	return nil
}

func dropUpToDate(tx Tx, id ashlar.PGID) {
	if _, ok := tx.Get(key.UpToDate(id)); ok {
		tx.Delete(key.UpToDate(id))
	}
}

// carryUpToDate writes the up-to-date replicas of the epoch that the change begins.
// The group's epoch is raised already.
func (c *change) carryUpToDate(tx Tx) {
	g := c.g
	var u upToDate
	if ok, _ := key.Load(tx, key.UpToDate(g.ID), &u); !ok || u.Epoch != g.Epoch-1 {
		u = upToDate{} // void or unreadable
	}
	u.Group, u.Epoch = g.ID, g.Epoch
	u.Disks = slices.DeleteFunc(append(u.Disks, c.left...), func(d ashlar.DiskID) bool {
		i := g.Index(d)
		return i < 0 || g.Members[i].State == ashlar.InSync || c.old[d] || !reports(tx, g.Members[i].Node)
	})
	if len(u.Disks) > 0 && reports(tx, g.Members[g.Primary()].Node) {
		key.Store(tx, key.UpToDate(g.ID), &u)
	} else {
		dropUpToDate(tx, g.ID)
	}
}

// reports tells whether the registered incarnation of a node reports changes.
func reports(tx Tx, id ashlar.NodeID) bool {
	n, ok, _ := getNode(tx, id)
	return ok && tracks(tx, id, n.Incarnation)
}

// loadUpToDate reads the lists that are valid for the groups of the view.
func (v *View) loadUpToDate(tx Tx) error {
	lists, err := loadAll[upToDate](tx, key.KindUpToDate)
	for _, u := range lists {
		if g := v.Group(u.Group); g != nil && g.Epoch == u.Epoch {
			v.upToDate[g.ID] = u.Disks
		}
	}
	return err
}

// UpToDate tells whether the replica on a disk is outside the in-sync set and has
// missed no change.
func (v *View) UpToDate(g *Group, d ashlar.DiskID) bool {
	return slices.Contains(v.upToDate[g.ID], d)
}

// UpToDateDisks returns the disks of a group's up-to-date replicas.
func UpToDateDisks(tx Tx, id ashlar.PGID) ([]ashlar.DiskID, error) {
	g, ok, err := getGroup(tx, id)
	if err != nil || !ok {
		return nil, err
	}
	var u upToDate
	if _, err := key.Load(tx, key.UpToDate(id), &u); err != nil || u.Epoch != g.Epoch {
		return nil, err
	}
	return u.Disks, nil
}

// CleanupDelay is how long deletions and merges leave a group alone after a replica has left it.
const CleanupDelay = 2 * time.Minute

// DelaysCleanup tells whether deletions and merges must wait, because they would outdate a replica
// that has just left. It may be the first node of a shutdown, and the others may never return.
func (v *View) DelaysCleanup(g *Group, now int64) bool {
	for i, m := range g.Members {
		if v.UpToDate(g, m.Disk) && time.Duration(now-g.Slots[i].Since).Abs() < CleanupDelay {
			return true
		}
	}
	return false
}

// successor returns the index of an up-to-date replica that passes a test, preferring
// a replica that serves; -1 if there is none.
func (v *View) successor(g *Group, ok func(*ashlar.Member) bool) int {
	best := -1
	for i := range g.Members {
		m := &g.Members[i]
		if v.UpToDate(g, m.Disk) && ok(m) && (best < 0 || v.Serves(m.Disk) && !v.Serves(g.Members[best].Disk)) {
			best = i
		}
	}
	return best
}

// serving is the test for a replica whose disk serves.
func (v *View) serving(m *ashlar.Member) bool { return v.Serves(m.Disk) }

// promote makes replica i the only in-sync replica.
func (c *change) promote(i int) {
	for j := range c.g.Members {
		if j != i && c.g.Members[j].State == ashlar.InSync {
			c.set(j, ashlar.Offline)
		}
	}
	c.set(i, ashlar.InSync)
	c.g.LastCopy, c.hit = true, true
}

// Candidates returns, by node, the up-to-date replicas that serve in groups where no
// in-sync replica does. The caller sends each request to its node and calls Promote if
// the node confirms.
func (v *View) Candidates() map[ashlar.NodeID][]wire.CheckReplica {
	out := map[ashlar.NodeID][]wire.CheckReplica{}
	for _, id := range slices.Sorted(maps.Keys(v.upToDate)) {
		g := v.Group(id)
		for _, m := range g.Members {
			if v.mayPromote(g, m.Disk) {
				out[m.Node] = append(out[m.Node], wire.CheckReplica{Disk: m.Disk, Group: g.ID, Epoch: g.Epoch})
			}
		}
	}
	return out
}

func (v *View) mayPromote(g *Group, d ashlar.DiskID) bool {
	return v.UpToDate(g, d) && v.Serves(d) && !otherInSync(g, -1, v.serving)
}

// Promote makes confirmed candidates the only in-sync replicas of their groups. It skips
// those whose group has changed. The replicas that they replace do not serve, so their
// leases are over (I-6).
func Promote(tx Tx, now int64, confirmed []wire.CheckReplica) error {
	for _, q := range confirmed {
		g, ok, err := getGroup(tx, q.Group)
		if err != nil {
			return err
		}
		if !ok || g.Epoch != q.Epoch {
			continue
		}
		v, err := loadAround(tx, g)
		if err != nil {
			return err
		}
		if v.mayPromote(g, q.Disk) {
			c := edit(g, now)
			c.promote(g.Index(q.Disk))
			c.save(tx)
		}
	}
	return nil
}

// AwaitsCleanReplica tells whether registering an unclean disk now could make it the
// only in-sync replica of a group that has a better one: another replica that is in-sync or
// up to date and is not known to be unclean. live tells whether a node is known to run.
func (v *View) AwaitsCleanReplica(disk wire.UUID, live func(ashlar.NodeID) bool, unclean func(wire.UUID) bool) bool {
	d := v.diskByUUID(disk)
	if d == nil {
		return false
	}
	return slices.ContainsFunc(v.Groups, func(g *Group) bool {
		i := g.Index(d.ID)
		if i < 0 || g.Members[i].State != ashlar.InSync ||
			otherInSync(g, i, func(m *ashlar.Member) bool { return v.serving(m) && live(m.Node) }) {
			return false
		}
		return slices.ContainsFunc(g.Members, func(m ashlar.Member) bool {
			o := v.Disks[m.Disk]
			return o != nil && o.Node != d.Node && (m.State == ashlar.InSync || v.UpToDate(g, m.Disk)) && !unclean(o.UUID)
		})
	})
}
