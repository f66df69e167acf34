package nfstest

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	opDelegReturn = 8

	errBadHandle    Status = 10001
	errDelegRevoked Status = 10087

	// lease is how long the client trusts its delegations after it has sent a SEQUENCE.
	lease = 60 * time.Second
)

// CacheCounts says what has become of a client's delegations.
type CacheCounts struct {
	Granted  int
	Hits     int // reads that the cache has served
	Recalled int
	Revoked  int
}

// cache holds the contents of delegated files.
type cache struct {
	mu       sync.Mutex
	files    map[Handle]*delegation
	clientID uint64    // that the delegations belong to
	renewed  time.Time // when the last answered SEQUENCE was sent
	deaf     bool
	counts   CacheCounts
}

type delegation struct {
	id        stateID
	data      []byte // nil until it is read
	returning bool
}

// CacheCounts returns what has become of the client's delegations so far.
func (c *Client) CacheCounts() CacheCounts {
	c.cache.mu.Lock()
	defer c.cache.mu.Unlock()
	return c.cache.counts
}

// IgnoreRecalls makes the client accept recalls without returning anything.
func (c *Client) IgnoreRecalls() {
	c.cache.mu.Lock()
	defer c.cache.mu.Unlock()
	c.cache.deaf = true
}

// Renew sends a SEQUENCE.
func (c *Client) Renew(ctx context.Context) error {
	return c.do(ctx, reads, func(*call) {}, func(*reply) {})
}

// ReadCached returns the first n bytes of a file, which the caller must not change. With
// Config.Callbacks it asks for a delegation. While it holds one, it does not ask the server.
func (c *Client) ReadCached(ctx context.Context, h Handle, n int) ([]byte, error) {
	k := &c.cache
	if data := k.lookup(h); len(data) == n {
		return data, nil
	}
	f, err := c.Open(ctx, h, "", How{Access: Read, delegable: true})
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	d := k.files[h]
	k.mu.Unlock()
	data := make([]byte, n)
	if _, err = f.ReadAt(ctx, data, 0); err == nil && d != nil {
		k.mu.Lock()
		d.data = data
		k.mu.Unlock()
	}
	return data, errors.Join(err, f.Close(ctx))
}

func (k *cache) lookup(h Handle) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.files[h]
	if d == nil || d.data == nil || d.returning || time.Since(k.renewed) >= lease {
		return nil
	}
	k.counts.Hits++
	return d.data
}

// readDelegation reads the open_delegation4 of an OPEN of the file h.
func (k *cache) readDelegation(r *reply, h Handle, wanted bool) {
	const none, read, noneBecause, contention, resource = 0, 1, 3, 1, 2
	switch kind := r.Uint32(); {
	case kind == none:
	case kind == noneBecause:
		if why := r.Uint32(); why == contention || why == resource {
			r.Bool()
		}
	case kind == read && wanted:
		d := new(delegation)
		copy(d.id[:], r.Fixed(len(d.id)))
		r.Fixed(16) // not recalled, and an ACE
		r.Opaque(opaqueMax)
		k.mu.Lock()
		defer k.mu.Unlock()
		k.files[h] = d
		k.counts.Granted++
	default:
		r.fail(errors.New("a delegation that was not wanted"))
	}
}

// renewedAt takes in the reply to a SEQUENCE that was first sent at a time.
func (m *mount) renewedAt(s *session, sent time.Time, flags uint32) {
	k := &m.cache
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.clientID != s.clientID { // the server has lost the client
		k.clientID, k.files = s.clientID, map[Handle]*delegation{}
	}
	if flags&statusRevoked != 0 {
		for h, d := range k.files {
			m.startReturn(h, d)
		}
	}
	if sent.After(k.renewed) {
		k.renewed = sent
	}
}

// recalled serves CB_RECALL.
func (m *mount) recalled(h Handle, id stateID) Status {
	k := &m.cache
	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.files[h]
	if d == nil || d.id != id {
		return errBadHandle
	}
	if k.counts.Recalled++; !k.deaf {
		m.startReturn(h, d)
	}
	return 0
}

// startReturn stops trusting a delegation, and returns it in the background. cache.mu must be held.
func (m *mount) startReturn(h Handle, d *delegation) {
	if !d.returning {
		d.returning = true
		go func() { _ = m.returnDelegation(m.lifetime, h, d) }() // otherwise the server revokes it
	}
}

func (m *mount) returnDelegation(ctx context.Context, h Handle, d *delegation) error {
	c, k := &Client{mount: m}, &m.cache
	err := c.do(ctx, changes, func(q *call) { q.at(h).op(opDelegReturn).Fixed(d.id[:]) }, func(r *reply) { r.op(opPutFH, opDelegReturn) })
	revoked := errors.Is(err, errDelegRevoked)
	if revoked {
		err = c.do(ctx, changes, func(q *call) { q.op(opFreeStateID).Fixed(d.id[:]) }, func(r *reply) { r.op(opFreeStateID) })
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if revoked {
		k.counts.Revoked++
	}
	if k.files[h] == d {
		delete(k.files, h)
	}
	if errors.Is(err, ErrLost) { // the first answer was lost
		return nil
	}
	return err
}

// returnAll returns all delegations.
func (m *mount) returnAll(ctx context.Context) error {
	for {
		var h Handle
		var d *delegation
		m.cache.mu.Lock()
		for h, d = range m.cache.files {
			d.returning = true
			break
		}
		m.cache.mu.Unlock()
		if d == nil {
			return nil
		}
		if err := m.returnDelegation(ctx, h, d); err != nil {
			return err
		}
	}
}
