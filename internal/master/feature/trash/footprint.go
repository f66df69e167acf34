package trash

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A purge is worth its loss if it frees one part in gainShare of its data on the disks that are short, or gainEnough bytes.
const (
	gainShare  = 64
	gainEnough = 1 << 30
)

// amount is a quantity of both resources of a file system.
type amount struct{ bytes, inodes uint64 }

func (a amount) plus(b amount) amount { return amount{a.bytes + b.bytes, a.inodes + b.inodes} }

func (a amount) minus(b amount) amount {
	return amount{a.bytes - min(a.bytes, b.bytes), a.inodes - min(a.inodes, b.inodes)}
}

// needs has the space to free on each file system that is short. It has no zero amounts.
type needs map[placement.FileSystemID]amount

// gain is the effect of one purge on the file systems that are short.
type gain struct {
	freed map[placement.FileSystemID]amount
	data  uint64 // that the purge deletes in the measured groups, counted once
	slow  bool   // the space may return minutes later
}

func (g *gain) add(fs placement.FileSystemID, a amount) {
	if g.freed == nil {
		g.freed = map[placement.FileSystemID]amount{}
	}
	g.freed[fs] = g.freed[fs].plus(a)
}

// relieves reports whether a purge of some bytes of data frees enough of the space that is needed.
func (g *gain) relieves(n needs, data uint64) bool {
	var bytes uint64
	for fs, freed := range g.freed {
		if n[fs].inodes > 0 && freed.inodes > 0 {
			return true
		}
		if n[fs].bytes > 0 {
			bytes += freed.bytes
		}
	}
	return bytes > 0 && bytes >= min(data/gainShare, gainEnough)
}

// meter asks the primaries where the data of trashed files is.
type meter struct {
	l     leader.Leader
	v     *placement.View
	needs needs
	// groups has the groups with replicas or shards on the file systems in needs, and pools their pools.
	groups map[ashlar.PGID]bool
	pools  map[uint32]bool
}

func newMeter(l leader.Leader, v *placement.View, n needs) *meter {
	m := &meter{l: l, v: v, needs: n, groups: map[ashlar.PGID]bool{}, pools: map[uint32]bool{}}
	cold := map[uint32]bool{}
	for _, s := range v.Sets {
		cold[s.Pool] = cold[s.Pool] || slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return m.isShort(h.Disk) })
	}
	for _, g := range v.Groups {
		if cold[g.Pool] || slices.ContainsFunc(g.Members, func(x ashlar.Member) bool { return m.isShort(x.Disk) }) {
			m.groups[g.ID], m.pools[g.Pool] = true, true
		}
	}
	return m
}

func (m *meter) isShort(id ashlar.DiskID) bool {
	return m.v.Serves(id) && m.needs[m.v.FileSystem(id)] != amount{}
}

// entries returns the gain of each entry.
func (m *meter) entries(ctx context.Context, items []trash.Item) ([]gain, error) {
	layers, err := leader.Query(m.l, func(tx meta.Tx) ([][]trash.FreedLayer, error) { return trash.FreedByEntries(tx, items) })
	if err != nil {
		return nil, err
	}
	gains := make([]gain, len(items))
	return gains, m.measure(ctx, layers, gains)
}

// volume returns the gain of a deleted volume with some bytes of files. It stops as soon as the gain justifies the
// erasure, and then assumes that the volume has all the space that its disks need.
func (m *meter) volume(ctx context.Context, item trash.Item, bytes uint64) (gain, error) {
	sum := []gain{{slow: true}}
	for from := item.Inode; from != 0; { // its files are newer than its root
		var layers []trash.FreedLayer
		err := m.l.Read(func(tx meta.Tx) (err error) {
			layers, from, err = trash.FreedByVolume(tx, item.Volume, from)
			return err
		})
		if err == nil {
			err = m.measure(ctx, [][]trash.FreedLayer{layers}, sum)
		}
		if err != nil {
			return gain{}, err
		}
		if g := &sum[0]; from != 0 && g.relieves(m.needs, max(bytes, g.data)) {
			for fs := range g.freed {
				g.add(fs, m.needs[fs])
			}
			break
		}
	}
	return sum[0], nil
}

// measure adds the effect of each list of layers to its gain. A group that does not answer adds nothing.
func (m *meter) measure(ctx context.Context, lists [][]trash.FreedLayer, gains []gain) error {
	type query struct {
		layers []wire.DeletedLayer
		gains  []*gain
		result [][]wire.Footprint
	}
	queries := map[ashlar.PGID]*query{}
	for n, list := range lists {
		for _, l := range list {
			for _, g := range l.Groups {
				if !m.groups[g] {
					continue
				}
				if queries[g] == nil {
					queries[g] = new(query)
				}
				q := queries[g]
				q.layers, q.gains = append(q.layers, l.DeletedLayer), append(q.gains, &gains[n])
			}
		}
	}
	var calls errgroup.Group
	calls.SetLimit(leader.CallsMax)
	for _, g := range slices.Sorted(maps.Keys(queries)) {
		calls.Go(func() (err error) {
			queries[g].result, err = m.ask(ctx, m.v.Group(g), queries[g].layers)
			return leader.GroupFailure(g, err)
		})
	}
	m.l.Term().LogFailure("cannot measure the space of the files in the trash", calls.Wait())
	for g, q := range queries {
		for n, footprints := range q.result {
			for _, f := range footprints {
				m.count(q.gains[n], m.v.Group(g), f)
			}
		}
	}
	return ctx.Err()
}

// ask returns the footprints of the first layers, or of all if it succeeds.
func (m *meter) ask(ctx context.Context, g *placement.Group, layers []wire.DeletedLayer) (result [][]wire.Footprint, _ error) {
	primary, up := m.v.Primary(g)
	for up && len(result) < len(layers) {
		rest := layers[len(result):]
		request, reply := &wire.MeasureFootprints{Group: g.ID, Epoch: g.Epoch, Layers: rest[:min(len(rest), wire.FootprintsMax)]}, new(wire.Footprints)
		if err := leader.CallNode(ctx, m.l, primary.Addr, request, reply); err != nil {
			return result, err
		}
		if len(reply.Layers) == 0 || len(reply.Layers) > len(request.Layers) {
			return result, errors.New("the reply does not match the request")
		}
		result = append(result, reply.Layers...)
	}
	return result, nil
}

// count adds a footprint in a group to a gain.
func (m *meter) count(to *gain, g *placement.Group, f wire.Footprint) {
	add := func(id ashlar.DiskID) bool {
		if m.isShort(id) {
			to.add(m.v.FileSystem(id), amount{f.Bytes, f.Files})
		}
		return m.isShort(id)
	}
	if f.Set == 0 {
		to.data += f.Bytes
		for _, member := range g.Members {
			add(member.Disk)
		}
		return
	}
	s := m.v.Set(f.Set)
	if s == nil {
		return
	}
	to.data += f.Bytes * uint64(s.Code.Data)
	for _, h := range s.Holders {
		if h.Whole && g.Count(ashlar.InSync) == len(g.Members) && add(h.Disk) { // a degraded group frees no stripes
			to.slow = true
		}
	}
}
