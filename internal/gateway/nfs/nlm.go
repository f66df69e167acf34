package nfs

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The procedures of NLM 4, the lock manager of NFS 3 (RFC 1813, 6; X/Open XNFS, chapters 10 and 14).
const (
	procTest, procLock, procCancel, procUnlock, procGranted = 1, 2, 3, 4, 5
	// Each of those is also a message that has no answer, and so are its results, sent the other way.
	asMessage, asResults = 5, 10

	procShare, procUnshare, procUnmonitoredLock, procFreeAll = 20, 21, 22, 23
)

// nlmStatus is an nlm4_stats.
type nlmStatus uint32

const (
	nlmGranted  nlmStatus = 0
	nlmDenied   nlmStatus = 1
	nlmNoLocks  nlmStatus = 2
	nlmBlocked  nlmStatus = 3
	nlmLater    nlmStatus = 4 // NLM4_DENIED_GRACE_PERIOD: the one way to have a client ask again
	nlmDeadlock nlmStatus = 5
	nlmROFS     nlmStatus = 6
	nlmStale    nlmStatus = 7
	nlmFBig     nlmStatus = 8
	nlmFailed   nlmStatus = 9

	// errBlocked stands for nlmBlocked, which NFS has nothing for.
	errBlocked status = 1 << 30
)

// nlmStatuses is what clients are told, if it is not nlmFailed.
var nlmStatuses = map[status]nlmStatus{
	ok: nlmGranted, errDenied: nlmDenied, errNoSpc: nlmNoLocks, errBlocked: nlmBlocked, errDeadlock: nlmDeadlock,
	errROFS: nlmROFS, errStale: nlmStale, errBadHandle: nlmStale, errFBig: nlmFBig, errDelay: nlmLater,
}

// netobjMax is the longest name, cookie and owner, in bytes.
const netobjMax = 1024

// nlmLock is a lock as a client says it.
type nlmLock struct {
	exclusive              bool
	machine, handle, owner string
	pid                    uint32
	off, n                 uint64
}

// readWho reads what a lock and a share reservation begin with.
func (l *nlmLock) readWho(r *xdr.Reader) {
	l.machine, l.handle, l.owner = string(r.Opaque(netobjMax)), string(r.Opaque(netobjMax)), string(r.Opaque(netobjMax))
}

// read reads an nlm4_lock.
func (l *nlmLock) read(r *xdr.Reader) {
	l.readWho(r)
	l.pid, l.off, l.n = r.Uint32(), r.Uint64(), r.Uint64()
}

// write writes whether it is exclusive, and the nlm4_lock.
func (l *nlmLock) write(w *xdr.Writer) {
	w.Bool(l.exclusive)
	w.Text(l.machine)
	w.Text(l.handle)
	w.Text(l.owner)
	w.Uint32(l.pid)
	w.Uint64(l.off)
	w.Uint64(l.n)
}

// of returns the lock as the masters know it. Its owner is the process: what macOS calls the owner is its lock daemon,
// which may be started anew.
func (l *nlmLock) of(ino ashlar.Inode) wire.Lock {
	x := wire.Lock{
		Inode: ino, Class: wire.LockPOSIX, Type: wire.Shared, Start: l.off, End: wire.LockEnd, PID: l.pid,
		Owner: clientstate.Owner(fmt.Appendf(nil, "%d %s", l.pid, l.machine)),
	}
	if l.exclusive {
		x.Type = wire.Exclusive
	}
	if l.n != 0 && l.n <= wire.LockEnd-l.off {
		x.End = l.off + l.n - 1
	}
	return x
}

// nlmCall is a call about a lock or a share reservation.
type nlmCall struct {
	*request
	nlmLock
	procedure    uint32
	message      bool
	cookie       []byte
	block        bool
	nsmState     uint32 // the state of the client's NSM, 0 if it is not known
	deny, access uint32

	waiter *waiter // that it has begun
}

// serveNLM carries out a call of NLM.
func (c *request) serveNLM() oncrpc.Status {
	x := &nlmCall{request: c, procedure: c.call.Procedure}
	xid := c.call.XID
	switch p := x.procedure; p {
	case procTest, procLock, procCancel, procUnlock, procShare, procUnshare, procUnmonitoredLock:
	case procTest + asMessage, procLock + asMessage, procCancel + asMessage, procUnlock + asMessage:
		x.procedure, x.message, xid = p-asMessage, true, 0 // it is sent again with its cookie, under another number
	case procGranted + asResults:
		return c.grantAnswered()
	case procFreeAll:
		return c.restarted(false)
	default:
		return oncrpc.NoProcedure
	}
	id := c.identify(xid)
	if x.readArgs(); c.r.Err() != nil {
		return oncrpc.MalformedArgs
	}
	start := c.w.Len()
	st := c.single(id, !x.message && x.procedure != procTest, x.run)
	if x.waiter != nil { // macOS would take a grant back for the BLOCKED that came after it
		defer close(x.waiter.answered)
	}
	if !x.message || st != oncrpc.Success {
		return st
	}
	if len(c.shown()) > 0 { // clients without exports get no callback
		c.s.callBack(c.ctx, c.route(), x.procedure+asResults, c.w.Bytes()[start:])
	}
	return oncrpc.Silence
}

// readArgs reads the arguments. Whether something is reclaimed does not matter: nothing is lost with a gateway, so
// the client has it still, or gets it as anybody would.
func (c *nlmCall) readArgs() {
	r := c.r
	c.cookie = r.Opaque(netobjMax)
	switch c.procedure {
	case procShare, procUnshare:
		c.readWho(r)
		if c.deny, c.access = r.Uint32(), r.Uint32(); c.deny|c.access > shareBoth {
			r.Fail()
		}
		return
	case procLock, procCancel, procUnmonitoredLock:
		c.block = r.Bool() && c.procedure != procUnmonitoredLock // such a client takes no calls
		fallthrough
	case procTest:
		c.exclusive = r.Bool()
	}
	if c.read(r); c.procedure == procLock {
		r.Bool()
		c.nsmState = r.Uint32()
	}
}

// run carries the call out.
func (c *nlmCall) run() status {
	c.w.Opaque(c.cookie)
	at := c.w.Len()
	c.w.Uint32(0)
	ino, st := c.file()
	shares := c.procedure == procShare || c.procedure == procUnshare
	if shares {
		c.w.Uint32(0) // a sequence number that nobody reads
	}
	switch {
	case st != ok:
	case shares:
		st = c.asVisitor(func(v *visitor) status { return c.share(v, ino) })
	case c.off > wire.LockEnd:
		st = errFBig
	default:
		st = c.asLocker(c.machine, func(l *locker) status { return c.do(l, c.of(ino)) })
	}
	told, known := nlmStatuses[st]
	if !known {
		told = nlmFailed
	}
	c.w.SetUint32(at, uint32(told))
	return st
}

// file returns the file that the call is about, if the client may make it.
func (c *nlmCall) file() (_ ashlar.Inode, st status) {
	c.cur, st = c.find([]byte(c.handle))
	if c.procedure == procUnlock || c.procedure == procCancel || c.procedure == procUnshare {
		// No lease would end what a machine has of a file that is not exported to it any more.
		if st == ok || st != errBadHandle && c.call.Conn.Remote.Port() < privilegedPorts {
			return inodeOf([]byte(c.handle)), ok
		}
	}
	if st != ok {
		return 0, st
	}
	a, st := c.regular()
	switch {
	case st != ok:
	case c.exclusive && c.procedure != procTest && c.changeable() != ok:
		st = errROFS
	case wire.Share(c.access)&wire.ShareWrite != 0:
		st = c.may(&a, mayWrite, true)
	case c.may(&a, mayWrite, true) != ok:
		st = c.may(&a, mayRead, true)
	}
	return c.cur.ino, st
}

func (c *nlmCall) do(l *locker, want wire.Lock) status {
	switch c.procedure {
	case procTest:
		return c.test(l, want)
	case procCancel:
		return c.cancel(l, want)
	case procUnlock:
		want.Type = wire.Unlocked
	}
	if err := l.hear(c.ctx, c.nsmState); err != nil {
		return c.statusOf(err)
	}
	if st := c.set(l, want); c.waiter == nil {
		return st
	}
	return c.await(c.waiter)
}

func (c *nlmCall) test(l *locker, want wire.Lock) status {
	r, err := l.record.TestLock(c.ctx, want)
	if err != nil || !r.Found {
		return c.statusOf(err)
	}
	c.w.Bool(r.Lock.Type == wire.Exclusive)
	c.w.Uint32(r.Lock.PID)
	c.w.Text(r.Client[:min(len(r.Client), netobjMax)])
	c.w.Uint64(r.Lock.Start)
	if r.Lock.End == wire.LockEnd {
		c.w.Uint64(0)
	} else {
		c.w.Uint64(r.Lock.End - r.Lock.Start + 1)
	}
	return errDenied
}

// set implements LOCK and UNLOCK, but for waiting.
func (c *nlmCall) set(l *locker, want wire.Lock) status {
	p := l.enter(want)
	defer p.leave()
	if w := p.waiting(want); w != nil && c.block && !w.isDecided() { // clients ask again and again: it keeps its place
		return errBlocked
	}
	if err := p.withdraw(c.ctx, want); err != nil {
		return c.statusOf(err)
	}
	switch granted, err := l.record.SetLock(c.ctx, want, wire.NFSEntry{}); {
	case err != nil || granted:
		return c.statusOf(err)
	case !c.block:
		return errDenied
	case !c.s.mayAdd(l.kept(), waitersMax):
		return errNoSpc
	}
	c.waiter = p.wait(c.nlmLock, c.route())
	return errBlocked
}

// How long a lock is waited for before its client is told to wait for a grant instead: long enough for the masters to
// find a deadlock, and where the client does not mind, for most locks to need no call back.
const briefWait, streamWait = 100 * time.Millisecond, 2 * time.Second

// await answers a LOCK that has to wait.
func (c *nlmCall) await(w *waiter) status {
	patience := streamWait
	if c.message || c.call.Conn.Datagram() {
		patience = briefWait
	}
	select {
	case <-w.decided:
	case <-time.After(patience):
	}
	p := w.locker.enter(w.want)
	defer p.leave()
	var err error
	switch {
	case w.over:
	case !w.isDecided():
		err = w.note(c.ctx)
	default:
		if err = p.end(c.ctx, w); err == nil && (w.granted || w.err != nil) {
			return c.statusOf(w.err)
		}
	}
	if err != nil {
		return c.statusOf(err)
	}
	return errBlocked
}

// cancel implements CANCEL. It is denied where the lock may be the client's by now.
func (c *nlmCall) cancel(l *locker, want wire.Lock) status {
	p := l.enter(want)
	defer p.leave()
	w := p.waiting(want)
	if w == nil || w.told {
		return errDenied
	}
	if err := p.giveUp(c.ctx, w); err != nil || !w.granted || !w.held {
		return c.statusOf(err)
	}
	return errDenied
}
