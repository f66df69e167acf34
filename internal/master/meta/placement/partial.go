package placement

import (
	"bytes"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// This file reads parts of the state, so that the work for one group does not grow with the cluster.

// loadAround returns a view of one group, with its pool and the disks and nodes of its replicas.
func loadAround(tx Tx, g *Group) (*View, error) {
	v := newView()
	v.Groups = []*Group{g}
	if err := v.loadReplicas(tx, g.Pool, g.Members); err != nil {
		return nil, err
	}
	return v, v.loadUpToDateOf(tx, g)
}

// loadReplicas adds a pool and the disks and nodes of replicas to a partial view.
func (v *View) loadReplicas(tx Tx, pool uint32, members []ashlar.Member) error {
	if v.Pool(pool) == nil {
		p := new(Pool)
		if ok, err := key.Load(tx, key.Pool(pool), p); err != nil {
			return err
		} else if ok {
			v.Pools = append(v.Pools, p)
		}
	}
	for _, m := range members {
		if v.Disks[m.Disk] != nil {
			continue
		}
		d, ok, err := getDisk(tx, m.Disk)
		if err == nil && ok {
			v.Disks[d.ID] = d
			err = v.loadNodeOf(tx, d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadNodeOf adds the node of a disk, and the drive that the disk shares with others.
func (v *View) loadNodeOf(tx Tx, d *Disk) error {
	if v.Nodes[d.Node] == nil {
		n, ok, err := getNode(tx, d.Node)
		if err != nil || !ok {
			return err
		}
		v.Nodes[n.ID] = n
	}
	var r devices
	_, err := key.Load(tx, key.Devices(d.Node), &r)
	for _, s := range r.shared {
		if s.Disk == d.ID {
			v.shared[d.ID] = s
		}
	}
	return err
}

func (v *View) loadUpToDateOf(tx Tx, g *Group) error {
	var u upToDate
	ok, err := key.Load(tx, key.UpToDate(g.ID), &u)
	if ok && u.Epoch == g.Epoch {
		v.upToDate[g.ID] = u.Disks
	}
	return err
}

// GroupEpoch returns the epoch of a group, or 0 if there is no such group.
func GroupEpoch(tx Tx, id ashlar.PGID) (ashlar.Epoch, error) {
	g, _, err := getGroup(tx, id)
	return g.Epoch, err
}

// GroupOfKey returns the group to which a key of a view belongs. It returns false for the keys of
// pools, nodes and disks.
func GroupOfKey(k []byte) (ashlar.PGID, bool) {
	var id ashlar.PGID
	for _, b := range k[max(0, len(k)-4):] {
		id = id<<8 | ashlar.PGID(b)
	}
	return id, bytes.Equal(k, key.Group(id)) || bytes.Equal(k, key.UpToDate(id))
}

// Update returns the view of a later state. It reads only the given groups, and the pools, nodes and
// disks if hardware is set. The caller knows that nothing else has changed.
func (v *View) Update(tx Tx, groups []ashlar.PGID, hardware bool) (*View, error) {
	next := v.clone()
	if hardware {
		if err := next.loadHardware(tx); err != nil {
			return nil, err
		}
	}
	next.upToDate, next.Groups = maps.Clone(v.upToDate), make([]*Group, 0, len(v.Groups)+len(groups))
	rest := v.Groups
	for _, id := range slices.Compact(slices.Sorted(slices.Values(groups))) {
		i, found := findGroup(rest, id)
		if next.Groups, rest = append(next.Groups, rest[:i]...), rest[i:]; found {
			next.count(rest[0], -1)
			rest = rest[1:]
		}
		delete(next.upToDate, id)
		g, ok, err := getGroup(tx, id)
		if err == nil && ok {
			next.Groups = append(next.Groups, g)
			next.count(g, 1)
			err = next.loadUpToDateOf(tx, g)
		}
		if err != nil {
			return nil, err
		}
	}
	next.Groups = append(next.Groups, rest...)
	next.indexByNode()
	return next, nil
}

// clone returns a view with tallies of its own. It shares the records with v.
func (v *View) clone() *View {
	return &View{
		Pools: v.Pools, Nodes: v.Nodes, Disks: v.Disks, Groups: v.Groups, upToDate: v.upToDate, shared: v.shared,
		Tiers: v.Tiers, Sets: v.Sets, positions: v.positions,
		slots: maps.Clone(v.slots), primaries: maps.Clone(v.primaries), replicas: maps.Clone(v.replicas),
	}
}
