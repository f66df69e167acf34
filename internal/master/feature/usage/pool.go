package usage

import (
	"context"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// poolsMax is the number of pools whose own census the leader keeps.
const poolsMax = 4

// pool selects the data that a census counts. The zero value selects everything.
type pool struct {
	id   uint32
	name string
}

func (p pool) isAll() bool { return p.id == 0 }

func (p pool) hasImage(name string) bool { return p.isAll() || strings.HasPrefix(name, p.name+"/") }

// poolReporters has a reporter for each of the pools that were asked for last.
type poolReporters struct {
	l       leader.Leader
	measure measureFunc

	mu     sync.Mutex
	recent []*reporter // the newest last
}

// getPoolUsage serves wire.GetPoolUsage.
func (f *poolReporters) getPoolUsage(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.GetPoolUsage)
	selected, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (pool, error) {
		switch p, ok, err := placement.FindPool(tx, m.Pool); {
		case err != nil:
			return pool{}, err
		case !ok:
			return pool{}, ashlar.E("pool", ashlar.NotExist, m.Pool, nil)
		default:
			return pool{p.ID, p.Name}, nil
		}
	})
	if err != nil {
		return nil, err
	}
	return f.of(selected).getUsage(ctx, &rpc.Request{Peer: r.Peer, Msg: &m.GetUsage})
}

// of returns the reporter of a pool. It forgets the least recently used one if there are too many.
func (f *poolReporters) of(p pool) *reporter {
	f.mu.Lock()
	defer f.mu.Unlock()
	found := newReporter(f.l, f.measure, p)
	var others []*reporter
	for _, r := range f.recent {
		if r.pool == p {
			found = r
		} else {
			others = append(others, r)
		}
	}
	if len(others) == poolsMax {
		others[0], others = nil, others[1:]
	}
	f.recent = append(others, found)
	return found
}

// hasGroups reports whether the census counts data with these placement groups.
func (s *scan) hasGroups(groups []ashlar.PGID) (bool, error) {
	if s.c.pool.isAll() {
		return true, nil
	}
	for _, g := range groups {
		in, known := s.inPool[g]
		if !known {
			if value, exists := s.tx.Get(key.Group(g)); exists {
				id, err := key.GroupPool(key.Group(g), value)
				if err != nil {
					return false, err
				}
				in = id == s.c.pool.id
			}
			s.inPool[g] = in
		}
		if in {
			return true, nil
		}
	}
	return false, nil
}
