package nfs

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"slices"

	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// What clients say of themselves and are told, as the RFC numbers it.
const (
	protectNone    = 0
	protectMachine = 1
	protectSSV     = 2

	flagUpdate    = 0x40000000 // EXCHGID4_FLAG_UPD_CONFIRMED_REC_A
	flagConfirmed = 0x80000000 // EXCHGID4_FLAG_CONFIRMED_R
	flagNoPNFS    = 0x00010000 // EXCHGID4_FLAG_USE_NON_PNFS
	flagFencing   = 0x00000004 // EXCHGID4_FLAG_SUPP_FENCE_OPS, of minor version 2
	flagsOfClient = flagUpdate | flagFencing | 0x00070103

	flagPersist     = 1 // CREATE_SESSION4_FLAG_PERSIST
	flagBackChannel = 2 // CREATE_SESSION4_FLAG_CONN_BACK_CHAN
	flagsOfSession  = 7
)

// exchangeID implements EXCHANGE_ID: a client says who it is (RFC 8881, 18.35.4).
func (c *compound) exchangeID() status {
	var verifier [verifierBytes]byte
	copy(verifier[:], c.r.Fixed(verifierBytes))
	name := string(c.r.Opaque(opaqueMax))
	flags, protect := c.r.Uint32(), c.r.Uint32()
	var allow bitmap
	if protect == protectMachine {
		readBitmap(c.r)
		allow, _ = readBitmap(c.r)
	}
	switch {
	case c.r.Err() != nil:
		return errBadXDR
	case flags&^flagsOfClient != 0, flags&flagFencing != 0 && c.minor < 2:
		return errInval
	case protect == protectSSV:
		return errEncrAlgUnsupp
	case protect > protectSSV, protect == protectMachine && !c.signed():
		return errInval
	case c.hasNoExports():
		c.logRefusal("", errAccess)
		return errAccess
	}
	if passImplementation(c.r); c.r.Err() != nil {
		return errBadXDR
	}
	who := clientstate.Who{Name: c.recordPrefix() + name, Label: c.label(), Load: loadClient4}
	return c.with(who, func(l *client4) status {
		// An expired lease does not protect a name from another principal or a later boot (RFC 8881, 18.35.4).
		if was := l.now.Load(); was != nil && (was.principal != c.principal() || was.verifier != verifier) && l.record.Revived() {
			if err := l.bury(c.ctx); err != nil {
				return c.statusOf(err)
			}
		}
		if was := l.now.Load(); was != nil && !c.speaksFor(was) {
			if flags&flagUpdate != 0 {
				return errPerm
			}
			return errClidInUse
		}
		x, st := l.exchange(identity{verifier: verifier, principal: c.principal(), protected: protect == protectMachine}, flags&flagUpdate != 0)
		if st != ok {
			return st
		}
		if was := l.now.Load(); was != nil && was.principal != x.principal { // another has the name, and nothing was open by it
			if c.session != nil && c.session.caller == was {
				return errClidInUse
			}
			if err := l.bury(c.ctx); err != nil {
				return c.statusOf(err)
			}
		}
		c.w.Uint64(x.id)
		c.w.Uint32(x.seq + 1)
		if x == l.next {
			c.w.Uint32(flagNoPNFS)
		} else {
			c.w.Uint32(flagNoPNFS | flagConfirmed)
		}
		if x.protected {
			c.w.Uint32(protectMachine)
			machineOnly.write(c.w)
			allow.and(machineToo).write(c.w)
		} else {
			c.w.Uint32(protectNone)
		}
		c.w.Uint64(0)                                                                 // minor id of the server
		c.w.Text(c.s.scope + "/" + c.call.Conn.Local.Addr().String() + c.transport()) // major id
		c.w.Text(c.s.scope)
		c.w.Uint32(0) // nothing of who has made it
		return ok
	})
}

// passImplementation passes over who has made a client.
func passImplementation(r *xdr.Reader) {
	if n := r.Count(4); n > 1 {
		r.Fail()
	} else if n == 1 {
		r.Opaque(opaqueMax)
		r.Opaque(opaqueMax)
		r.Fixed(12)
	}
}

// exchange returns the incarnation that a client claims. The state of an earlier incarnation is released when the new
// one is confirmed.
func (cl *client4) exchange(who identity, update bool) (*caller, status) {
	x := cl.now.Load()
	switch {
	case x != nil && x.verifier == who.verifier && x.principal == who.principal:
		return x, ok
	case update && x == nil:
		return nil, errNoEnt
	case update && x.verifier != who.verifier:
		return nil, errNotSame
	case update:
		return nil, errPerm
	case x != nil && x.principal != who.principal && x.hasState():
		return nil, errClidInUse
	}
	for who.id == 0 || cl.incarnation(who.id) != nil {
		var random [8]byte
		rand.Read(random[:]) // never fails
		who.id = uint64(cl.record.ID())<<incarnationBits | binary.BigEndian.Uint64(random[:])>>(64-incarnationBits)
	}
	cl.next = newCaller(cl.record, who)
	cl.next.reclaiming = true
	return cl.next, ok
}

// incarnation returns the confirmed or unconfirmed incarnation with an ID, or nil.
func (cl *client4) incarnation(id uint64) *caller {
	if cl.next != nil && cl.next.id == id {
		return cl.next
	}
	return cl.confirmed(id)
}

// channel is what the calls of a session may be, in one direction.
type channel struct{ pad, request, answer, cached, operations, slots uint32 }

// widest is the most that is agreed to.
var widest = channel{0, messageMax, messageMax, keptMax, operationsMax, slotsMax}

func (ch *channel) read(r *xdr.Reader) {
	ch.pad, ch.request, ch.answer, ch.cached, ch.operations, ch.slots = r.Uint32(), r.Uint32(), r.Uint32(), r.Uint32(), r.Uint32(), r.Uint32()
	if n := r.Count(4); n > 1 {
		r.Fail()
	} else if n == 1 {
		r.Uint32() // of RDMA
	}
}

func (ch *channel) write(w *xdr.Writer) {
	for _, v := range []uint32{0, ch.request, ch.answer, ch.cached, ch.operations, ch.slots, 0} {
		w.Uint32(v)
	}
}

// createSession implements CREATE_SESSION (RFC 8881, 18.36).
func (c *compound) createSession() status {
	id, seq, flags := c.r.Uint64(), c.r.Uint32(), c.r.Uint32()
	var fore, back channel
	fore.read(c.r)
	back.read(c.r)
	header := readCallbackHeader(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	if fore.request < messageMin || fore.answer < messageMin || fore.operations == 0 || fore.slots == 0 {
		return errTooSmall
	}
	if back.request > 0 && back.request < callMin { // who wants no callbacks may say nothing of them
		return errTooSmall
	}
	if flags&^flagsOfSession != 0 {
		return errInval
	}
	fore = channel{0, min(fore.request, widest.request), min(fore.answer, widest.answer), min(fore.cached, widest.cached), min(fore.operations, widest.operations), min(fore.slots, widest.slots)}
	return c.with(c.whose(id), func(l *client4) status {
		x := l.incarnation(id)
		switch {
		case x == nil:
			return errStaleClientID
		case !c.speaksFor(x):
			return errWrongCred
		case seq == x.seq && x.created != nil:
			c.w.Raw(x.created)
			return ok
		case seq != x.seq+1:
			return errSeqMisordered
		case x == l.next && x.principal != c.principal():
			return errClidInUse
		}
		sid, free := x.nextSession(seq)
		if !free {
			return errNoSpc
		}
		if st := c.noteMachine(l, x); st != ok {
			return st
		}
		s, granted := newSession(x, sid, fore), flags&flagPersist
		s.bind(c.call.Conn)
		s.back = backChannel{fits: back.slots > 0 && back.operations >= 2 && back.request >= callbackMin, header: header, minor: c.minor}
		if flags&flagBackChannel != 0 && s.bindBack(c.call.Conn) {
			granted |= flagBackChannel
		}
		at := c.w.Len()
		sid.write(c.w)
		c.w.Uint32(seq)
		c.w.Uint32(granted)
		fore.write(c.w)
		back.write(c.w)
		return c.statusOf(l.confirm(c.ctx, s, slices.Clone(c.w.Bytes()[at:])))
	})
}

// nextSession returns the ID of a new session. It uses the places in rotation, so that the recorded progress of the
// previous session's calls is not overwritten.
func (x *caller) nextSession(seq uint32) (id sessionID, free bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range uint32(sessionsMax) {
		if at := (seq + i) % sessionsMax; x.sessions[at] == nil {
			return sessionID{x.id, x.record.Number()*sessionsMax + uint64(at)}, true
		}
	}
	return id, false
}

// confirm adds a session, and makes its incarnation the current one.
func (cl *client4) confirm(ctx context.Context, s *session, answer []byte) error {
	x := s.caller
	if x == cl.next {
		if err := cl.bury(ctx); err != nil {
			return err
		}
	}
	who := x.identity
	who.seq, who.created = x.seq+1, answer
	if err := cl.record.Put(ctx, who.note()); err != nil {
		return err
	}
	if x.seq, x.created = who.seq, answer; x == cl.next {
		cl.next = nil
		cl.now.Store(x)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sessions[s.id.place()] = s
	return nil
}

// withSession calls f, with caller.mu held, for the client of a session that an operation names.
func (c *compound) withSession(id sessionID, f func(*caller) status) status {
	if c.r.Err() != nil {
		return errBadXDR
	}
	return noSession(c.with(c.whose(id.client), func(l *client4) status {
		x := l.confirmed(id.client)
		if x == nil {
			return errBadSession
		}
		if !c.speaksFor(x) {
			return errWrongCred
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		return f(x)
	}))
}

func (c *compound) destroySession() status {
	id := readSessionID(c.r)
	if c.session != nil && c.session.id == id && c.left > 1 {
		return errNotOnlyOp
	}
	return c.withSession(id, func(x *caller) status {
		if x.session(id) != nil {
			x.sessions[id.place()] = nil
		} else if !x.record.Inherited(id.number / sessionsMax) {
			return errBadSession
		}
		return ok
	})
}

func (c *compound) destroyClientID() status {
	id := c.r.Uint64()
	if c.r.Err() != nil {
		return errBadXDR
	}
	return c.with(c.whose(id), func(l *client4) status {
		x := l.incarnation(id)
		switch {
		case x == nil:
			return errStaleClientID
		case !c.speaksFor(x):
			return errWrongCred
		case x == l.next:
			l.next = nil
			return ok
		case x.sessions != [sessionsMax]*session{} || x.hasOpens():
			return errClientIDBusy
		}
		return c.statusOf(l.bury(c.ctx))
	})
}

func (c *compound) bindConn() status {
	const fore, back, both, foreOrBoth, backOrBoth = 1, 2, 3, 3, 7
	id, direction := readSessionID(c.r), c.r.Uint32()
	c.r.Bool()
	if !slices.Contains([]uint32{fore, back, foreOrBoth, backOrBoth}, direction) {
		return errBadXDR
	}
	return c.withSession(id, func(x *caller) status {
		s := x.session(id)
		if s == nil {
			return errBadSession
		}
		switch calls := direction != fore && s.bindBack(c.call.Conn); {
		case direction == foreOrBoth && !calls:
			direction = fore
		case direction == backOrBoth:
			direction = both
		}
		if direction != back {
			s.bind(c.call.Conn)
		}
		id.write(c.w)
		c.w.Uint32(direction)
		c.w.Bool(false)
		return ok
	})
}

// reclaimComplete implements RECLAIM_COMPLETE. There is nothing to reclaim.
func (c *compound) reclaimComplete() status {
	oneFS := c.r.Bool()
	if c.r.Err() != nil {
		return errBadXDR
	}
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case oneFS && c.cur.none():
		return errNoFileHandle
	case oneFS:
	case x.reclaimed:
		return errCompleteAlready
	default:
		x.reclaiming, x.reclaimed = false, true
	}
	return ok
}

// early tells whether a client may not open files yet (RFC 8881, 18.51.3). It waits for nobody but itself.
func (x *caller) early() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.reclaiming
}
