package rpc

import (
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Totals of what clients can make a server keep, in bytes: so much of requests, and as much
// of answers. Nodes have the limits of their few connections alone. Whatever a client's request
// waits for, it is therefore not behind these.
const (
	// keyBytes is for the connections of one key, keysBytes for those of all keys that do not
	// administer, and again for all other clients.
	keyBytes  = 128 << 20
	keysBytes = 512 << 20
	// freeBytes of each connection are not counted: sessions are renewed whatever others do.
	freeBytes = 128 << 10
	// requestBytes is what a request counts for beyond its size: a goroutine, a small answer.
	requestBytes = 8 << 10
)

// side is one of the two things that are counted. They are apart because a request that is
// kept needs capacity for its answer in order to go.
type side int

const (
	requests side = iota
	answers
	sides
)

// ledger counts what a server keeps for clients.
type ledger struct {
	mu     sync.Mutex // a leaf
	room   sync.Cond
	perKey account // what each of byKey begins as
	byKey  map[wire.KeyID]*account
	keys   account
	others account
}

// account is what some connections have together.
type account struct {
	within          *account
	bytes           [sides]int
	bytesMax        int
	conns, connsMax int
}

// share is what one connection has. A nil *share counts nothing.
type share struct {
	ledger  *ledger
	account *account
	key     wire.KeyID
	bytes   [sides]int
	closed  bool
}

// newLedger returns the ledger of a server that has capacity for so many connections.
func newLedger(conns int) *ledger {
	l := &ledger{
		byKey:  map[wire.KeyID]*account{},
		keys:   account{bytesMax: keysBytes, connsMax: conns - conns/4},
		others: account{bytesMax: keysBytes, connsMax: conns},
	}
	l.perKey = account{within: &l.keys, bytesMax: keyBytes, connsMax: conns - conns/2}
	l.room.L = &l.mu
	return l
}

// open counts a connection.
func (l *ledger) open(p *Peer) (*share, error) {
	if p.Role == wire.RoleNode {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	t := &share{ledger: l, account: &l.others}
	if !p.Principal.Administers() {
		t.key = p.Principal.ID
		if t.account = l.byKey[t.key]; t.account == nil {
			t.account = new(l.perKey)
		}
	}
	for a := t.account; a != nil; a = a.within {
		if a.conns >= a.connsMax {
			return nil, ashlar.E("handshake", ashlar.Overloaded, "", fmt.Errorf("the server has reached the connection limit for %v, which is %d", &p.Principal, a.connsMax))
		}
	}
	for a := t.account; a != nil; a = a.within {
		a.conns++
	}
	if t.key != 0 {
		l.byKey[t.key] = t.account
	}
	return t, nil
}

// close ends all waiting. The connection counts until the last of its bytes is given back.
func (t *share) close() {
	if t == nil {
		return
	}
	t.ledger.mu.Lock()
	defer t.ledger.mu.Unlock()
	t.closed = true
	t.released()
}

// released must follow every release of capacity. ledger.mu must be held.
func (t *share) released() {
	t.ledger.room.Broadcast()
	if !t.closed || t.account == nil || t.bytes != [sides]int{} {
		return
	}
	for a := t.account; a != nil; a = a.within {
		a.conns--
	}
	if t.account.conns == 0 {
		delete(t.ledger.byKey, t.key)
	}
	t.account = nil
}

// overflowPolicy is what take does when there is no capacity.
type overflowPolicy int

const (
	decline  overflowPolicy = iota
	await                   // and takes them, also if it is the connection that ends
	overdraw                // up to twice the limit
)

// take counts n bytes, and tells whether it has. An account takes any number while it is not
// full, so that small ones do not pass large ones for ever.
func (t *share) take(s side, n int, u overflowPolicy) bool {
	if t == nil {
		return true
	}
	t.ledger.mu.Lock()
	defer t.ledger.mu.Unlock()
	for t.bytes[s]+n > freeBytes && t.full(s, u) {
		if u != await {
			return false
		}
		if t.closed {
			break
		}
		t.ledger.room.Wait()
	}
	t.add(s, n)
	return true
}

func (t *share) full(s side, u overflowPolicy) bool {
	for a := t.account; a != nil; a = a.within {
		if a.bytes[s] >= 2*a.bytesMax || a.bytes[s] >= a.bytesMax && u != overdraw {
			return true
		}
	}
	return false
}

func (t *share) add(s side, n int) {
	counts := max(t.bytes[s]+n, freeBytes) - max(t.bytes[s], freeBytes)
	t.bytes[s] += n
	for a := t.account; a != nil; a = a.within {
		a.bytes[s] += counts
	}
}

// give gives back what was taken.
func (t *share) give(bytes [sides]int) {
	if t == nil {
		return
	}
	t.ledger.mu.Lock()
	defer t.ledger.mu.Unlock()
	for s := range sides {
		t.add(s, -bytes[s])
	}
	t.released()
}

// charge is share.take for bytes that are kept until the request is over.
func (r *Request) charge(s side, n int, u overflowPolicy) bool {
	ok := r.Conn.share.take(s, n, u)
	if ok {
		r.charged[s] += n
	}
	return ok
}
