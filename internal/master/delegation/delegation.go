// Package delegation passes recalls of NFS read delegations from the operations that wait for them
// to the gateways that serve their holders. The delegations are in the Raft log. This table is only
// in the leader's memory: every retry of a waiting operation repeats its recalls.
package delegation

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// RevokeAfter is how long the holder of a recalled delegation must have had no gateway before the
	// leader revokes the delegation. It exceeds the NFS lease, which only a gateway can renew.
	RevokeAfter = 65 * time.Second
	// CoolDown is how long a file is not delegated after a conflict.
	CoolDown = 30 * time.Second
	// patience is how long after the first conflict operations wait at the leader. Later they are
	// refused at once, so that they occupy nothing while their clients pause and retry.
	patience = time.Second
	// repeatEvery is how often a waiting operation repeats its recalls.
	repeatEvery = 100 * time.Millisecond
	// forgetAfter is how long the table remembers a client without a gateway.
	forgetAfter = 10 * time.Minute
)

// State is the masters' stored state.
type State interface {
	// Read calls f with committed state.
	Read(f func(meta.Tx) error) error
	// Change commits the writes of f.
	Change(ctx context.Context, f func(meta.Tx, *meta.Env) (note string, err error)) error
}

// Table holds the recalls of one leader.
type Table struct {
	clock clock.Clock

	mu        sync.Mutex
	pending   map[ashlar.SessionID]*outbox // by gateway session
	contended map[ashlar.Inode]conflict
	unhosted  map[wire.ClientEpoch]clock.Time // since when a client has been seen without a gateway
	pruned    clock.Time
	recalled  signal // pending has changed
	returned  signal
}

// outbox holds the recalls that a gateway has not fetched yet.
type outbox struct {
	recalls map[wire.Delegation]bool
	used    clock.Time
}

type conflict struct{ first, last clock.Time }

// signal wakes all waiters. Table.mu guards it.
type signal struct{ ch chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

func (s *signal) raise() {
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// New returns an empty table.
func New(c clock.Clock) *Table {
	return &Table{
		clock: c, pending: map[ashlar.SessionID]*outbox{}, contended: map[ashlar.Inode]conflict{},
		unhosted: map[wire.ClientEpoch]clock.Time{},
	}
}

// Contended reports whether a file had a conflict within CoolDown.
func (t *Table) Contended(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.contended[ino]
	return ok && t.clock.Now().Sub(c.last) < CoolDown
}

// contend records a conflict on files, and returns until when an operation may wait for them.
func (t *Table) contend(inos []ashlar.Inode) (until clock.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.Now()
	if now.Sub(t.pruned) > CoolDown {
		t.pruned = now
		maps.DeleteFunc(t.contended, func(_ ashlar.Inode, c conflict) bool { return now.Sub(c.last) > CoolDown })
		maps.DeleteFunc(t.pending, func(_ ashlar.SessionID, o *outbox) bool { return now.Sub(o.used) > CoolDown })
		maps.DeleteFunc(t.unhosted, func(_ wire.ClientEpoch, since clock.Time) bool { return now.Sub(since) > forgetAfter })
	}
	for _, ino := range inos {
		c, ok := t.contended[ino]
		if !ok || now.Sub(c.last) >= CoolDown {
			c.first = now
		}
		c.last = now
		t.contended[ino] = c
		until = max(until, c.first.Add(patience))
	}
	return until
}

// Await recalls the delegations of files, and returns when none is left. It returns
// wire.ErrDelegated if that takes too long.
func (t *Table) Await(ctx context.Context, st State, inos []ashlar.Inode) error {
	for until := t.contend(inos); ; {
		t.mu.Lock()
		returned := t.returned.next()
		t.mu.Unlock()
		left := 0
		for _, ino := range inos {
			n, err := t.recall(ctx, st, ino)
			if err != nil {
				return err
			}
			left += n
		}
		if left == 0 {
			return nil
		}
		if t.clock.Now() >= until {
			return wire.ErrDelegated
		}
		repeat := make(chan struct{})
		stop := t.clock.AfterFunc(repeatEvery, func() { close(repeat) })
		select {
		case <-returned:
		case <-repeat:
		case <-ctx.Done():
		}
		if stop(); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// recall recalls or revokes each delegation of a file, and returns how many are left.
func (t *Table) recall(ctx context.Context, st State, ino ashlar.Inode) (left int, err error) {
	var expired []wire.Delegation
	err = st.Read(func(tx meta.Tx) (err error) {
		left, expired, err = t.sort(tx, ino)
		return err
	})
	if err != nil || len(expired) == 0 {
		return left, err
	}
	return left, st.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		_, expired, err := t.sort(tx, ino) // a gateway may have taken a client meanwhile
		for i := 0; i < len(expired) && err == nil; i++ {
			err = meta.NFSClients(tx).Revoke(ino, expired[i])
		}
		return "read delegations revoked", err
	})
}

// sort passes the delegations of a file to their gateways. It returns how many must be waited for,
// and those that no client can trust any more.
func (t *Table) sort(tx meta.Tx, ino ashlar.Inode) (left int, expired []wire.Delegation, err error) {
	clients := meta.NFSClients(tx)
	all, err := clients.Delegations(ino)
	if err != nil {
		return 0, nil, err
	}
	for _, d := range all {
		x, err := clients.Get(d.NFSClient)
		if err != nil {
			return 0, nil, err
		}
		_, leaseExpired, err := clients.Expiry(d.NFSClient)
		if err != nil {
			return 0, nil, err
		}
		if (x.Gateway != 0 || !leaseExpired) && t.post(x, d) {
			left++
		} else {
			expired = append(expired, d)
		}
	}
	return left, expired, nil
}

// post queues a recall for the holder's gateway. It reports whether the holder may still trust the
// delegation.
func (t *Table) post(x *wire.NFSClient, d wire.Delegation) (trusted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.Now()
	if x.Gateway == 0 {
		if _, seen := t.unhosted[x.ClientEpoch]; !seen {
			t.unhosted[x.ClientEpoch] = now
		}
		return now.Sub(t.unhosted[x.ClientEpoch]) < RevokeAfter
	}
	o := t.pending[x.Gateway]
	if o == nil {
		o = &outbox{recalls: map[wire.Delegation]bool{}}
		t.pending[x.Gateway] = o
	}
	o.recalls[d], o.used = true, now
	t.recalled.raise()
	return true
}

// Returned is called after a change that may have removed delegations.
func (t *Table) Returned() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.returned.raise()
}

// Watch returns a gateway's recalls as soon as there are any, or when ctx ends.
func (t *Table) Watch(ctx context.Context, host ashlar.SessionID) *wire.DelegationRecalls {
	for {
		r, news := t.fetch(host)
		if len(r.List) > 0 {
			return r
		}
		select {
		case <-news:
		case <-ctx.Done():
			return r
		}
	}
}

func (t *Table) fetch(host ashlar.SessionID) (*wire.DelegationRecalls, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := &wire.DelegationRecalls{}
	if o := t.pending[host]; o != nil {
		all := slices.SortedFunc(maps.Keys(o.recalls), func(a, b wire.Delegation) int {
			return cmp.Or(cmp.Compare(a.NFSClient, b.NFSClient), cmp.Compare(a.Key, b.Key))
		})
		r.List = all[:min(len(all), wire.RecallsMax)]
		for _, d := range r.List {
			delete(o.recalls, d)
		}
	}
	return r, t.recalled.next()
}
