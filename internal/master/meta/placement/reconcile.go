package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Reconciled is the result of Reconcile.
type Reconciled struct {
	Groups  []GroupSource // in the order of their IDs
	Missing []string      // disks that hold a replica and did not respond
	Pools   []string      // pools that the metadata did not have
	Raised  []RaisedPool
}

// RaisedPool is a pool that has more replicas on the disks than the metadata said.
type RaisedPool struct {
	Name     string
	From, To uint8
}

// GroupSource says where the data of a placement group can be read.
type GroupSource struct {
	ID   ashlar.PGID
	Pool *Pool
	// Node and Disk hold an in-sync replica. Node is nil if no disk that responded has one.
	Node *wire.NodeContents
	Disk wire.UUID
	// Peers hold the other in-sync replicas.
	Peers []wire.UUID
	// Unavailable says that the in-sync replicas are on missing disks.
	Unavailable bool
	// Outdated says that the group continues without the replicas that were in sync last.
	Outdated bool
}

// foundReplica is a replica on a disk that responded.
type foundReplica struct {
	*wire.Replica
	disk *Disk
	node *wire.NodeContents
}

type reconciler struct {
	tx       Tx
	now      int64
	v        *View
	present  map[ashlar.DiskID]bool
	replicas map[ashlar.PGID][]foundReplica // the best first
	missing  map[ashlar.DiskID]bool
	out      Reconciled
}

// Reconcile makes older placement records match the disks that responded. It takes every node out of
// service, adds the nodes, disks, pools and groups that the records lack, and chooses the in-sync
// replicas. Every epoch rises by epochSkip beyond the highest one found (I-4). The caller is sure that
// no chunkserver holds a lease (I-6). Groups below firstNew that have no record were deleted.
func Reconcile(tx Tx, now int64, nodes []*wire.NodeContents, firstNew ashlar.PGID, epochSkip ashlar.Epoch) (*Reconciled, error) {
	v, err := Load(tx)
	if err != nil {
		return nil, err
	}
	r := &reconciler{
		tx: tx, now: now, v: v, present: map[ashlar.DiskID]bool{}, replicas: map[ashlar.PGID][]foundReplica{}, missing: map[ashlar.DiskID]bool{},
	}
	type foundDisk struct {
		*wire.DiskContents
		node *wire.NodeContents
	}
	var disks []foundDisk
	for _, n := range nodes {
		for i := range n.Disks {
			disks = append(disks, foundDisk{&n.Disks[i], n})
		}
	}
	// Otherwise numberOf could give a disk the number of a larger disk that shares all its groups.
	slices.SortStableFunc(disks, func(a, b foundDisk) int { return cmp.Compare(len(b.Replicas), len(a.Replicas)) })
	for _, d := range disks {
		if err := r.addDisk(d.node, d.DiskContents, firstNew); err != nil {
			return nil, err
		}
	}
	for _, id := range v.NodeIDs() {
		v.Nodes[id].Up, v.Nodes[id].Since = false, now
		putNode(tx, v.Nodes[id])
	}
	for _, id := range v.DiskIDs() {
		v.Disks[id].Away, v.Disks[id].Accepted = now, false
		putDisk(tx, v.Disks[id])
	}
	ids := slices.Collect(maps.Keys(r.replicas))
	for _, g := range v.Groups {
		ids = append(ids, g.ID)
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	r.keepRedundancy(ids)
	for _, id := range ids {
		r.group(id, epochSkip)
	}
	for _, id := range slices.Sorted(maps.Keys(r.missing)) {
		name := fmt.Sprintf("disk %d", id)
		if d := v.Disks[id]; d != nil && v.Nodes[d.Node] != nil {
			name += fmt.Sprintf(" (%s:%s)", v.Nodes[d.Node].Name, d.Path)
		}
		r.out.Missing = append(r.out.Missing, name)
	}
	return &r.out, nil
}

func (r *reconciler) addDisk(n *wire.NodeContents, in *wire.DiskContents, firstNew ashlar.PGID) (err error) {
	d := r.v.diskByUUID(in.UUID)
	if d == nil {
		if len(in.Replicas) == 0 && in.Position.Term == 0 {
			return nil // a new disk, which registers as usual
		}
		d = &Disk{UUID: in.UUID, Path: in.Path, Owner: in.Owner, Labels: in.Labels, Attached: true, Added: r.now}
		if d.ID, err = r.numberOf(in); err != nil {
			return err
		}
		if d.Node, err = r.nodeOf(n); err != nil {
			return err
		}
		r.v.Disks[d.ID] = d
		key.StoreNumber(r.tx, key.DiskUUID(d.UUID), uint64(d.ID))
	}
	if r.present[d.ID] {
		return fail("reconcile metadata", ashlar.Busy, n.Name+":"+in.Path, fmt.Sprintf("this is a second copy of disk %d; detach the older copy", d.ID))
	}
	r.present[d.ID] = true
	for _, replica := range in.Replicas {
		// A recovering primary still records the epoch of its power loss, but may already differ from the others.
		if p := replica.Config.Primary(); replica.LastInSync > 0 && p >= 0 && replica.Config.Members[p].Disk == d.ID {
			replica.LastInSync = replica.Config.Epoch
		}
		if id := replica.Config.ID; id >= firstNew || r.v.Group(id) != nil {
			r.replicas[id] = append(r.replicas[id], foundReplica{&replica, d, n})
		}
	}
	return nil
}

// numberOf returns the number of a disk that the records lack. A disk does not store its number, but
// it is a replica of each of its groups.
func (r *reconciler) numberOf(in *wire.DiskContents) (ashlar.DiskID, error) {
	count := map[ashlar.DiskID]int{}
	for _, replica := range in.Replicas {
		for _, m := range replica.Config.Members {
			count[m.Disk]++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(count)) {
		if count[id] == len(in.Replicas) && r.v.Disks[id] == nil {
			return id, nil
		}
	}
	id, err := issue(r.tx, key.CounterDisk)
	return ashlar.DiskID(id), err
}

func (r *reconciler) nodeOf(in *wire.NodeContents) (ashlar.NodeID, error) {
	for _, id := range r.v.NodeIDs() {
		if r.v.Nodes[id].Name == in.Name {
			return id, nil
		}
	}
	id, err := issue(r.tx, key.CounterNode)
	n := &Node{ID: ashlar.NodeID(id), Name: in.Name, UUID: in.UUID, Addr: in.Addr, Rack: in.Rack}
	r.v.Nodes[n.ID] = n
	key.StoreNumber(r.tx, key.NodeName(n.Name), uint64(n.ID))
	return n.ID, err
}

// newest returns the last configuration of a group that is known anywhere.
func (r *reconciler) newest(id ashlar.PGID) (newest ashlar.Group) {
	if known := r.v.Group(id); known != nil {
		newest = known.Group
	}
	for _, f := range r.replicas[id] {
		if f.Config.Epoch > newest.Epoch {
			newest = f.Config
		}
	}
	return newest
}

// group rewrites the record of one group.
func (r *reconciler) group(id ashlar.PGID, epochSkip ashlar.Epoch) {
	found := r.replicas[id]
	slices.SortStableFunc(found, func(a, b foundReplica) int {
		return cmp.Or(cmp.Compare(b.LastInSync, a.LastInSync), cmp.Compare(rank(a.Unverified), rank(b.Unverified)))
	})
	newest, known := r.newest(id), r.v.Group(id)
	src := GroupSource{ID: id, Pool: r.pool(&newest)}
	inSync := r.inSync(known, found, &src)
	g := &Group{Group: ashlar.Group{ID: id, Pool: newest.Pool, Epoch: newest.Epoch + epochSkip}}
	add := func(d ashlar.DiskID, state ashlar.MemberState) {
		room := state == ashlar.InSync || len(g.Members) < int(src.Pool.Replicas)
		if g.Index(d) < 0 && r.v.Disks[d] != nil && room && len(g.Members) < slotsMax {
			edit(g, r.now).add(r.v.Disks[d], state)
		}
	}
	for _, d := range inSync {
		add(d, ashlar.InSync)
	}
	// A replica on a missing disk is not kept beside these. It may have changed on its own, and a
	// resynchronization would not undo that.
	for _, f := range found {
		add(f.disk.ID, ashlar.Offline)
	}
	lastMissing := false
	for _, m := range newest.Members {
		if !r.present[m.Disk] {
			r.missing[m.Disk], lastMissing = true, lastMissing || m.State == ashlar.InSync
		}
	}
	continues := slices.ContainsFunc(newest.Members, func(m ashlar.Member) bool {
		return m.State == ashlar.InSync && slices.Contains(inSync, m.Disk)
	})
	src.Outdated = lastMissing && !continues && !src.Unavailable
	putGroup(r.tx, g)
	dropUpToDate(r.tx, id)
	r.out.Groups = append(r.out.Groups, src)
}

// KeepInSync takes the replicas on all but some disks out of the in-sync set that Reconcile has chosen.
func KeepInSync(tx Tx, v *View, now int64, id ashlar.PGID, disks []wire.UUID) {
	c := edit(v.Group(id), now)
	for i, m := range c.g.Members {
		if m.State == ashlar.InSync && !slices.Contains(disks, v.Disks[m.Disk].UUID) {
			c.set(i, ashlar.Offline)
		}
	}
	if c.hit { // not save, which would record these replicas as up to date
		putGroup(tx, c.g)
	}
}

func rank(worse bool) int {
	if worse {
		return 1
	}
	return 0
}

// inSync returns the disks that have every acknowledged write of a group (I-5), and sets its source.
func (r *reconciler) inSync(known *Group, found []foundReplica, src *GroupSource) (disks []ashlar.DiskID) {
	fromDisks := known == nil || len(found) > 0 && found[0].LastInSync > known.Epoch
	for _, f := range found {
		ok := f.LastInSync == found[0].LastInSync && (f.LastInSync > 0 || len(disks) == 0)
		if !fromDisks {
			i := known.Index(f.disk.ID)
			ok = i >= 0 && known.Members[i].State == ashlar.InSync && f.LastInSync > 0
		}
		if ok {
			if disks = append(disks, f.disk.ID); src.Node == nil {
				src.Node, src.Disk = f.node, f.disk.UUID
			} else {
				src.Peers = append(src.Peers, f.disk.UUID)
			}
		}
	}
	if len(disks) > 0 {
		return disks
	}
	var empty []ashlar.DiskID // the group was deleted, or has left these disks
	for _, m := range known.Members {
		switch {
		case m.State != ashlar.InSync:
		case r.present[m.Disk]:
			empty = append(empty, m.Disk)
		default:
			disks = append(disks, m.Disk)
		}
	}
	if src.Unavailable = len(disks) > 0; src.Unavailable {
		return disks
	}
	if len(found) > 0 { // an outdated replica is better than none
		src.Node, src.Disk = found[0].node, found[0].disk.UUID
		return []ashlar.DiskID{found[0].disk.ID}
	}
	return empty
}

// pool returns the pool of a group. It creates a pool that the records lack.
func (r *reconciler) pool(g *ashlar.Group) *Pool {
	if p := r.v.Pool(g.Pool); p != nil {
		return p
	}
	settings := wire.Redundancy{}.WithReplicas(uint8(min(max(len(g.Members), 1), ashlar.ReplicasMax)))
	p := &Pool{ID: g.Pool, Name: fmt.Sprint("recovered-", g.Pool), Replicas: settings.Replicas, WriteMin: settings.WriteMin, Domain: ashlar.DomainNode}
	for slices.ContainsFunc(r.v.Pools, func(o *Pool) bool { return o.Name == p.Name }) {
		p.Name += "-new"
	}
	r.v.Pools, r.out.Pools = append(r.v.Pools, p), append(r.out.Pools, p.Name)
	putPool(r.tx, p)
	key.StoreNumber(r.tx, key.PoolName(p.Name), uint64(p.ID))
	return p
}

// AcceptedDisk returns the number of a registered disk, and whether an administrator has accepted it
// although it does not match the metadata.
func AcceptedDisk(tx Tx, uuid wire.UUID) (id ashlar.DiskID, accepted bool, err error) {
	n, ok, err := key.LoadNumber(tx, key.DiskUUID(uuid))
	if err != nil || !ok {
		return 0, false, err
	}
	d, _, err := getDisk(tx, ashlar.DiskID(n))
	return d.ID, d.Accepted, err
}
