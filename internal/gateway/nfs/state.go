package nfs

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// statesMax is how many files and locks a client may have.
const statesMax = 1 << 16

// stateID stands for an open file, or for the locks of one of its owners:
//
//	+-----+-------------+---------------------------+
//	| seq | mark        | number                    |
//	| u32 | owner, sum  | record's number, access   |
//	|     | u16    u16  | 62 bits          2 bits   |
//	+-----+-------------+---------------------------+
//
// seq counts its changes. Some values say something of their own (RFC 8881, 8.2.3). The rest is enough to open a
// file again whose gateway died before the masters knew of it: the end of its owner's number, what it was first opened
// for (0 for locks), and a sum that is of client and file, too. That is against mistakes, and allows nothing.
type stateID struct {
	seq    uint32
	mark   uint32
	number uint64
}

const accessBits = 2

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

func (id stateID) write(w *xdr.Writer) {
	w.Uint32(id.seq)
	w.Uint32(id.mark)
	w.Uint64(id.number)
}

func (c *compound) writeStateID(id stateID) {
	id.write(c.w)
	c.curState = id
}

func (id stateID) access() wire.Share { return wire.Share(id.number & shareBoth) }

func (id stateID) owner() uint64 { return uint64(id.mark >> 16) }

func (x *caller) stateID(of opened, number uint64, seq uint32) stateID {
	var b [32]byte
	owner := of.vague().owner
	for i, v := range []uint64{x.id, uint64(of.ino), number, owner} {
		binary.BigEndian.PutUint64(b[8*i:], v)
	}
	return stateID{seq, uint32(owner)<<16 | crc32.ChecksumIEEE(b[:])>>16, number}
}

// following returns the next seq of a state.
func following(seq uint32) uint32 { return max(seq+1, 1) }

// state is an *open, a *locking or a *delegation.
type state interface {
	// id returns what stands for it now. caller.mu must be held.
	id(x *caller) stateID
}

// find returns what a state id stands for. caller.mu must be held.
func (x *caller) find(id stateID) (state, status) {
	s := x.states[id.number]
	if s == nil {
		return nil, errBadStateID
	}
	now := s.id(x)
	l, isLock := s.(*locking)
	switch {
	case id.mark != now.mark || now.seq == 0:
		return nil, errBadStateID
	case x.revoked[id.number] != nil:
		return s, errDelegRevoked
	case id.seq != 0 && id.seq < now.seq:
		return nil, errOldStateID
	case id.seq > now.seq && isLock && x.record.Inherited(id.number>>accessBits):
		l.seq = id.seq // the changes by earlier owners are not recorded
	case id.seq > now.seq:
		return nil, errBadStateID
	}
	return s, ok
}

// unnoted reports whether a state ID belongs to an open of a file that an earlier owner made and did not store in the
// notes. caller.mu must be held.
func (x *caller) unnoted(id stateID, ino ashlar.Inode) bool {
	return x.states[id.number] == nil && !x.closed[id.number] && id.access() != 0 && x.record.Inherited(id.number>>accessBits) &&
		x.stateID(opened{ino, id.owner()}, id.number, id.seq) == id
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
	if c.cur.none() {
		return nil, nil, errNoFileHandle
	}
	x := c.session.caller
	if id = c.actual(id); x.record.Inherited(id.number >> accessBits) {
		if st := c.reopen(id); st != ok {
			return nil, nil, st
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	s, st := x.find(id)
	if st != ok {
		return nil, nil, st
	}
	l, isLock := s.(*locking)
	o, _ := s.(*open)
	if isLock {
		o = l.open
	}
	if o == nil || o.key.ino != c.cur.ino {
		return nil, nil, errBadStateID
	}
	return o, l, ok
}

// file returns the current file as a state id has it open. done must be called.
func (c *compound) file(id stateID, write bool) (h *file.Handle, done func(), st status) {
	if id = c.actual(id); id == anonymous || id == bypass {
		return c.fileOnce(write)
	}
	switch d, st := c.delegationOf(id); {
	case st != ok:
		return nil, nil, st
	case d != nil && write:
		return nil, nil, errOpenMode
	case d != nil: // it belongs to the machine, so the user's rights are checked
		return c.fileOnce(false)
	}
	o, _, st := c.stateOf(id)
	if st != ok {
		return nil, nil, st
	}
	switch how := c.session.caller.sharingOf(o); {
	case write && how.access&wire.ShareWrite == 0:
		st = errOpenMode
	case !write && (how.access|how.deny)&wire.ShareRead == 0: // who may write may read what is around that (RFC 8881, 9.1.2)
		st = c.undenied(wire.ShareRead)
	}
	if st == ok && c.call.Flavor == oncrpc.AuthGSS { // a state id is the machine's, and no proof of a user's rights
		st = c.mayOpen(accessFor(write), true)
	}
	if st != ok {
		return nil, nil, st
	}
	return c.opened(write)
}

func (c *compound) testStateIDs() status {
	n := c.r.Count(16)
	c.w.Uint32(uint32(n))
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	for range n {
		_, st := x.find(readStateID(c.r))
		c.w.Uint32(uint32(st))
	}
	return ok
}

func (c *compound) freeStateID() status {
	id := readStateID(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	x := c.session.caller
	x.mu.Lock()
	s, st := x.find(c.actual(id))
	x.mu.Unlock()
	l, isLock := s.(*locking)
	switch {
	case st == errDelegRevoked:
		return c.statusOf(x.endDelegation(c.ctx, s.(*delegation)))
	case st != ok:
		return st
	case !isLock || !l.mu.TryLock():
		return errLocksHeld
	}
	defer l.mu.Unlock()
	held, err := x.record.Holds(c.ctx, l.open.key.ino, l.owner)
	switch {
	case err != nil:
		return c.statusOf(err)
	case held:
		return errLocksHeld
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.dropLocking(l)
	return ok
}
