package nfs

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/file"
)

// How files are opened here: no cache above keeps what is read and written.
const (
	readFlags  = file.Read | file.Direct
	writeFlags = file.Read | file.Write | file.Direct
)

// What an OPEN says and is told, as the RFC numbers it.
const (
	shareBoth = 3
	// wantMask is what the client says of delegations, of which there are none.
	wantMask, wantNone, wantCancel = 0xff00, 0x0400, 0x0500
	wantSignals                    = 0x30000

	claimNull, claimPrevious, claimDelegateCur, claimDelegatePrev, claimFH, claimDelegCurFH, claimDelegPrevFH = 0, 1, 2, 3, 4, 5, 6

	resultPOSIXLocks                  = 4
	delegateNone, delegateNoneBecause = 0, 3
)

// opening is an OPEN.
type opening struct {
	access, deny uint32
	owner        string
	claim        uint32
	creation
}

// readOpen reads the arguments of OPEN.
func (c *compound) readOpen() (o opening, st status) {
	r := c.r
	r.Uint32() // a sequence number of minor version 0
	o.access, o.deny = r.Uint32(), r.Uint32()
	r.Uint64()
	o.owner = string(r.Opaque(opaqueMax))
	if o.create = r.Uint32() == 1; o.create {
		o.how = r.Uint32()
		if o.exclusive() {
			o.readVerifier(r)
		}
		if o.how != createExclusive {
			o.set, st = c.readChange()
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
		r.Fixed(16)
		o.name, named = c.name()
	case claimDelegCurFH:
		r.Fixed(16)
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
	case o.access&shareBoth == 0, o.access&^(shareBoth|wantMask|wantSignals) != 0, o.deny > shareBoth:
		return o, errInval
	case o.claim == claimPrevious:
		return o, errNoGrace
	case o.claim != claimNull && o.claim != claimFH:
		return o, errNotSupp
	case o.deny != 0:
		// It would have to hold at every gateway.
		return o, errNotSupp
	}
	return o, ok
}

// open implements OPEN.
func (c *compound) open() status {
	o, st := c.readOpen()
	if st != ok {
		return st
	}
	flags := readFlags
	if o.access&shareWrite != 0 {
		flags = writeFlags
	}
	dir := c.cur
	told := func() { // by its handle: nothing is known of a directory
		c.w.Bool(false)
		c.w.Uint64(0)
		c.w.Uint64(0)
	}
	var h *file.Handle
	var set bitmap
	if o.claim == claimFH {
		if o.create {
			return errInval
		}
		h, st = c.openCurrent(&o, flags, false) // Linux leaves the check to the server
	} else {
		if _, st := c.directory(); st != ok {
			return st
		}
		if c.cur.above != nil {
			return errROFS
		}
		if told, st = c.changing(&dir); st != ok {
			return st
		}
		h, set, st = c.openNamed(&o, flags)
	}
	if st != ok {
		return st
	}
	id, kept, st := c.opened(&o, h)
	if !kept {
		_ = h.Release(context.WithoutCancel(c.ctx))
	}
	if st != ok {
		return st
	}
	c.writeStateID(id)
	told()
	c.w.Uint32(resultPOSIXLocks)
	set.write(c.w)
	switch want := o.access & wantMask; want {
	case 0:
		c.w.Uint32(delegateNone)
	default:
		c.w.Uint32(delegateNoneBecause)
		switch want {
		case wantNone:
			c.w.Uint32(0) // WND4_NOT_WANTED
		case wantCancel:
			c.w.Uint32(7) // WND4_CANCELLED
		default:
			c.w.Uint32(2) // WND4_RESOURCE
			c.w.Bool(false)
		}
	}
	return ok
}

// openNamed opens or makes a file in the current directory, and makes it the current one.
func (c *compound) openNamed(o *opening, flags file.Flags) (h *file.Handle, set bitmap, st status) {
	if h, set, st = c.findOrCreate(&o.creation, flags); st != ok || h != nil {
		return h, set, st
	}
	h, st = c.openCurrent(o, flags, o.exclusive())
	if st == ok && o.empties() && o.access&shareWrite != 0 {
		if st = c.statusOf(h.Truncate(c.ctx, 0)); st != ok {
			_ = h.Release(c.ctx)
		}
		set = bitsOf(attrSize)
	}
	return h, set, st
}

// openCurrent opens the current file. trusted says that its owner may whatever the mode says.
func (c *compound) openCurrent(o *opening, flags file.Flags, trusted bool) (*file.Handle, status) {
	a, st := c.regular()
	if st != ok {
		return nil, st
	}
	if o.access&shareWrite != 0 {
		st = c.may(&a, mayWrite, trusted)
	}
	if st == ok && o.access&1 != 0 {
		if st = c.may(&a, mayRead, trusted); st == errAccess { // a program that may only be executed is read for that
			st = c.may(&a, mayExec, trusted)
		}
	}
	if st != ok {
		return nil, st
	}
	h, err := c.cur.export.fs.Open(c.ctx, c.cur.checked(), c.cur.ino, flags)
	return h, c.statusOf(err)
}

// opened notes that the current file is open, and returns what stands for that, and whether h is kept for it.
func (c *compound) opened(o *opening, h *file.Handle) (id stateID, kept bool, st status) {
	x := c.session.caller
	key := opened{c.cur.export.volume, c.cur.ino, o.owner}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.gone {
		return stateID{}, false, errBadSession
	}
	was := x.opens[key]
	if was == nil {
		if len(x.states) >= statesMax {
			return stateID{}, false, errDelay
		}
		was = &open{
			number: c.s.number(), key: key, below: place{key.volume, c.cur.export.root}, from: c.call.Conn.Remote,
			fs: c.cur.export.fs, locks: map[string]*locking{},
		}
		x.opens[key], x.states[was.number] = was, was
	}
	was.access |= o.access & shareBoth
	kept = was.add(h, o.access&shareWrite != 0)
	return c.advance(was, was.number), kept, ok
}

// statesMax is how many files and locks a client may have.
const statesMax = 1 << 16

// add takes a handle in, unless there is one for the same already.
func (o *open) add(h *file.Handle, write bool) bool {
	i := 0
	if write {
		i = 1
	}
	o.files.mu.Lock()
	defer o.files.mu.Unlock()
	if o.files.by[i] != nil {
		return false
	}
	o.files.all = append(o.files.all, h)
	o.files.by[i] = h
	return true
}

// downgrade implements OPEN_DOWNGRADE.
func (c *compound) downgrade() status {
	id := readStateID(c.r)
	c.r.Uint32()
	access, deny := c.r.Uint32()&shareBoth, c.r.Uint32()
	if c.r.Err() != nil {
		return errBadXDR
	}
	o, l, st := c.stateOf(id)
	switch {
	case st != ok:
		return st
	case l != nil:
		return errBadStateID
	}
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	if access == 0 || access&^o.access != 0 || deny != 0 {
		return errInval
	}
	o.access = access
	c.writeStateID(c.advance(o, o.number))
	return ok
}

// close implements CLOSE.
func (c *compound) close() status {
	c.r.Uint32()
	id := readStateID(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	o, l, st := c.stateOf(id)
	switch {
	case st != ok:
		return st
	case l != nil:
		return errBadStateID
	}
	x := c.session.caller
	x.mu.Lock()
	if x.opens[o.key] != o { // closed twice at once
		x.mu.Unlock()
		return errBadStateID
	}
	done := x.take(o)
	x.mu.Unlock()
	done(c.ctx)
	c.writeStateID(stateID{seq: ^uint32(0)})
	c.curState = stateID{}
	return ok
}
