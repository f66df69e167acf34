package tiering

import (
	"cmp"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// balanceEvery is how often the planner looks for moves. A pool's sets must also have been unchanged for
	// so long, so that the usage of the disks includes the last moves.
	balanceEvery = 5 * time.Second
	// unevenUse is by how much of their size two disks may differ in use.
	unevenUse = 0.05
	// spreadUseMax is how full a move to another failure domain may make a disk.
	spreadUseMax = 0.85
	// A pool has movesMin moves at a time, or one for every disksPerMove disks.
	movesMin     = 2
	disksPerMove = 8
	// giversMax is how many of the fullest disks one round tries to relieve.
	giversMax = 64
)

// balancer is the working state for the moves of one pool.
type balancer struct {
	*round
	pool  *pool
	disks []ashlar.DiskID // the emptiest first
	busy  map[ashlar.DiskID]bool
	moved map[wire.ShardSetID]bool
	left  int // moves that may still begin
}

// balance moves a few positions. A move either spreads a set over more failure domains, or evens out the use of
// two disks without narrowing the set's spread. Neither kind undoes a move, so rebalancing ends.
func (r *round) balance(p *pool) {
	if p.Paused || !p.tier.Encodes() {
		return
	}
	b := &balancer{round: r, pool: p, busy: map[ashlar.DiskID]bool{}, moved: map[wire.ShardSetID]bool{}}
	for _, id := range r.disks() {
		if _, _, ok := r.space(id); ok && r.v.Stores(p.Pool, id) {
			b.disks = append(b.disks, id)
		}
	}
	slices.SortStableFunc(b.disks, func(x, y ashlar.DiskID) int { return cmp.Compare(r.use(x), r.use(y)) })
	b.left = max(movesMin, len(b.disks)/disksPerMove)
	for _, s := range p.sets {
		if !r.since(s.Changed, balanceEvery) {
			return
		}
		moving := false
		for _, h := range s.Holders {
			if h.Role != wire.HolderComplete {
				b.busy[h.Disk], moving = true, true
			}
		}
		if moving && r.available(s) >= int(s.Code.Data) {
			b.left--
		}
	}
	for _, s := range p.sets {
		if b.left > 0 && b.isMovable(s) {
			b.spread(s)
		}
	}
	for i := len(b.disks) - 1; i >= max(0, len(b.disks)-giversMax) && b.left > 0; i-- {
		if !b.busy[b.disks[i]] {
			b.relieve(b.disks[i])
		}
	}
}

// isMovable reports whether a set has only its members, and all of them have counted their shards.
func (b *balancer) isMovable(s *placement.ShardSet) bool {
	unready := func(h placement.Holder) bool {
		held, _ := b.holding(s, h)
		return h.Role != wire.HolderComplete || !held.Counted || held.MissingBytes > 0
	}
	return s.Pool == b.pool.ID && b.pool.isCurrent(s) && !b.moved[s.ID] && len(s.Holders) == s.Code.Shards() && !slices.ContainsFunc(s.Holders, unready)
}

// spread moves a position of a set to a failure domain with fewer of its shards.
func (b *balancer) spread(s *placement.ShardSet) {
	bytes := b.positionBytes(s)
	for _, h := range s.Holders {
		others := b.others(b.pool, s, h.Position)
		crowd := others.inDomain(h.Disk)
		if crowd == 0 || b.busy[h.Disk] {
			continue
		}
		for _, to := range b.disks {
			if others.inDomain(to) < crowd && !b.busy[to] && b.use(to)+b.part(to, bytes) < spreadUseMax && b.accepts(b.pool, s, others, to, bytes) {
				b.move(s, h, to)
				return
			}
		}
	}
}

// relieve moves the position of a disk that evens out the most.
func (b *balancer) relieve(from ashlar.DiskID) {
	var chosen *placement.ShardSet
	var holder placement.Holder
	var target ashlar.DiskID
	most := 0.0
	for _, s := range b.load(from).sets {
		if !b.isMovable(s) {
			continue
		}
		h := s.Holders[slices.IndexFunc(s.Holders, func(h placement.Holder) bool { return h.Disk == from })]
		others, bytes := b.others(b.pool, s, h.Position), b.positionBytes(s)
		for _, to := range b.disks {
			gap, shift := b.use(from)-b.use(to), b.part(from, bytes)+b.part(to, bytes)
			if gap <= unevenUse {
				break
			}
			// The move may reverse the difference, but must at least halve it then.
			gain := float64(bytes) * (2*gap - shift)
			if gain > most && shift < 1.5*gap && !b.busy[to] && others.inDomain(to) <= others.inDomain(from) && b.accepts(b.pool, s, others, to, bytes) {
				chosen, holder, target, most = s, h, to, gain
			}
		}
	}
	if chosen != nil {
		b.move(chosen, holder, target)
	}
}

// part returns which part of a disk some bytes are.
func (c *Cluster) part(id ashlar.DiskID, bytes uint64) float64 {
	size, _, _ := c.space(id)
	return float64(bytes) / float64(max(1, size))
}

func (b *balancer) move(old *placement.ShardSet, from placement.Holder, to ashlar.DiskID) {
	s := clone(old)
	s.Holders[s.Member(from.Position)].Leaving = true
	b.assign(s, from.Position, to)
	b.save(old, s)
	b.busy[from.Disk], b.busy[to], b.moved[s.ID] = true, true, true
	b.left--
}
