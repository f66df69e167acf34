package nfs

import (
	"context"
	"encoding/binary"
	"net/netip"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/file"
	"github.com/ashlarfs/ashlar/internal/xdr"
)

// stateID stands for an open file, or for the locks of one of its owners:
//
//	+--------+------+--------+
//	| seq    | life | number |
//	| u32    | u32  | u64    |
//	+--------+------+--------+
//
// seq counts its changes. Some values say something of their own (RFC 8881, 8.2.3).
type stateID struct {
	seq    uint32
	life   uint32
	number uint64
}

var (
	anonymous    = stateID{}
	bypass       = stateID{^uint32(0), ^uint32(0), ^uint64(0)}
	currentState = stateID{seq: 1}
)

func readStateID(r *xdr.Reader) stateID {
	b := r.Fixed(16)
	if r.Err() != nil {
		return stateID{}
	}
	return stateID{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:]), binary.BigEndian.Uint64(b[8:])}
}

func (c *compound) writeStateID(id stateID) {
	c.w.Uint32(id.seq)
	c.w.Uint32(id.life)
	c.w.Uint64(id.number)
	c.curState = id
}

// number returns one that no state has had.
func (s *Server) number() uint64 { return s.numbers.Add(1) }

// state is an *open or a *locking. caller.mu guards what they tell.
type state interface{ sequence() *uint32 }

// opened is a file that an owner has open.
type opened struct {
	volume ashlar.VolumeID
	ino    ashlar.Inode
	owner  string
}

// open is a file that one owner of a client has open, however often.
type open struct {
	number uint64
	key    opened
	below  place          // the export by which it was opened
	from   netip.AddrPort // where the client was then
	fs     *file.FS
	seq    uint32
	access uint32 // OPEN4_SHARE_ACCESS_...
	locks  map[string]*locking

	// use is held while the file is read and written, and taken to close it.
	use   sync.RWMutex
	files files
}

// files is a file as it was opened, however often.
type files struct {
	mu  sync.Mutex
	all []*file.Handle
	by  [2]*file.Handle // the one for reading, and the one for writing
}

func (o *open) sequence() *uint32 { return &o.seq }

// take takes an open file from its client, with what is to be closed. mu must be held.
func (x *caller) take(o *open) (close func(context.Context)) {
	locks := o.locks
	o.locks = nil
	for _, l := range locks {
		delete(x.states, l.number)
	}
	delete(x.states, o.number)
	delete(x.opens, o.key)
	return func(ctx context.Context) {
		for _, l := range locks {
			l.close(ctx)
		}
		o.close(ctx)
	}
}

// close gives the file up. It waits for whoever uses it. What could not be written is told to whoever
// opens the file next.
func (o *open) close(ctx context.Context) {
	o.use.Lock()
	defer o.use.Unlock()
	o.files.mu.Lock()
	all := o.files.all
	o.files.all, o.files.by = nil, [2]*file.Handle{}
	o.files.mu.Unlock()
	for _, h := range all {
		_ = h.Release(ctx)
	}
}

// pick returns a handle for reading or for writing, nil if the file is not open so.
func (o *open) pick(write bool) *file.Handle {
	o.files.mu.Lock()
	defer o.files.mu.Unlock()
	if h := o.files.by[1]; h != nil || write { // who may write may read what is around that
		return h
	}
	return o.files.by[0]
}

// find returns what a state id stands for. caller.mu must be held.
func (x *caller) find(life uint32, id stateID) (state, status) {
	s := x.states[id.number]
	switch {
	case id.life != life || s == nil:
		return nil, errBadStateID
	case id.seq != 0 && id.seq < *s.sequence():
		return nil, errOldStateID
	case id.seq > *s.sequence():
		return nil, errBadStateID
	}
	return s, ok
}

// advance returns the state id after a change of what it stands for. caller.mu must be held.
func (c *compound) advance(s state, number uint64) stateID {
	seq := s.sequence()
	if *seq++; *seq == 0 {
		*seq = 1
	}
	return stateID{*seq, c.s.life, number}
}

// actual puts the state id of the operation before in the place of the one that asks for it.
func (c *compound) actual(id stateID) stateID {
	if id == currentState && c.curState != (stateID{}) {
		return c.curState
	}
	return id
}

// stateOf finds the open file that a state id stands for, or whose locks, which must be the current one.
func (c *compound) stateOf(id stateID) (*open, *locking, status) {
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	s, st := x.find(c.s.life, c.actual(id))
	if st != ok {
		return nil, nil, st
	}
	l, isLock := s.(*locking)
	o, _ := s.(*open)
	if isLock {
		o = l.open
	}
	if c.cur.export == nil || o.key.ino != c.cur.ino || o.key.volume != c.cur.export.volume {
		return nil, nil, errBadStateID
	}
	return o, l, ok
}

// writes tells whether the file is open for writing still.
func (o *open) writes(x *caller) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return o.access&shareWrite != 0
}

// shareWrite is OPEN4_SHARE_ACCESS_WRITE.
const shareWrite = 2

// file returns the current file as a state id has it open. done must be called.
func (c *compound) file(id stateID, write bool) (h *file.Handle, done func(), st status) {
	if id = c.actual(id); id == anonymous || id == bypass {
		return c.fileOnce(write)
	}
	o, l, st := c.stateOf(id)
	if st != ok {
		return nil, nil, st
	}
	if l != nil && l.h.LostLocks() {
		return nil, nil, errAdminRevoked
	}
	if !o.use.TryRLock() { // it is being closed; COPY, which has another, must not wait for that
		return nil, nil, errBadStateID
	}
	if h = o.pick(write); h == nil || write && !o.writes(c.session.caller) {
		o.use.RUnlock()
		return nil, nil, errOpenMode
	}
	return h, o.use.RUnlock, ok
}

// fileOnce opens the current file for one operation.
func (c *request) fileOnce(write bool) (h *file.Handle, done func(), st status) {
	a, st := c.regular()
	if st != ok {
		return nil, nil, st
	}
	mask, flags := uint16(mayRead), readFlags
	if write {
		mask, flags = mayWrite, writeFlags
	}
	if st := c.may(&a, mask, true); st != ok {
		return nil, nil, st
	}
	h, err := c.cur.export.fs.Open(c.ctx, c.cur.checked(), c.cur.ino, flags)
	if err != nil {
		return nil, nil, c.statusOf(err)
	}
	return h, func() { _ = h.Release(context.WithoutCancel(c.ctx)) }, ok
}

// testStateIDs implements TEST_STATEID.
func (c *compound) testStateIDs() status {
	n := c.r.Count(16)
	at := c.w.Len()
	c.w.Uint32(uint32(n))
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	for range n {
		s, st := x.find(c.s.life, readStateID(c.r))
		if l, isLock := s.(*locking); st == ok && isLock && l.h.LostLocks() {
			st = errAdminRevoked
		}
		c.w.Uint32(uint32(st))
	}
	if c.r.Err() != nil {
		c.w.Truncate(at)
		return errBadXDR
	}
	return ok
}

// freeStateID implements FREE_STATEID.
func (c *compound) freeStateID() status {
	id := readStateID(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	x := c.session.caller
	x.mu.Lock()
	s, st := x.find(c.s.life, id)
	l, isLock := s.(*locking)
	switch {
	case st != ok:
	case !isLock, len(l.held) > 0 && !l.h.LostLocks():
		st = errLocksHeld
	default:
		delete(x.states, l.number)
		delete(l.open.locks, l.owner)
	}
	x.mu.Unlock()
	if st == ok {
		l.close(c.ctx)
		x.lookForLost()
	}
	return st
}

// lookForLost looks whether the client has locks that are lost.
func (x *caller) lookForLost() {
	x.mu.Lock()
	defer x.mu.Unlock()
	lost := false
	for _, s := range x.states {
		l, isLock := s.(*locking)
		lost = lost || isLock && l.h.LostLocks()
	}
	x.lost.Store(lost)
}
