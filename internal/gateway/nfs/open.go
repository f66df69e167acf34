package nfs

import (
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What an OPEN says and is told, as the RFC numbers it.
const (
	shareBoth = 3
	// wantMask is what the client says of delegations.
	wantMask, wantWrite, wantAny, wantNone, wantCancel = 0xff00, 0x0200, 0x0300, 0x0400, 0x0500
	wantSignals                                        = 0x30000

	claimNull, claimPrevious, claimDelegateCur, claimDelegatePrev, claimFH, claimDelegCurFH, claimDelegPrevFH = 0, 1, 2, 3, 4, 5, 6

	resultPOSIXLocks, resultMayNotifyLock = 4, 0x20
)

// opening is an OPEN.
type opening struct {
	access, deny uint32
	owner        []byte
	claim        uint32
	delegation   stateID // if it is returning
	creation
}

// returning reports whether the client registers an open that it has granted itself under a delegation.
func (o *opening) returning() bool { return o.claim == claimDelegateCur || o.claim == claimDelegCurFH }

// readOpen reads the arguments of OPEN.
func (c *compound) readOpen() (o opening, st status) {
	r := c.r
	r.Uint32() // a sequence number of minor version 0
	o.access, o.deny = r.Uint32(), r.Uint32()
	r.Uint64()
	o.owner = r.Opaque(opaqueMax)
	if o.create = r.Uint32() == 1; o.create {
		o.how = r.Uint32()
		if o.exclusive() {
			o.readVerifier(r)
		}
		if o.how != createExclusive {
			o.set, st = c.readInitial()
		}
		if o.how > createExclusive41 {
			return o, errBadXDR
		}
	}
	o.claim = r.Uint32()
	var named status
	switch o.claim {
	case claimNull, claimDelegatePrev:
		o.name, named = c.name()
	case claimPrevious:
		r.Uint32()
	case claimDelegateCur:
		o.delegation = readStateID(r)
		o.name, named = c.name()
	case claimDelegCurFH:
		o.delegation = readStateID(r)
	case claimFH, claimDelegPrevFH:
	default:
		return o, errBadXDR
	}
	switch {
	case r.Err() != nil:
		return o, errBadXDR
	case st != ok:
		return o, st
	case named != ok:
		return o, named
	case o.access&shareBoth == 0, o.access&^(shareBoth|wantMask|wantSignals|wantTimestamps) != 0, o.deny > shareBoth:
		return o, errInval
	case o.exclusive() && o.set.which.and(byVerifier) != (bitmap{}):
		return o, errInval
	case o.returning() && o.create:
		return o, errInval
	case o.claim == claimPrevious:
		return o, errNoGrace
	case o.claim == claimDelegatePrev || o.claim == claimDelegPrevFH:
		return o, errNotSupp
	}
	return o, ok
}

func (c *compound) open() status {
	o, st := c.readOpen()
	if st != ok {
		return st
	}
	if c.session.caller.early() {
		return errGrace
	}
	dir := c.cur
	told := func() { // by its handle: nothing is known of a directory
		c.w.Bool(false)
		c.w.Uint64(0)
		c.w.Uint64(0)
	}
	made, set := false, bitmap{}
	if o.claim == claimNull || o.claim == claimDelegateCur {
		if _, st := c.directory(); st != ok && !c.begun() {
			return st
		}
		if told, st = c.changing(&dir); st == ok {
			made, set, st = c.findOrCreate(&o.creation)
		}
	} else if o.create {
		return errInval
	} else if !c.session.former { // otherwise it has been opened
		st = c.named()
	}
	if st == ok && !made { // also by its handle: Linux leaves the check to the server
		st = c.mayOpen(wire.Share(o.access&shareBoth), o.exclusive() || o.returning())
	}
	if st == ok && !made {
		st = c.clearForOpen(&o)
	}
	if st == errWrongType { // Linux makes EIO of that. After this it looks the name up, and opens a device or a pipe by itself.
		st = errSymlink
	}
	empties := !made && o.empties() && wire.Share(o.access)&wire.ShareWrite != 0
	if st == ok {
		st = c.openCurrent(&o, empties)
	}
	if st != ok {
		return st
	}
	if empties {
		set = bitsOf(attrSize)
	}
	told()
	flags := uint32(resultPOSIXLocks)
	if c.session.caller.reachable() {
		flags |= resultMayNotifyLock
	}
	c.w.Uint32(flags)
	set.write(c.w)
	return c.writeDelegation(&o, &dir)
}

// named checks that the current file has a name. Linux opens a name by the handle that it had, and looks it up anew only
// if that is stale (fs/nfs/nfs4file.c, nfs4_file_open): it is not to get what was replaced because another has that open.
func (c *compound) named() status {
	a, st := c.attr(&c.cur)
	if st == ok && a.Nlink == 0 {
		return errStale
	}
	return st
}

// openCurrent opens the current file, and answers what stands for that. It is emptied only once nobody denies that.
func (c *compound) openCurrent(m *opening, empty bool) (st status) {
	x, access, deny := c.session.caller, wire.Share(m.access&shareBoth), wire.Share(m.deny)
	o := c.openOf(m.owner, access)
	if o == nil {
		return errDelay
	}
	defer o.mu.Unlock()
	was := o.sharing
	switch {
	case c.redoes(o):
	case access&o.deny != 0 || deny&o.access != 0: // an owner's own count, too (RFC 8881, 9.7)
		return errShareDenied
	default:
		if st := c.reshare(o, o.access|access, o.deny|deny); st != ok {
			return st
		}
	}
	if empty {
		st = c.resize(0)
	}
	switch {
	case st == ok:
		c.writeStateID(o.id(x))
	case was.seq == 0:
		c.statusOf(x.close(c.ctx, o))
	default:
		c.share(o, was)
	}
	return st
}
