// Package fair divides the bounded resources of a server among its clients, so that one client
// cannot exhaust them for the others.
package fair

import (
	"context"
	"slices"
	"sync"
)

// Limits are the sizes of a Pool, in the unit of its resource.
type Limits struct {
	// Shared is the amount that all clients compete for. A client may hold as much as is still
	// free of it (a dynamic threshold). So a single client gets half, and n busy clients get
	// 1/(n+1) each.
	Shared int64
	// Guaranteed is the amount that each user may hold even if its client has used up its share.
	Guaranteed int64
	// Reserve is the amount by which these guarantees may exceed Shared in total.
	Reserve int64
}

// User is a user of a Pool: a client, or one of its connections. Shares are per client, and
// guarantees are per user, so a dead connection does not block the client's next one.
type User[K comparable] struct {
	Client K
	Conn   uint64
}

// Pool is a weighted semaphore that gives each client a fair share.
type Pool[K comparable] struct {
	limits Limits

	mu      sync.Mutex // a leaf
	used    int64
	clients map[K]int64
	users   map[User[K]]int64
	queues  map[User[K]]*queue[K]
	turns   []*queue[K] // the same queues, in the order in which they are served
}

// queue is the waiting requests of one user, oldest first.
type queue[K comparable] struct {
	user    User[K]
	waiters []*waiter
}

type waiter struct {
	n       int64
	granted chan struct{}
}

// NewPool returns a pool of which nothing is taken.
func NewPool[K comparable](l Limits) *Pool[K] {
	return &Pool[K]{limits: l, clients: map[K]int64{}, users: map[User[K]]int64{}, queues: map[User[K]]*queue[K]{}}
}

// TryTake takes n units if the user may have them now.
func (p *Pool[K]) TryTake(u User[K], n int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queues[u] == nil && p.take(u, n)
}

// Take waits until the user may have n units, and takes them. n must not exceed Limits.Guaranteed.
func (p *Pool[K]) Take(ctx context.Context, u User[K], n int64) error {
	p.mu.Lock()
	q := p.queues[u]
	if q == nil && p.take(u, n) {
		p.mu.Unlock()
		return nil
	}
	if q == nil {
		q = &queue[K]{user: u}
		p.queues[u], p.turns = q, append(p.turns, q)
	}
	w := &waiter{n, make(chan struct{})}
	q.waiters = append(q.waiters, w)
	p.mu.Unlock()

	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(q.waiters, w)
	if i < 0 { // it was granted meanwhile
		return nil
	}
	q.waiters = slices.Delete(q.waiters, i, i+1)
	p.serve()
	return ctx.Err()
}

// Give returns n units that the user has taken.
func (p *Pool[K]) Give(u User[K], n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(u, -n)
	p.serve()
}

// Used returns the amount that all clients hold.
func (p *Pool[K]) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Scarce reports whether half of the reserve is in use.
func (p *Pool[K]) Scarce() bool { return p.Used() > p.limits.Shared+p.limits.Reserve/2 }

// take takes n units if the limits allow it. mu must be held.
func (p *Pool[K]) take(u User[K], n int64) bool {
	l, client := &p.limits, p.clients[u.Client]+n
	inShare := client <= l.Shared-p.used
	// Without the second condition, a client could take the reserve by opening connections.
	guaranteed := p.users[u]+n <= l.Guaranteed && client <= l.Shared*3/4 && p.used+n <= l.Shared+l.Reserve
	if inShare || guaranteed {
		p.add(u, n)
	}
	return inShare || guaranteed
}

func (p *Pool[K]) add(u User[K], n int64) {
	p.used += n
	count(p.clients, u.Client, n)
	count(p.users, u, n)
}

func count[K comparable](m map[K]int64, k K, n int64) {
	if n += m[k]; n == 0 {
		delete(m, k)
	} else {
		m[k] = n
	}
}

// serve grants waiting requests round-robin. mu must be held.
func (p *Pool[K]) serve() {
	for again := len(p.turns) > 0; again; {
		var served []*queue[K]
		p.turns = slices.DeleteFunc(p.turns, func(q *queue[K]) bool {
			if len(q.waiters) > 0 {
				if !p.take(q.user, q.waiters[0].n) {
					return false
				}
				close(q.waiters[0].granted)
				q.waiters = q.waiters[1:]
			}
			if len(q.waiters) > 0 {
				served = append(served, q)
			} else {
				delete(p.queues, q.user)
			}
			return true
		})
		p.turns, again = append(p.turns, served...), len(served) > 0
	}
}
