package nfs

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
)

// This file handles the attributes of delegated files.
//
// A client can ask for a delegation that includes the access time (RFC 9754, section 5). It then
// keeps that time itself, and reports it when it returns the delegation. Without this, Linux
// fetches the access time again after it has read the file.

const (
	attrDelegatedAccess = 84
	attrDelegatedModify = 85
	attrOpenArguments   = 86

	wantTimestampsBit = 20
	wantTimestamps    = 1 << wantTimestampsBit
	// delegateReadAttrs is the type of a read delegation that includes the access time.
	delegateReadAttrs = 4

	opDelegReturn = 8
)

// delegatedTimes are the attributes that only the holder of a delegation can set.
var delegatedTimes = bitsOf(attrDelegatedAccess, attrDelegatedModify)

// putOpenArguments writes the values that OPEN accepts (RFC 9754, section 3).
// Delegated timestamps are offered only together with delegations.
func (c *compound) putOpenArguments() {
	wants := bitsOf(wantAny>>8, wantNone>>8, wantCancel>>8)
	if !c.s.delegating.disabled {
		wants.set(wantTimestampsBit)
	}
	for _, b := range []bitmap{
		bitsOf(1, 2, 3),    // access
		bitsOf(0, 1, 2, 3), // deny
		wants,
		bitsOf(claimNull, claimPrevious, claimDelegateCur, claimFH, claimDelegCurFH),
		bitsOf(0, 1, createExclusive, createExclusive41),
	} {
		b.write(c.w)
	}
}

// setDelegatedTimes implements a SETATTR of delegatedTimes. A later access time counts as a read,
// so it changes no ctime and recalls nothing.
func (c *compound) setDelegatedTimes(id stateID, m *change) status {
	if _, st := c.heldDelegation(id); st != ok {
		return st
	}
	if m.which != bitsOf(attrDelegatedAccess) { // anything else needs a write delegation
		return errInval
	}
	a, st := c.attr(&c.cur)
	if st == ok && m.Atime > a.Atime {
		c.accessed(&a)
	}
	return st
}

// checkCachedAttrs is called after the attributes of a file were read, and before they are sent. It
// withholds a new change attribute from a client that may not yet know that its delegation is revoked.
// Linux would take that value for the result of its own change, and keep the old data in its cache.
func (c *compound) checkCachedAttrs(want bitmap, ino ashlar.Inode) status {
	if c.session == nil || c.changed || !want.has(attrChange) {
		return ok
	}
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, d := range x.revoked {
		if d.ino == ino {
			return errDelay // until FREE_STATEID
		}
	}
	return ok
}

// returnsLostDelegation reports whether the next operation returns a delegation that is no longer
// valid. The attributes before it must be withheld too, but not by a delay: Linux frees no
// delegation that it is returning. After NFS4ERR_ACCESS it repeats the call without GETATTR.
func (c *compound) returnsLostDelegation() bool {
	r := xdr.NewReader(c.r.Left())
	if c.left < 2 || r.Uint32() != opDelegReturn {
		return false
	}
	_, st := c.heldDelegation(readStateID(&r))
	return st != ok && st != errOldStateID
}
