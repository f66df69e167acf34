package nfs

import (
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

const (
	// slotsMax is how many calls of a session are carried out at a time.
	slotsMax = 64
	// keptMax is the longest answer that a slot keeps, in bytes.
	keptMax = clientstate.AnswerMax
	// sessionsMax is how many sessions a client may have.
	sessionsMax = 4
	// messageMin is the smallest size limit of calls and replies that a session may have, in bytes.
	messageMin = 256
	// callMin is the length of a call of RPC without credentials or arguments.
	callMin = 40
	// comparedMax is how much of a call after SEQUENCE is compared with the one before it in its slot.
	comparedMax = 1 << 10
)

// sessionID is the client ID, followed by a number from its client record times sessionsMax plus the session's place
// among the client's sessions.
type sessionID struct{ client, number uint64 }

func readSessionID(r *xdr.Reader) sessionID { return sessionID{r.Uint64(), r.Uint64()} }

func (id sessionID) write(w *xdr.Writer) {
	w.Uint64(id.client)
	w.Uint64(id.number)
}

func (id sessionID) place() uint64 { return id.number % sessionsMax }

// attempt names a call for every gateway.
func (id sessionID) attempt(slot, seq, sum uint32) clientstate.Attempt {
	const spread = 0x9e3779b97f4a7c15 // odd: no two numbers become the same
	return clientstate.Attempt{Slot: uint32(id.place())*slotsMax + slot, Call: id.number*spread ^ uint64(seq)<<32 ^ uint64(sum)}
}

// session is what calls of a client belong to. Each has a slot, in which no other is carried out
// meanwhile, and a number: the one that is sent again finds the answer of the first.
type session struct {
	id     sessionID
	caller *caller
	// former marks a session of an earlier owner. Only its calls that have changed something get a reply (RFC 8881,
	// 2.10.6.5). For other calls the client creates a new session, and keeps all its state.
	former bool

	requestMax, answerMax, cachedMax, operationsMax uint32

	mu      sync.Mutex
	slots   []slot
	waiting int      // locks that are waited for
	bound   []uint64 // the numbers of its connections, if its client is protected
	back    backChannel
}

// slot is the last call of one place. session.mu guards it.
type slot struct {
	seq    uint32
	busy   bool
	keep   bool // the client wants the answer kept
	change bool // it may have made one
	sum    uint32
	answer []byte
	left   *clientstate.Progress // of a former session: the one call that is answered

	revocations uint64 // that the answer reports
}

// session returns a session of this gateway, or nil. mu must be held.
func (x *caller) session(id sessionID) *session {
	if s := x.sessions[id.place()]; s != nil && s.id == id {
		return s
	}
	return nil
}

// sessionOf admits a call, and returns its session.
func (c *compound) sessionOf(id sessionID, at, seq, sum uint32) (*session, status) {
	if st := c.admit(c.whose(id.client)); st != ok {
		return nil, noSession(st)
	}
	x := c.record.State.(*client4).confirmed(id.client)
	if x == nil {
		return nil, errBadSession
	}
	c.progress.Attempt = id.attempt(at, seq, sum)
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.session(id); s != nil {
		return s, ok
	}
	if at >= slotsMax || !x.record.Inherited(id.number/sessionsMax) {
		return nil, errBadSession
	}
	return c.formerSession(x, id, at, seq, sum)
}

// noSession is what a client is told that names a session of a client that is not known.
func noSession(st status) status {
	if st == errStaleClientID {
		return errBadSession
	}
	return st
}

// formerSession returns a session of an earlier owner if that owner has made progress on the call, with the call's slot
// as it was left. caller.mu must be held.
func (c *compound) formerSession(x *caller, id sessionID, at, seq, sum uint32) (*session, status) {
	s := x.former[id.place()]
	if s == nil || s.id != id {
		s = newSession(x, id, widest)
		s.former = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.slots[at]
	if k.left == nil {
		progress, found := x.record.Progress(c.progress.Attempt)
		if !found && !x.changedBy(progress.Call) {
			return nil, errBadSession
		}
		if *k = (slot{seq: seq, sum: sum, answer: progress.Bytes, left: &progress}); k.answer == nil {
			k.seq-- // it goes on from its last step
		}
	}
	if k.left.Attempt != c.progress.Attempt {
		return nil, errBadSession
	}
	c.progress.Steps, x.former[id.place()] = slices.Clip(k.left.Steps), s
	return s, ok
}

func newSession(x *caller, id sessionID, ch channel) *session {
	return &session{
		id: id, caller: x, slots: make([]slot, ch.slots),
		requestMax: ch.request, answerMax: ch.answer, cachedMax: ch.cached, operationsMax: ch.operations,
	}
}

// sequence is carried out by begin.
func (c *compound) sequence() status { return errSequencePos }

// begin carries out SEQUENCE: it finds the session of the call, and whether it was made before
// (RFC 8881, 2.10.6.1 and 18.46).
func (c *compound) begin(size int) status {
	id := readSessionID(c.r)
	seq, at, highest := c.r.Uint32(), c.r.Uint32(), c.r.Uint32()
	keep := c.r.Bool()
	if c.r.Err() != nil {
		return errBadXDR
	}
	rest := c.r.Left() // Linux writes SEQUENCE anew when it sends a call again
	sum := c.sum(rest[:min(len(rest), comparedMax)])
	s, st := c.sessionOf(id, at, seq, sum)
	switch {
	case st != ok:
		return st
	case size > int(s.requestMax):
		return errReqTooBig
	case at >= uint32(len(s.slots)):
		return errBadSlot
	case highest >= uint32(len(s.slots)):
		return errBadHighSlot
	case c.left > s.operationsMax:
		return errTooManyOps
	}
	flags, revocations := c.s.renew(s)
	answer := func(w *xdr.Writer) {
		id.write(w)
		w.Uint32(seq)
		w.Uint32(at)
		w.Uint32(uint32(len(s.slots) - 1))
		w.Uint32(uint32(len(s.slots) - 1))
		w.Uint32(flags)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	x := &s.slots[at]
	switch {
	case !s.takes(c.call.Conn) && (seq != x.seq || sum != x.sum): // after an error Linux would not send it again as it was
		return errConnNotBound
	case seq == x.seq+1 && !x.busy:
		if answer(c.w); keep && c.w.Len()-c.start > int(s.cachedMax) { // before the slot changes
			return errRepTooBigCache
		}
		if x.revocations > s.caller.seen.Load() { // the client has received the slot's last answer
			s.caller.seen.Store(x.revocations)
		}
		x.revocations = revocations
		x.seq, x.busy, x.keep, x.sum = seq, true, keep, sum
		x.answer = x.answer[:0]
		c.session, c.slot = s, x
		return ok
	case seq != x.seq || seq == 0:
		return errSeqMisordered
	case x.busy:
		return errDelay
	case sum != x.sum:
		return errFalseRetry
	}
	c.replay = true
	if len(x.answer) > 0 {
		c.w.Truncate(c.start)
		c.w.Raw(x.answer)
		return ok
	}
	// What was not kept is not carried out again: SEQUENCE succeeds, and the next one says so.
	op := c.r.Uint32()
	answer(c.w)
	n := uint32(1)
	if c.left > 1 {
		n, st = 2, errRetryUncached
		c.w.Uint32(op)
		c.w.Uint32(uint32(st))
		if op == opSetAttr {
			c.w.Uint32(0)
		}
	}
	c.w.SetUint32(c.start, uint32(st))
	r := xdr.NewReader(c.w.Bytes()[c.start+4:])
	r.Opaque(tagMax)
	c.w.SetUint32(c.w.Len()-len(r.Left()), n)
	return ok
}

// answered keeps an answer if the client wants it or it is that of a change, and gives its slot back.
func (s *session) answered(x *slot, answer []byte, change bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if (x.keep || change) && len(answer) <= keptMax {
		x.answer = append(x.answer[:0], answer...)
	}
	x.busy, x.change = false, change
}

// answers appends the replies that the next owner must send if calls are repeated.
func (s *session) answers(list []clientstate.Answer) []clientstate.Answer {
	for at, x := range s.slots {
		if x.change && len(x.answer) > 0 {
			list = append(list, clientstate.Answer{Attempt: s.id.attempt(uint32(at), x.seq, x.sum), Bytes: x.answer})
		}
	}
	return list
}

// replyMax returns the maximum size of the reply to the call in a slot, in bytes.
func (s *session) replyMax(x *slot) int {
	if x.keep {
		return int(min(s.answerMax, s.cachedMax))
	}
	return int(s.answerMax)
}

// fits tells whether an answer that has so many bytes by now may be sent.
func (s *session) fits(x *slot, n int) status {
	switch {
	case n > int(s.answerMax):
		return errRepTooBig
	case x.keep && n > int(s.cachedMax):
		return errRepTooBigCache
	}
	return ok
}

// mayWait tells whether a call may wait for a lock: the others are needed, to give it back say. over
// must be called when it does not wait any more.
func (s *session) mayWait() (over func(), yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting >= len(s.slots)/4 {
		return nil, false
	}
	s.waiting++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.waiting--
	}, true
}
