package master

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The leader observes the free space of the pools every growthEvery. It stores their history every
// growthStored, so that the next leader can continue it.
const (
	growthEvery  = 5 * time.Second
	growthStored = 10 * time.Minute
)

// growth is the history of each pool. A map is not changed after it was published.
type growth struct {
	atomic.Pointer[map[uint32]placement.Growth]
}

// of returns the history of a pool, which may be empty.
func (g *growth) of(pool uint32) placement.Growth {
	var h placement.Growth
	if all := g.Load(); all != nil {
		h = (*all)[pool]
	}
	h.Pool = pool
	return h
}

// trackGrowth is the goroutine that records the growth of the pools.
func (l *lead) trackGrowth() {
	history, err := query(l.m, placement.LoadGrowth)
	for errors.As(err, new(readError)) { // a new history must not replace an intact record
		if l.logged("cannot read the growth history of the pools", l.checkRead(err)); l.await(l.ctx, nil, growthEvery) != nil {
			return
		}
		history, err = query(l.m, placement.LoadGrowth)
	}
	l.logged("cannot read the growth history of the pools; the forecast starts again", err)
	l.growth.Store(&history)
	for stored := l.m.clk.Now(); l.await(l.ctx, nil, growthEvery) == nil; {
		list := l.observeGrowth()
		if now := l.m.clk.Now(); len(list) > 0 && now.Sub(stored) >= growthStored {
			stored = now
			l.storeGrowth(list)
		}
	}
}

// observeGrowth adds the current free space to the history of each pool, and returns the histories.
func (l *lead) observeGrowth() (list []placement.Growth) {
	v, err := l.current()
	if err != nil {
		return nil
	}
	f := l.factsOf(v)
	capacities, next := v.Capacities(f), map[uint32]placement.Growth{}
	for _, p := range v.Pools {
		next[p.ID] = l.growth.of(p.ID).Observe(f.Now, capacities[p.ID])
		list = append(list, next[p.ID])
	}
	l.growth.Store(&next)
	return list
}

func (l *lead) storeGrowth(list []placement.Growth) {
	l.logged("cannot store the growth history of the pools", l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		placement.StoreGrowth(tx, list)
		return "", nil
	}))
}

// spaceOf tells evaluations the capacity of pools.
type spaceOf struct{ l *lead }

// capacityExact is up to how many groups the capacity is computed for each request.
const capacityExact = 512

// cacheCapacities computes the capacities of a large cluster ahead of the requests.
func (l *lead) cacheCapacities(v *placement.View, f *placement.Facts) {
	var all map[uint32]placement.Capacity
	if len(v.Groups) > capacityExact {
		all = v.Capacities(f)
	}
	l.capacities.Store(&all)
}

func (s spaceOf) capacity(pool uint32) placement.Capacity {
	if all := s.l.capacities.Load(); all != nil && *all != nil {
		return (*all)[pool]
	}
	v, err := s.l.current()
	if err != nil {
		return placement.Capacity{}
	}
	return v.Capacities(s.l.factsOf(v))[pool]
}

// Space implements meta.Space. The files in the trash count as free space, because they give way.
func (s spaceOf) Space(pool uint32) (total, free uint64) {
	c := s.capacity(pool)
	return c.Total, max(c.Free, min(c.Total, c.Free+s.l.trashBytes.in(pool)))
}

// FreeInodes implements meta.Space.
func (s spaceOf) FreeInodes(pool uint32) uint64 { return s.capacity(pool).FreeInodes }

// reportSpace serves wire.ReportSpace.
func (l *lead) reportSpace(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportSpace)
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	s, err := l.bySession(q.Session)
	if err != nil {
		return nil, err
	}
	s.space = make(map[wire.UUID]wire.DiskSpace, len(q.Disks))
	for _, d := range q.Disks {
		s.space[d.UUID] = d
	}
	return &wire.Empty{}, nil
}

// reportDevices serves wire.ReportDevices.
func (l *lead) reportDevices(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportDevices)
	node, err := l.reporter(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.change(ctx, func(tx meta.Tx, _ int64) (string, error) {
		return fmt.Sprintf("node %d: %d disks share a drive", node, len(q.Shared)), placement.SetDevices(tx, node, q)
	})
}

// usage returns the last figures of one of a chunkserver's disks, which are of the operation time at.
func (s *server) usage(in *wire.DiskInfo, at int64) placement.Usage {
	x := s.space[in.UUID]
	return placement.Usage{Total: in.Total, Free: in.Free, Kept: s.kept, Reserve: x.Reserve, Inodes: x.Inodes, FreeInodes: x.FreeInodes, At: at}
}
