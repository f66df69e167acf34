package master

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// pendingOpens has the Open requests in progress. A client can abandon one that waits for a lease, and release
// its file. The request must not open the file afterwards, or a deletion would not free its space.
type pendingOpens struct {
	mu      sync.Mutex
	byInode map[ashlar.Inode][]*pendingOpen
}

type pendingOpen struct {
	session  ashlar.SessionID
	released atomic.Bool
}

func (t *pendingOpens) add(s ashlar.SessionID, ino ashlar.Inode) *pendingOpen {
	p := &pendingOpen{session: s}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byInode == nil {
		t.byInode = map[ashlar.Inode][]*pendingOpen{}
	}
	t.byInode[ino] = append(t.byInode[ino], p)
	return p
}

func (t *pendingOpens) remove(p *pendingOpen, ino ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byInode[ino] = slices.DeleteFunc(t.byInode[ino], func(q *pendingOpen) bool { return q == p }); len(t.byInode[ino]) == 0 {
		delete(t.byInode, ino)
	}
}

func (t *pendingOpens) release(s ashlar.SessionID, inodes []ashlar.Inode) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inodes {
		for _, p := range t.byInode[ino] {
			if p.session == s {
				p.released.Store(true)
			}
		}
	}
}

// errOpenReleased makes a client repeat an Open for which it still waits.
var errOpenReleased = ashlar.E("open", ashlar.NotReady, "", errors.New("the client has closed the file while this request was waiting"))

// serveOpen serves a wire.Open that changes nothing.
func serveOpen(ctx context.Context, l *leaderCore, o *wire.Operation, ino ashlar.Inode) (wire.Message, error) {
	p := l.opens.pending.add(o.Session, ino)
	defer l.opens.pending.remove(p, ino)
	reply, err := l.evaluatedAs(ctx, o, func(o *wire.Operation) *request {
		r := l.request(o)
		register := r.batched
		r.batched = func(reply wire.Message) {
			if !p.released.Load() {
				register(reply)
			}
		}
		return r
	})
	if err == nil && p.released.Load() {
		return nil, errOpenReleased
	}
	return reply, err
}
