package placement

import (
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// ExpiredSession names a chunkserver's session that has expired.
type ExpiredSession struct {
	Node    ashlar.NodeID
	Session ashlar.SessionID
}

// NodesDown takes nodes out of service whose sessions have expired, unless they
// have registered anew. The caller is sure that the leases are over (I-6).
// Nodes lost together are passed together: a group of which all in-sync
// replicas went down keeps them in-sync, since none of them can have taken a
// write without the others.
func NodesDown(tx Tx, now int64, lost []ExpiredSession) error {
	v, err := Load(tx)
	if err != nil {
		return err
	}
	var down []ashlar.NodeID
	for _, l := range lost {
		n := v.Nodes[l.Node]
		if n == nil || !n.Up || n.Session != l.Session {
			continue
		}
		n.Up, n.Since = false, now
		putNode(tx, n)
		down = append(down, n.ID)
		for _, id := range v.DiskIDs() {
			if d := v.Disks[id]; d.Node == n.ID && d.Away == 0 {
				d.Away = now
				putDisk(tx, d)
			}
		}
	}
	changed := 0
	for _, g := range v.Groups {
		if changed == downBatch && len(v.Groups) > entryGroupsMax {
			break
		}
		if slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return slices.Contains(down, m.Node) }) {
			c := edit(g, now)
			if v.dropDead(c); c.save(tx) {
				changed++
			}
		}
	}
	return nil
}

// downBatch is how many groups NodesDown changes in a large cluster, where the groups of a whole rack
// would not fit a log entry. The next tick changes the rest. Until then they wait for their replicas, as
// they did before the nodes were marked down.
const downBatch = 2048

// dropDead takes every slot of a group offline whose disk does not serve, but
// only while an in-sync one does; otherwise the in-sync slots wait as they
// are.
func (v *View) dropDead(c *change) {
	g := c.g
	alive := otherInSync(g, -1, v.serving)
	for i := range g.Members {
		m := &g.Members[i]
		if !v.Serves(m.Disk) && (m.State == ashlar.Syncing || alive) {
			c.set(i, ashlar.Offline)
		}
	}
}

// ReplicaFailed is a primary's report against a replica of its group. It acts
// at once: the reporter is the primary and so consents. It is ignored when it
// is of another epoch or does not come from the primary's node. Against itself
// it is heard while another in-sync replica serves: that one is primary then.
func ReplicaFailed(tx Tx, now int64, reporter ashlar.NodeID, id ashlar.PGID, epoch ashlar.Epoch, disk ashlar.DiskID) (bool, error) {
	g, ok, err := getGroup(tx, id)
	if err != nil || !ok || g.Epoch != epoch {
		return false, err
	}
	p, i := g.Group.Primary(), g.Index(disk)
	if p < 0 || i < 0 || g.Members[p].Node != reporter || g.Members[i].State == ashlar.Offline {
		return false, nil
	}
	if i == p {
		v, err := loadAround(tx, g)
		if err != nil || !otherInSync(g, p, v.serving) {
			return false, err
		}
	}
	s := &g.Slots[i]
	since := now
	if g.Members[i].State == ashlar.InSync {
		since = s.Since
		if now-since > int64(CalmTime) {
			s.Failures = 0
		}
	}
	if s.Failures < 255 {
		s.Failures++
	}
	c := edit(g, now)
	c.set(i, ashlar.Offline)
	s.Since = since
	return c.save(tx), nil
}

// Synced is a primary's word that a replica has everything: it becomes
// in-sync, and slots that were only kept until then are dropped.
func Synced(tx Tx, now int64, reporter ashlar.NodeID, id ashlar.PGID, epoch ashlar.Epoch, disk ashlar.DiskID) (bool, error) {
	g, ok, err := getGroup(tx, id)
	if err != nil || !ok {
		return false, err
	}
	i := g.Index(disk)
	if i >= 0 && g.Members[i].State == ashlar.InSync {
		return false, nil // a repetition
	}
	p := g.Group.Primary()
	if g.Epoch != epoch || p < 0 || i < 0 || g.Members[p].Node != reporter || g.Members[i].State != ashlar.Syncing {
		return false, fail("report synced", ashlar.WrongEpoch, fmt.Sprintf("pg %d", id), "")
	}
	c := edit(g, now)
	c.set(i, ashlar.InSync)
	if i < p {
		c.toEnd(i) // the primary stays: its slot is not taken without consent (I-6)
	}
	v, err := loadAround(tx, g)
	if err != nil {
		return false, err
	}
	if pool := v.Pool(g.Pool); pool != nil {
		v.trim(c, pool)
	}
	return c.save(tx), nil
}

// DiskFailed marks a disk of a node as lost, or as stalled: that may turn into the
// other. Its slots go offline: where it was primary the node itself says so, which is
// its consent. The last in-sync slot of a group stays.
func DiskFailed(tx Tx, now int64, reporter ashlar.NodeID, disk ashlar.DiskID, reason string) (bool, error) {
	v, err := Load(tx)
	if err != nil {
		return false, err
	}
	d := v.Disks[disk]
	if d == nil || d.Node != reporter || d.Failed != "" && (!d.Stalled() || reason == d.Failed) {
		return false, nil
	}
	if reason == "" {
		reason = "failed"
	}
	d.Failed = reason[:min(len(reason), textMax)]
	if d.Away == 0 {
		d.Away = now
	}
	putDisk(tx, d)
	for _, g := range v.Groups {
		if g.Index(disk) >= 0 {
			c := edit(g, now)
			v.dropDead(c)
			c.save(tx)
		}
	}
	return true, nil
}

// Rotate takes the primary's role from a group's primary, which has consented
// or whose lease is over, for the replica on disk to; 0 is for whoever is next,
// and drops the slot if it is to be left. It tells whether it changed
// anything; it does not if the epoch has moved on or the other is not in-sync.
func Rotate(tx Tx, now int64, id ashlar.PGID, epoch ashlar.Epoch, to ashlar.DiskID) (bool, error) {
	g, ok, err := getGroup(tx, id)
	if err != nil || !ok || g.Epoch != epoch {
		return false, err
	}
	v, err := loadAround(tx, g)
	if err != nil {
		return false, err
	}
	p := g.Group.Primary()
	next := func(m *ashlar.Member) bool { return v.Serves(m.Disk) && (to == 0 || m.Disk == to) }
	if p < 0 || !otherInSync(g, p, next) {
		return false, nil
	}
	c := edit(g, now)
	for range g.Members {
		c.toEnd(g.Group.Primary())
		if m := &g.Members[g.Group.Primary()]; next(m) {
			break
		}
	}
	if pool := v.Pool(g.Pool); pool != nil {
		v.trim(c, pool)
	}
	return c.save(tx), nil
}
