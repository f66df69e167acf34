package nfstest

import (
	"context"
	"errors"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

const (
	slotsMax = 64
	// A call that is to be made again waits for delayFirst, and twice as long each further time.
	delayFirst, delayMax = 100 * time.Millisecond, 2 * time.Second
	// Whether the server is to keep an answer for the case that the call is sent again.
	reads, changes = false, true
)

// session is a session and its slots.
type session struct {
	id       [16]byte
	clientID uint64
	ioMax    int
	places   chan struct{} // one is taken for each slot in use
	bad      chan struct{} // closed when no further call is to begin
	spoil    func()        // closes it
	drained  int           // places that who recovers has taken
	seq      [slotsMax]uint32

	binding atomic.Bool // a connection is being bound to the back channel

	mu        sync.Mutex
	used      uint64
	callbacks uint32 // the sequence number of the last
}

// take returns the lowest free slot and the highest in use, or errBadSession.
func (s *session) take(ctx context.Context) (slot, highest uint32, err error) {
	select {
	case s.places <- struct{}{}:
	case <-s.bad:
		return 0, 0, errBadSession
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	if closed(s.bad) {
		<-s.places
		return 0, 0, errBadSession
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	slot = uint32(bits.TrailingZeros64(^s.used))
	s.used |= 1 << slot
	return slot, uint32(bits.Len64(s.used) - 1), nil
}

func (s *session) give(slot uint32) {
	s.mu.Lock()
	s.used &^= 1 << slot
	s.mu.Unlock()
	<-s.places
}

// do makes a call until it has an answer that counts. Both functions may be called several times.
func (c *Client) do(ctx context.Context, keep bool, write func(*call), read func(*reply)) error {
	for wait := delayFirst; ; {
		s := c.session.Load()
		err := c.doIn(ctx, s, keep, write, read)
		switch statusOf(err) {
		case errBadSession, errDeadSession, errBadSlot, errStaleClientID:
			err = c.replace(ctx, s)
		case errDelay, errGrace, errRetryUncached:
			err = c.delay(ctx, &wait)
		default:
			return err
		}
		if err != nil {
			return err
		}
	}
}

// doIn makes a call in one slot, with one number.
func (c *Client) doIn(ctx context.Context, s *session, keep bool, write func(*call), read func(*reply)) error {
	slot, highest, err := s.take(ctx)
	if err != nil {
		return err
	}
	defer s.give(slot)
	q := newCall(c.uid)
	defer q.free()
	q.clientID = s.clientID
	q.op(opSequence).Fixed(s.id[:])
	q.words(s.seq[slot]+1, slot, highest)
	q.Bool(keep)
	write(q)
	sent := time.Now()
	r, err := c.ask(ctx, q, opSequence)
	if err != nil {
		s.spoil() // if the call was given up, nobody knows the number of its slot
		return err
	}
	s.seq[slot]++
	if string(r.Fixed(len(s.id))) != string(s.id[:]) || r.Uint32() != s.seq[slot] || r.Uint32() != slot {
		r.fail(errors.New("the answer is that of another call"))
	}
	r.Fixed(8) // highest slots
	flags := r.Uint32()
	c.renewedAt(s, sent, flags)
	read(r)
	c.repairBackChannel(ctx, s, flags)
	return r.end()
}

// ask sends the same call for as long as its first operation is delayed, and passes to the results of that.
func (m *mount) ask(ctx context.Context, q *call, first uint32) (*reply, error) {
	for wait := delayFirst; ; {
		r, err := m.roundTrip(ctx, q)
		if err != nil {
			return nil, err
		}
		if r.begin(); r.op(first) {
			return r, nil
		}
		if err = r.end(); errors.Is(err, errDelay) {
			err = m.delay(ctx, &wait)
		}
		if err != nil {
			return nil, err
		}
	}
}

func (m *mount) delay(ctx context.Context, wait *time.Duration) error {
	m.delayed.Add(1)
	d := *wait
	*wait = min(2*d, delayMax)
	return pause(ctx, d)
}

// alone makes a call of one operation, without a session.
func (m *mount) alone(ctx context.Context, op uint32, write func(*call), read func(*reply)) error {
	q := newCall(0)
	defer q.free()
	write(q.op(op))
	r, err := m.ask(ctx, q, op)
	if err != nil {
		return err
	}
	read(r)
	return r.end()
}

// replace has another session take the place of s, once all calls in that have ended.
func (m *mount) replace(ctx context.Context, s *session) error {
	s.spoil()
	if err := acquire(ctx, m.recovering); err != nil {
		return err
	}
	defer func() { <-m.recovering }()
	if m.session.Load() != s {
		return nil
	}
	if err := m.destroySession(ctx, s); err != nil {
		return err
	}
	m.sessions.Add(1)
	next, err := m.createSession(ctx)
	if st := statusOf(err); st == errStaleClientID || st == errSeqMisordered {
		return m.establish(ctx)
	}
	if err == nil {
		m.session.Store(next)
	}
	return err
}

// destroySession waits for the calls of a session, and ends it.
func (m *mount) destroySession(ctx context.Context, s *session) error {
	s.spoil()
	for ; s.drained < cap(s.places); s.drained++ {
		if err := acquire(ctx, s.places); err != nil {
			return err
		}
	}
	err := m.alone(ctx, opDestroySession, func(q *call) { q.Fixed(s.id[:]) }, func(*reply) {})
	if statusOf(err) != 0 { // it is not used again, whatever the server says
		return nil
	}
	return err
}

// establish gets a client id and a session.
func (m *mount) establish(ctx context.Context) error {
	for wait := delayFirst; ; {
		err := m.introduce(ctx)
		switch statusOf(err) {
		case errStaleClientID, errSeqMisordered, errBadSession, errDelay: // the server has changed meanwhile
			if err := m.delay(ctx, &wait); err != nil {
				return err
			}
		default:
			return err
		}
	}
}

// introduce is one try of establish.
func (m *mount) introduce(ctx context.Context) error {
	err := m.alone(ctx, opExchangeID, func(q *call) {
		q.Fixed(m.verifier[:])
		q.Text(m.conf.Name)
		q.words(0, 0, 0) // no flags, protection of state, or name of the implementation
	}, func(r *reply) { m.id, m.createSeq = r.Uint64(), r.Uint32() })
	if err != nil {
		return err
	}
	s, err := m.createSession(ctx)
	if err != nil {
		return err
	}
	err = (&Client{mount: m}).doIn(ctx, s, changes, func(q *call) { q.op(opReclaimComplete).Bool(false) }, func(r *reply) { r.op(opReclaimComplete) })
	if err != nil && !errors.Is(err, errCompleteAlready) {
		m.id = 0 // which is stale: the next try begins anew
		return err
	}
	m.session.Store(s)
	return nil
}

// createSession makes a session.
func (m *mount) createSession(ctx context.Context) (*session, error) {
	const keptMax, operationsMax, callbackProgram = 2 << 10, 8, 0x40000000
	s := &session{clientID: m.id, bad: make(chan struct{})}
	var flags uint32
	if m.conf.Callbacks {
		flags = 2 // CREATE_SESSION4_FLAG_CONN_BACK_CHAN
	}
	s.spoil = sync.OnceFunc(func() { close(s.bad) })
	err := m.alone(ctx, opCreateSession, func(q *call) {
		q.Uint64(m.id)
		q.words(m.createSeq, flags)
		q.words(0, messageMax, messageMax, keptMax, operationsMax, uint32(m.conf.Slots), 0)
		q.words(0, 4096, 4096, 0, 2, 1, 0) // the back channel
		q.words(callbackProgram, 1, 0)     // with AUTH_NONE
	}, func(r *reply) {
		m.createSeq++
		copy(s.id[:], r.Fixed(len(s.id)))
		r.Fixed(12) // the number, flags, padding
		request, answer := r.Uint32(), r.Uint32()
		s.ioMax = int(min(request, answer, messageMax)) - aroundData
		r.Fixed(8) // what is kept, operations
		s.places = make(chan struct{}, min(r.Uint32(), uint32(m.conf.Slots)))
		if s.ioMax <= 0 || cap(s.places) == 0 {
			r.fail(errors.New("the session has no slots for calls"))
		}
	})
	return s, err
}
