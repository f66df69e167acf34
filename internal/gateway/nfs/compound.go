package nfs

import "github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"

const (
	// operationsMax is how many operations a call may have.
	operationsMax = 64
	tagMax        = 1024
	// opIllegal answers for numbers that no operation has.
	opIllegal = 10044
)

// compound is one call: operations that are carried out in order until one fails.
type compound struct {
	request

	minor   uint32
	start   int // where the answer begins
	left    uint32
	session *session // once SEQUENCE was carried out
	slot    *slot
	replay  bool // the answer is what the slot had
	changed bool // an operation that changes was carried out

	// The saved file handle, and the state ids of it and of the current one (RFC 8881, 16.2.3.1.2).
	saved                node
	curState, savedState stateID
}

// operation is what is known of one.
type operation struct {
	do    func(*compound) status // nil: refused
	minor uint32                 // the lowest in which there is it
	// alone says that it may, and then has to, be the only one of a call without SEQUENCE.
	alone bool
	// changes says that the operation changes something: its answer is short, and sent however
	// long the whole is.
	changes bool
	// unrecorded says that the masters store no progress from which the next gateway could see that the operation was
	// done.
	unrecorded bool
}

// The operations, by number. Those of minor version 0 that are no part of later ones are refused.
var operations = [...]operation{
	3:  {do: (*compound).access, minor: 1},
	4:  {do: (*compound).close, minor: 1, changes: true},
	5:  {do: (*compound).commit, minor: 1, changes: true},
	6:  {do: (*compound).create, minor: 1, changes: true},
	7:  {minor: 1}, // DELEGPURGE
	8:  {do: (*compound).returnDelegation, minor: 1, changes: true},
	9:  {do: (*compound).getAttr, minor: 1},
	10: {do: (*compound).getFH, minor: 1},
	11: {do: (*compound).link, minor: 1, changes: true},
	12: {do: (*compound).lock, minor: 1, changes: true},
	13: {do: (*compound).testLock, minor: 1},
	14: {do: (*compound).unlock, minor: 1, changes: true},
	15: {do: (*compound).lookup, minor: 1},
	16: {do: (*compound).lookupParent, minor: 1},
	17: {do: func(c *compound) status { return c.verify(false) }, minor: 1},
	18: {do: (*compound).open, minor: 1, changes: true},
	19: {minor: 1}, // OPENATTR
	20: {minor: 1}, // OPEN_CONFIRM
	21: {do: (*compound).downgrade, minor: 1, changes: true},
	22: {do: (*compound).putFH, minor: 1},
	23: {do: (*compound).putRootFH, minor: 1}, // PUTPUBFH: the same
	24: {do: (*compound).putRootFH, minor: 1},
	25: {do: (*compound).read, minor: 1},
	26: {do: (*compound).readDir, minor: 1},
	27: {do: (*compound).readLink, minor: 1},
	28: {do: (*compound).remove, minor: 1, changes: true},
	29: {do: (*compound).rename, minor: 1, changes: true},
	30: {minor: 1}, // RENEW
	31: {do: (*compound).restoreFH, minor: 1},
	32: {do: (*compound).saveFH, minor: 1},
	33: {do: (*compound).secInfo, minor: 1},
	34: {do: (*compound).setAttr, minor: 1, changes: true},
	35: {minor: 1}, // SETCLIENTID
	36: {minor: 1}, // SETCLIENTID_CONFIRM
	37: {do: func(c *compound) status { return c.verify(true) }, minor: 1},
	38: {do: (*compound).write, minor: 1, changes: true, unrecorded: true},
	39: {minor: 1}, // RELEASE_LOCKOWNER
	40: {do: (*compound).backChannelCtl, minor: 1},
	41: {do: (*compound).bindConn, minor: 1, alone: true},
	42: {do: (*compound).exchangeID, minor: 1, alone: true, changes: true},
	43: {do: (*compound).createSession, minor: 1, alone: true, changes: true},
	44: {do: (*compound).destroySession, minor: 1, alone: true, changes: true},
	45: {do: (*compound).freeStateID, minor: 1, changes: true},
	46: {minor: 1}, // GET_DIR_DELEGATION
	47: {minor: 1}, // GETDEVICEINFO
	48: {minor: 1}, // GETDEVICELIST
	49: {minor: 1}, // LAYOUTCOMMIT
	50: {minor: 1}, // LAYOUTGET
	51: {minor: 1}, // LAYOUTRETURN
	52: {do: (*compound).secInfoNoName, minor: 1},
	53: {do: (*compound).sequence, minor: 1},
	54: {minor: 1}, // SET_SSV
	55: {do: (*compound).testStateIDs, minor: 1},
	56: {minor: 1}, // WANT_DELEGATION
	57: {do: (*compound).destroyClientID, minor: 1, alone: true, changes: true},
	58: {do: (*compound).reclaimComplete, minor: 1, changes: true},
	59: {do: (*compound).allocate, minor: 2, changes: true, unrecorded: true},
	60: {do: (*compound).copy, minor: 2, changes: true, unrecorded: true},
	61: {minor: 2}, // COPY_NOTIFY
	62: {do: (*compound).deallocate, minor: 2, changes: true, unrecorded: true},
	63: {minor: 2}, // IO_ADVISE
	64: {minor: 2}, // LAYOUTERROR
	65: {minor: 2}, // LAYOUTSTATS
	66: {minor: 2}, // OFFLOAD_CANCEL
	67: {minor: 2}, // OFFLOAD_STATUS
	68: {minor: 2}, // READ_PLUS
	69: {do: (*compound).seek, minor: 2},
	70: {minor: 2}, // WRITE_SAME
	71: {do: (*compound).clone, minor: 2, changes: true},
	72: {do: (*compound).getXattr, minor: 2},
	73: {do: (*compound).setXattr, minor: 2, changes: true},
	74: {do: (*compound).listXattrs, minor: 2},
	75: {do: (*compound).removeXattr, minor: 2, changes: true},
}

const (
	opGetAttr       = 9
	opLookup        = 15
	opLookupParent  = 16
	opOpen          = 18
	opPutFH         = 22
	opPutPubFH      = 23
	opPutRootFH     = 24
	opRestoreFH     = 31
	opSecInfo       = 33
	opSetAttr       = 34
	opBindConn      = 41
	opSecInfoNoName = 52
	opSequence      = 53
)

// run carries the call out.
func (c *compound) run() oncrpc.Status {
	tag := c.r.Opaque(tagMax)
	c.minor = c.r.Uint32()
	size := len(tag) + len(c.r.Left())
	n := c.r.Uint32()
	if c.r.Err() != nil {
		return oncrpc.MalformedArgs
	}
	c.start = c.w.Len()
	c.w.Uint32(0)
	c.w.Opaque(tag)
	count := c.w.Len()
	c.w.Uint32(0)
	st, done := ok, uint32(0)
	switch {
	case c.minor < minorLowest || c.minor > minorHighest:
		st = errMinorVersion
	case n > operationsMax:
		st = errTooManyOps
	}
	for ; st == ok && done < n && !c.replay; done++ {
		c.left, c.operation = n-done, uint8(done)
		st = c.next(done == 0, size)
	}
	if c.replay {
		return c.leave()
	}
	c.w.SetUint32(c.start, uint32(st))
	c.w.SetUint32(count, done)
	c.did.Failed = st != ok
	if c.slot != nil && c.answerable() {
		c.session.answered(c.slot, c.w.Bytes()[c.start:], c.changed)
	}
	return c.leave()
}

// next carries out one operation.
func (c *compound) next(first bool, size int) status {
	op := c.r.Uint32()
	var o *operation
	if op < uint32(len(operations)) && operations[op].minor > 0 && operations[op].minor <= c.minor {
		o = &operations[op]
	}
	if o == nil {
		c.w.Uint32(opIllegal)
		st := errOpIllegal
		if c.r.Err() != nil {
			st = errBadXDR
		}
		c.w.Uint32(uint32(st))
		return st
	}
	c.w.Uint32(op)
	at := c.w.Len()
	c.w.Uint32(0)
	st := c.mayBe(op, o, first)
	switch {
	case st != ok:
	case o.do == nil:
		st = errNotSupp
	case op == opSequence:
		st = c.begin(size)
	case o.alone:
		st = o.do(c)
	case c.cur.barred && !c.passes(op, *c.r):
		st = errWrongSec
	default:
		st = c.during(o)
	}
	if c.replay {
		return ok
	}
	if st == ok && c.r.Err() != nil {
		st = errBadXDR
	}
	if st == ok && !o.changes && c.session != nil {
		st = c.session.fits(c.slot, c.w.Len()-c.start)
	}
	if st != ok && st != errDenied {
		c.w.Truncate(at + 4)
		if op == opSetAttr {
			c.w.Uint32(0) // no attribute was set
		}
	}
	c.w.SetUint32(at, uint32(st))
	return st
}

// during executes an operation while the incarnation of the session's client cannot end.
func (c *compound) during(o *operation) status {
	x := c.session.caller
	x.busy.RLock()
	defer x.busy.RUnlock()
	switch {
	case x.ended.Err() != nil:
		return errBadSession
	case o.unrecorded && c.overtaken(): // it would come after what followed it
		return errRetryUncached
	}
	c.changed = c.changed || o.changes
	return c.unlessBegun(o.do(c))
}

// mayBe tells whether an operation may be where it is.
func (c *compound) mayBe(op uint32, o *operation, first bool) status {
	switch {
	case op == opSequence && !first:
		return errSequencePos
	case op == opBindConn && !first:
		return errNotOnlyOp
	case op == opSequence || c.session != nil:
		return ok
	case !o.alone:
		return errNotInSession
	case c.left > 1:
		return errNotOnlyOp
	}
	return ok
}
