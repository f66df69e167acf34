// Package wanted brings sessions that wait for an NFS client together with its host. It is the leader's memory: after
// a change of leader both ask again.
package wanted

import (
	"context"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Table is who waits. The zero value is an empty one.
type Table struct {
	mu    sync.Mutex
	wants []*want // oldest first
	news  chan struct{}
}

type want struct {
	epoch wire.ClientEpoch
	host  ashlar.SessionID
	over  chan struct{} // buffered 1
}

// Await returns an NFS client, which find reads from the state, when no session other than by is its host, or as it is
// when ctx ends.
func (t *Table) Await(ctx context.Context, by ashlar.SessionID, find func() (wire.Message, error)) (wire.Message, error) {
	var w *want
	defer func() { t.replace(w, nil) }()
	for {
		reply, err := find()
		if err != nil {
			return nil, err
		}
		x := reply.(*wire.NFSClient)
		if x.Gateway == 0 || x.Gateway == by {
			return x, nil
		}
		if w == nil || w.epoch != x.ClientEpoch {
			w = t.replace(w, &want{x.ClientEpoch, x.Gateway, make(chan struct{}, 1)})
			continue // it may have been left before that
		}
		select {
		case <-w.over:
		case <-ctx.Done():
			return x, nil
		}
	}
}

// replace puts one want in the place of another, and returns it. Either may be nil.
func (t *Table) replace(old, w *want) *want {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wants = slices.DeleteFunc(t.wants, func(x *want) bool { return x == old })
	if w != nil {
		t.wants = append(t.wants, w)
	}
	if t.news != nil && old != w {
		close(t.news)
		t.news = nil
	}
	return w
}

// Left is told when the state says that a host has left an NFS client, or with 0 all of them.
func (t *Table) Left(host, nfsClient ashlar.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.wants {
		if w.host == host && (nfsClient == 0 || w.epoch.ID == nfsClient) {
			select {
			case w.over <- struct{}{}:
			default:
			}
		}
	}
}

// Watch returns which NFS clients of a host are wanted, when it does not know of some or ctx ends.
func (t *Table) Watch(ctx context.Context, host ashlar.SessionID, known []wire.ClientEpoch) *wire.Wanted {
	for {
		r, news := t.of(host)
		if slices.ContainsFunc(r.Clients, func(x wire.ClientEpoch) bool { return !slices.Contains(known, x) }) {
			return r
		}
		select {
		case <-news:
		case <-ctx.Done():
			return r
		}
	}
}

func (t *Table) of(host ashlar.SessionID) (*wire.Wanted, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := new(wire.Wanted)
	for _, w := range t.wants {
		if w.host == host && len(r.Clients) < wire.NFSClientsMax {
			r.Clients = append(r.Clients, w.epoch)
		}
	}
	if t.news == nil {
		t.news = make(chan struct{})
	}
	return r, t.news
}
