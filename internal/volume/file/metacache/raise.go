package metacache

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// raiseMax is how many leases are made exclusive together.
const raiseMax = 1024

// raise returns what makes the leases exclusive that a change needs, and others that may be
// next; nil if they are. may is false if somebody else has one. leases.mu must be held.
func (t *Tree) raise(r *records) (missing func(), may bool) {
	l := &t.leases
	var want []ashlar.Inode
	for k := range r.inodes {
		x := r.inodes[k].x
		if x == nil || x.mode == wire.LeaseExclusive {
			continue
		}
		if !l.raisable(x, t.o.Clock) {
			return nil, false
		}
		want = append(want, x.ino)
		d, n := l.m[x.home], raiseMax
		if d == nil {
			continue
		}
		if !slices.ContainsFunc(r.looked, func(p place) bool { return p.dir == x.home && d.names[p.name].ino == x.ino }) {
			n = d.raised // it was not found by its name: perhaps it is the only one
			d.raised = min(max(1, 8*n), raiseMax)
		}
		for _, other := range d.names {
			if len(want) > n {
				break
			}
			if y := l.m[other.ino]; y != nil && y != x && l.raisable(y, t.o.Clock) {
				want = append(want, y.ino)
			}
		}
	}
	if want == nil {
		return nil, true
	}
	return t.raising(want), true
}

// raisable tells whether a lease can perhaps be made exclusive. mu must be held.
func (l *leases) raisable(x *Lease, c clock.Clock) bool {
	return x.mode == wire.LeaseShared && x.giving == nil && x.known && (x.contended == 0 || c.Now().Sub(x.contended) > ContendedFor)
}

// raising returns what has leases made exclusive if nobody else has any. leases.mu must be
// held.
func (t *Tree) raising(want []ashlar.Inode) func() {
	t.leases.asks++
	asked := t.leases.asks
	return func() {
		ctx, cancel := t.work.Context()
		defer cancel()
		t.askRaise(ctx, asked, want)
	}
}

// askRaise asks for that. Answers under way give no lease that was given back
// meanwhile.
func (t *Tree) askRaise(ctx context.Context, asked uint64, want []ashlar.Inode) {
	var r wire.RaiseLeasesReply
	in := t.o.Meta.Session()
	if err := t.leader.DoIn(ctx, in, ashlar.Cred{Checked: true}, &wire.RaiseLeases{Inodes: want}, &r); err != nil {
		return
	}
	l := &t.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	now := t.o.Clock.Now()
	for _, ino := range want {
		if x := l.m[ino]; x != nil {
			x.contended = now
		}
	}
	for _, ino := range r.Inodes {
		x := l.m[ino]
		if x == nil || x.giving != nil || x.mode != wire.LeaseShared || l.outdatedGrants.outdated(ino, asked) {
			continue
		}
		x.mode, x.contended = wire.LeaseExclusive, 0
		t.scheduleDowngrade()
	}
}
