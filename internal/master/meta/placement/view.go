package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// View is all of the placement state, decoded; a copy that later changes do
// not touch.
type View struct {
	Pools  []*Pool
	Nodes  map[ashlar.NodeID]*Node
	Disks  map[ashlar.DiskID]*Disk
	Groups []*Group // by id

	Tiers     map[uint32]*Tier      // by pool
	Sets      []*ShardSet           // in the order of their IDs
	positions map[ashlar.DiskID]int // see Positions

	slots     map[ashlar.DiskID]int // slots not about to be left
	primaries map[ashlar.DiskID]int // slots that are primary

	replicas map[ashlar.NodeID]int // all slots

	upToDate map[ashlar.PGID][]ashlar.DiskID   // as of Load
	shared   map[ashlar.DiskID]wire.SharedDisk // disks that share a file system or a drive

	byNode map[ashlar.NodeID][]*Group // see GroupsOn
}

func newView() *View {
	return &View{
		Nodes: map[ashlar.NodeID]*Node{}, Disks: map[ashlar.DiskID]*Disk{},
		slots: map[ashlar.DiskID]int{}, primaries: map[ashlar.DiskID]int{}, replicas: map[ashlar.NodeID]int{},
		upToDate: map[ashlar.PGID][]ashlar.DiskID{}, shared: map[ashlar.DiskID]wire.SharedDisk{},
	}
}

// Load reads the state. Damage of it is an error of kind Corrupt.
func Load(tx Tx) (*View, error) {
	v := newView()
	err := v.loadHardware(tx)
	if err != nil {
		return nil, err
	}
	if v.Groups, err = loadAll[Group](tx, key.KindGroup); err != nil {
		return nil, err
	}
	for _, g := range v.Groups {
		v.count(g, 1)
	}
	v.indexByNode()
	if err := v.loadUpToDate(tx); err != nil {
		return nil, err
	}
	return v, v.loadTiers(tx)
}

// loadHardware replaces the pools, nodes and disks of the view by the stored ones.
func (v *View) loadHardware(tx Tx) (err error) {
	if v.Pools, err = loadAll[Pool](tx, key.KindPool); err != nil {
		return err
	}
	for _, p := range v.Pools {
		if err := loadChoice(tx, p); err != nil {
			return err
		}
	}
	nodes, err := loadAll[Node](tx, key.KindNode)
	if err != nil {
		return err
	}
	disks, err := loadAll[Disk](tx, key.KindDisk)
	if err != nil {
		return err
	}
	v.Nodes, v.Disks = make(map[ashlar.NodeID]*Node, len(nodes)), make(map[ashlar.DiskID]*Disk, len(disks))
	for _, n := range nodes {
		v.Nodes[n.ID] = n
	}
	for _, d := range disks {
		v.Disks[d.ID] = d
	}
	return v.loadDevices(tx)
}

// count adds a group to the tallies, or takes it off with by -1.
func (v *View) count(g *Group, by int) {
	for i := range g.Members {
		v.replicas[g.Members[i].Node] += by
		if !g.Slots[i].Leave {
			v.slots[g.Members[i].Disk] += by
		}
	}
	if p := g.Primary(); p >= 0 {
		v.primaries[g.Members[p].Disk] += by
	}
}

// Group returns a group, nil if there is none.
func (v *View) Group(id ashlar.PGID) *Group {
	i, ok := findGroup(v.Groups, id)
	if !ok {
		return nil
	}
	return v.Groups[i]
}

// GroupsAfter returns the groups whose numbers are above id.
func (v *View) GroupsAfter(id ashlar.PGID) []*Group {
	i, found := findGroup(v.Groups, id)
	if found {
		i++
	}
	return v.Groups[i:]
}

func findGroup(groups []*Group, id ashlar.PGID) (int, bool) {
	return slices.BinarySearchFunc(groups, id, func(g *Group, id ashlar.PGID) int { return int(g.ID) - int(id) })
}

// GroupsOn returns the groups that have a slot on a node, by id. The view must come from Load or Update.
func (v *View) GroupsOn(id ashlar.NodeID) []*Group { return v.byNode[id] }

// indexByNode builds the index of GroupsOn.
func (v *View) indexByNode() {
	v.byNode = make(map[ashlar.NodeID][]*Group, len(v.replicas))
	for id, slots := range v.replicas {
		v.byNode[id] = make([]*Group, 0, slots)
	}
	for _, g := range v.Groups {
		for _, m := range g.Members {
			if list := v.byNode[m.Node]; len(list) == 0 || list[len(list)-1] != g {
				v.byNode[m.Node] = append(list, g)
			}
		}
	}
}

// Pool returns a pool by id, nil if there is none.
func (v *View) Pool(id uint32) *Pool {
	for _, p := range v.Pools {
		if p.ID == id {
			return p
		}
	}
	return nil
}

// DiskIDs returns the ids of all disks in order.
func (v *View) DiskIDs() []ashlar.DiskID {
	out := make([]ashlar.DiskID, 0, len(v.Disks))
	for id := range v.Disks {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}

// NodeIDs returns the ids of all nodes in order.
func (v *View) NodeIDs() []ashlar.NodeID {
	out := make([]ashlar.NodeID, 0, len(v.Nodes))
	for id := range v.Nodes {
		out = append(out, id)
	}
	slices.Sort(out)
	return out
}

// Serves tells whether a disk can be reached now.
func (v *View) Serves(id ashlar.DiskID) bool {
	d := v.Disks[id]
	if d == nil || !d.Attached || d.Failed != "" {
		return false
	}
	n := v.Nodes[d.Node]
	return n != nil && n.Up
}

// nodeDown reports whether the node of a replica is marked down.
func (v *View) nodeDown(m ashlar.Member) bool { return v.Nodes[m.Node] != nil && !v.Nodes[m.Node].Up }

// Slots returns how many groups have a slot on a disk.
func (v *View) Slots(id ashlar.DiskID) int { return v.slots[id] }

// Draining tells whether a disk is to be emptied.
func (v *View) Draining(id ashlar.DiskID) bool {
	d := v.Disks[id]
	if d == nil {
		return true
	}
	n := v.Nodes[d.Node]
	return d.Drain || n == nil || n.Drain
}

// Resolved returns a group as it is handed out: with the address and
// incarnation of every replica's node.
func (v *View) Resolved(g *Group) ashlar.Group {
	out := g.Group
	out.Members = slices.Clone(g.Members)
	for i := range out.Members {
		m := &out.Members[i]
		if n := v.Nodes[m.Node]; n != nil {
			m.Addr = n.Addr
			if n.Up {
				m.Incarnation = n.Incarnation
			}
		}
	}
	return out
}

// OnNode returns the groups that have a slot on a node, resolved, by id.
func (v *View) OnNode(id ashlar.NodeID) []ashlar.Group {
	var out []ashlar.Group
	for _, g := range v.GroupsOn(id) {
		out = append(out, v.Resolved(g))
	}
	return out
}

// Rules returns the rules of the pools that do not have the defaults.
func (v *View) Rules() (out []wire.PoolRule) {
	for _, p := range v.Pools {
		if p.WriteMin > 1 || p.RepairBytes > 0 || p.Paused {
			out = append(out, wire.PoolRule{Pool: p.ID, Copies: p.WriteMin, RepairBytes: p.RepairBytes, Paused: p.Paused})
		}
	}
	return out
}

// Primary returns the node of a group's primary if it serves, false if the
// group has none.
func (v *View) Primary(g *Group) (*Node, bool) {
	p := g.Group.Primary()
	if p < 0 || !v.Serves(g.Members[p].Disk) {
		return nil, false
	}
	return v.Nodes[g.Members[p].Node], true
}

// fits tells whether a disk has every label that a pool asks for.
func (v *View) fits(p *Pool, d *Disk) bool {
	for _, l := range p.Labels {
		if !slices.Contains(d.Labels, l) {
			return false
		}
	}
	return true
}

// usable reports whether new data of a pool may be put on a disk. The disk may have been removed.
func (v *View) usable(p *Pool, id ashlar.DiskID) bool {
	return v.Serves(id) && v.fits(p, v.Disks[id]) && !v.Draining(id)
}

// domain names the failure domain that a disk is in.
func (v *View) domain(p *Pool, id ashlar.DiskID) domainKey {
	d := v.Disks[id]
	if d == nil {
		return domainKey{disk: id}
	}
	n := v.Nodes[d.Node]
	switch {
	case p.Domain == ashlar.DomainRack && n != nil && n.Rack != "":
		return domainKey{rack: n.Rack}
	case p.Domain == ashlar.DomainDisk:
		return v.driveDomain(d)
	}
	return domainKey{node: d.Node}
}

// domainKey is a rack, a node or a disk. With both a node and a disk, it is a drive with several disks.
type domainKey struct {
	rack string
	node ashlar.NodeID
	disk ashlar.DiskID
}

// domains counts the failure domains that a pool can use now, without the disks
// that except names.
func (v *View) domains(p *Pool, except func(*Disk) bool) int {
	seen := map[domainKey]bool{}
	for id, d := range v.Disks {
		if v.usable(p, id) && (except == nil || !except(d)) {
			seen[v.domain(p, id)] = true
		}
	}
	return len(seen)
}
