package nfs

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What clients have open, and what that denies others: share reservations (RFC 8881, 9.7).

// opened is a file that an owner has open.
type opened struct {
	ino   ashlar.Inode
	owner uint64 // by clientstate.Owner
}

// vague is as much of it as a state id tells.
func (k opened) vague() opened { return opened{k.ino, k.owner & 0xffff} }

// sharing is how a file is open.
type sharing struct {
	seq          uint32 // 0 until it is
	access, deny wire.Share
	by           uint64 // the call that made it so
}

// open is a file that one owner of a client has open, however often.
type open struct {
	number uint64
	key    opened
	below  place          // the export by which it was opened
	from   netip.AddrPort // where the client was then

	mu sync.Mutex // held while it is made, changed and closed
	// Changed under mu and caller.mu.
	sharing
	closed bool

	locks map[uint64]*locking // by owner; guarded by caller.mu
}

func (o *open) id(x *caller) stateID { return x.stateID(o.key, o.number, o.seq) }

func (x *caller) sharingOf(o *open) sharing {
	x.mu.Lock()
	defer x.mu.Unlock()
	return o.sharing
}

// addOpen adds the current file, not yet open and with its mu held; nil if there are too many. caller.mu must be held.
func (c *compound) addOpen(owner, number uint64) *open {
	x := c.session.caller
	if !c.s.mayAdd(len(x.states), statesMax) {
		return nil
	}
	o := &open{number: number, key: opened{c.cur.ino, owner}, below: c.cur.export.origin(), from: c.call.Conn.Remote}
	o.mu.Lock()
	x.opens[o.key], x.states[number] = o, o
	return o
}

// removeOpen undoes addOpen. open.mu must be held.
func (x *caller) removeOpen(o *open) {
	x.mu.Lock()
	defer x.mu.Unlock()
	o.closed = true
	delete(x.states, o.number)
	if x.opens[o.key] == o {
		delete(x.opens, o.key)
	}
	if o.seq > 0 && x.record.Inherited(o.number>>accessBits) && len(x.closed) < statesMax {
		x.closed[o.number] = true
	}
}

// openOf returns how an owner has the current file open, with its mu held; if not at all, addOpen's.
func (c *compound) openOf(owner []byte, access wire.Share) *open {
	x, key := c.session.caller, opened{c.cur.ino, clientstate.Owner(owner)}
	for {
		x.mu.Lock()
		o := x.opens[key]
		if o == nil {
			o = x.opens[key.vague()]
		}
		if o == nil {
			o = c.addOpen(key.owner, x.record.Number()<<accessBits|uint64(access))
			x.mu.Unlock()
			return o
		}
		x.mu.Unlock()
		if o.mu.Lock(); !o.closed {
			return o
		}
		o.mu.Unlock()
	}
}

// redoes reports whether the call is a retry for which an earlier owner has changed an open. Linux waits 5 s for a
// change that it has not seen (fs/nfs/nfs4proc.c, nfs_set_open_stateid_locked).
func (c *compound) redoes(o *open) bool {
	return c.session.former && o.seq > 0 && o.by == c.progress.Call
}

// changedBy tells whether a call has changed any. mu must be held.
func (x *caller) changedBy(call uint64) bool {
	for _, o := range x.opens {
		if o.seq > 0 && o.by == call {
			return true
		}
	}
	return false
}

// share has the current file be open in some way. open.mu must be held.
func (c *compound) share(o *open, how sharing) status {
	x := c.session.caller
	var err error
	if o.seq == 0 && !c.session.former { // otherwise what was made for the call may be gone
		err = x.record.Open(c.ctx, c.cur.export.fs, o.note(how))
	} else {
		err = x.record.Put(c.ctx, o.note(how))
	}
	if err != nil && o.seq == 0 {
		x.removeOpen(o)
	}
	if errors.Is(err, ashlar.Busy) {
		return errShareDenied
	} else if err != nil {
		return c.statusOf(err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	o.sharing = how
	return ok
}

// reshare is share for an operation that tells the client of it.
func (c *compound) reshare(o *open, access, deny wire.Share) status {
	return c.share(o, sharing{following(o.seq), access, deny, c.progress.Call})
}

// reopen opens the current file again if a state id is of an open that was not noted.
func (c *compound) reopen(id stateID) status {
	x := c.session.caller
	x.mu.Lock()
	if o, isOpen := x.states[id.number].(*open); isOpen && o.seq == 0 { // another call does
		x.mu.Unlock()
		o.mu.Lock()
		defer o.mu.Unlock()
		return ok
	}
	if c.cur.export == nil || !x.unnoted(id, c.cur.ino) {
		x.mu.Unlock()
		return ok
	}
	o := c.addOpen(id.owner(), id.number)
	x.mu.Unlock()
	if o == nil {
		return errDelay
	}
	defer o.mu.Unlock()
	st := c.mayOpen(id.access(), true)
	if st != ok {
		x.removeOpen(o)
	} else if st = c.share(o, sharing{seq: 1, access: id.access()}); st == errShareDenied {
		st = errBadStateID
	}
	return st
}

// takeOpen returns the open file that a state id stands for, with its mu held.
func (c *compound) takeOpen(id stateID) (*open, status) {
	id = c.actual(id)
	o, l, st := c.stateOf(stateID{0, id.mark, id.number})
	switch {
	case st != ok:
		return nil, st
	case l != nil:
		return nil, errBadStateID
	}
	o.mu.Lock()
	switch {
	case o.closed || id.seq > o.seq:
		st = errBadStateID
	case id.seq != 0 && id.seq < o.seq && !c.redoes(o):
		st = errOldStateID
	default:
		return o, ok
	}
	o.mu.Unlock()
	return nil, st
}

func (c *compound) downgrade() status {
	id := readStateID(c.r)
	c.r.Uint32()
	access, deny := c.r.Uint32()&shareBoth, c.r.Uint32()
	if c.r.Err() != nil {
		return errBadXDR
	}
	o, st := c.takeOpen(id)
	if st != ok {
		return st
	}
	defer o.mu.Unlock()
	if access == 0 || access&^uint32(o.access) != 0 || deny&^uint32(o.deny) != 0 {
		return errInval
	}
	if !c.redoes(o) {
		st = c.reshare(o, wire.Share(access), wire.Share(deny))
	}
	c.writeStateID(o.id(c.session.caller))
	return st
}

func (c *compound) close() status {
	c.r.Uint32()
	id := readStateID(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	x := c.session.caller
	x.mu.Lock()
	unnoted := x.unnoted(id, c.cur.ino) // or the previous owner has closed it, and could not reply
	x.mu.Unlock()
	if !unnoted {
		o, st := c.takeOpen(id)
		if st != ok {
			return st
		}
		err := x.close(c.ctx, o)
		o.mu.Unlock()
		if err != nil {
			return c.statusOf(err)
		}
		x.record.Release(c.ctx, c.cur.ino)
	}
	c.writeStateID(stateID{seq: ^uint32(0)})
	c.curState = stateID{}
	return ok
}

// close gives a file up, with its locks. open.mu must be held.
func (x *caller) close(ctx context.Context, o *open) (err error) {
	if o.closed {
		return nil
	}
	defer func() {
		if x.removeOpen(o); err != nil {
			x.record.Abandon()
		}
	}()
	x.mu.Lock()
	o.closed = true
	x.stopWaitersOf(o)
	locks := slices.Collect(maps.Values(o.locks))
	x.mu.Unlock()
	for _, l := range locks {
		if err := x.unlockAll(ctx, l); err != nil {
			return err
		}
	}
	return x.record.Close(ctx, wire.NFSEntry{Key: o.number, Inode: o.key.ino, Deny: o.deny})
}
