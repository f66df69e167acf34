package nfs

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A read delegation lets a client open and read a file from its cache without asking (RFC 8881,
// 10.4). The masters store it before the client gets it, and hold back every conflicting operation
// until its note is deleted. This file grants delegations and takes them back. recall.go has the rest.
const (
	// clientDelegationsMax and gatewayDelegationsMax limit the delegations of one client, and of all
	// clients of a gateway.
	clientDelegationsMax  = 1 << 14
	gatewayDelegationsMax = 1 << 18

	// leaseMargin allows for a client whose clock runs slower than the gateway's.
	leaseMargin = 3 * time.Second

	// The delegation types in the reply to OPEN, and the reasons for granting none.
	delegateNone, delegateRead, delegateNoneBecause                = 0, 1, 3
	whyNotWanted, whyContention, whyResource, whyType, whyCanceled = 0, 1, 2, 3, 7
)

// delegating is a gateway's settings and counters for delegations.
type delegating struct {
	disabled bool // by the configuration

	clientMax, gatewayMax int
	lease, returnTime     time.Duration // see recall.go
	counts                *meter.Delegations
	stop                  func() // ends the watch for recalls

	mu      sync.Mutex
	held    int // at the last count, plus the requests since
	counted time.Time
}

// delegation is a client's read delegation of a file.
type delegation struct {
	number uint64
	ino    ashlar.Inode
	handle []byte
	below  place          // the export through which it was granted
	from   netip.AddrPort // the client's address at that time
	grant  grantingCall

	mu sync.Mutex // held while its note changes

	recallState // guarded by caller.mu
}

// grantingCall identifies the OPEN that granted a delegation. It is zero if an earlier owner granted it.
type grantingCall struct {
	session *session
	slot    *slot
	seq     uint32
}

func (d *delegation) id(x *caller) stateID { return x.stateID(opened{ino: d.ino}, d.number, 1) }

// fields codes the note of a delegation. The masters read the inode (wire.ShareDelegation).
func (d *delegation) fields(c *wire.Codec) {
	wire.U64(c, &d.ino)
	wire.Blob(c, &d.handle, opaqueMax)
	codeOrigin(c, &d.below, &d.from)
}

// note returns the note of a delegation that the masters enforce, or of one that is revoked.
func (d *delegation) note(enforced bool) wire.NFSEntry {
	n := wire.NFSEntry{Key: d.number, Value: encodeNote(noteDelegation, d.fields)}
	if enforced {
		n.Access = wire.ShareDelegation
	}
	return n
}

// loadDelegation adds the delegation of a note, if it is one.
//
// The masters may have stored a delegation although the gateway saw an error, so a file can have several.
// The client can hold only the newest delegation. The older delegations end when they are recalled.
func (x *caller) loadDelegation(n wire.NFSEntry) {
	d := &delegation{number: n.Key}
	if !decodeNote(n.Value, noteDelegation, d.fields) {
		return
	}
	x.states[d.number] = d
	if n.Delegated() == 0 {
		x.markRevoked(d)
	} else if other := x.delegations[d.ino]; other == nil || other.number < d.number {
		x.delegations[d.ino] = d
	}
}

// startDelegating sets the defaults, and starts to watch for recalls.
func (s *Server) startDelegating() {
	g := &s.delegating
	g.clientMax, g.gatewayMax, g.lease, g.returnTime = clientDelegationsMax, gatewayDelegationsMax, clientstate.Lease+leaseMargin, clientstate.Lease/2
	g.counts = new(meter.Delegations)
	ctx, cancel := context.WithCancel(context.Background())
	var watch sync.WaitGroup
	g.stop = func() { cancel(); watch.Wait() }
	watch.Go(func() { s.records.WatchRecalls(ctx, s.recallByKey) })
}

// eachCaller calls f, with caller.mu held, for every NFS 4 client.
func (s *Server) eachCaller(f func(*caller)) {
	for _, rec := range s.records.Records() {
		if x := callerOf(rec); x != nil {
			x.mu.Lock()
			f(x)
			x.mu.Unlock()
		}
	}
}

// callerOf returns the confirmed NFS 4 client of a record, or nil.
func callerOf(rec *clientstate.Record) *caller {
	if l, is := rec.State.(*client4); is {
		return l.now.Load()
	}
	return nil
}

// heldDelegations counts the delegations of all clients.
func (s *Server) heldDelegations() (n int) {
	s.eachCaller(func(x *caller) { n += len(x.delegations) })
	return n
}

// belowDelegationLimit reports whether the gateway may grant another delegation. No caller.mu may be held.
func (s *Server) belowDelegationLimit() bool {
	g := &s.delegating
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.counted) > censusAge {
		g.held, g.counted = s.heldDelegations(), time.Now()
	}
	if g.held >= g.gatewayMax {
		return false
	}
	g.held++
	return true
}

// writeDelegation ends the reply to an OPEN in a directory, with a delegation if possible.
func (c *compound) writeDelegation(o *opening, dir *node) status {
	want := o.access & wantMask
	d, why, st := c.delegate(o, dir)
	switch {
	case st != ok:
		return st
	case d != nil:
		if o.access&wantTimestamps != 0 && c.minor >= 2 {
			c.w.Uint32(delegateReadAttrs)
		} else {
			c.w.Uint32(delegateRead)
		}
		d.id(c.session.caller).write(c.w)
		for range 5 { // not recalled; an ACE that allows nobody anything, so clients ask with ACCESS
			c.w.Uint32(0)
		}
	case want == 0:
		c.w.Uint32(delegateNone)
	default:
		c.w.Uint32(delegateNoneBecause)
		if c.w.Uint32(why); why == whyContention || why == whyResource {
			c.w.Bool(false) // the server does not signal when one is available
		}
	}
	return ok
}

// delegate grants a delegation of the current file, or returns the reason why not.
func (c *compound) delegate(o *opening, dir *node) (_ *delegation, why uint32, _ status) {
	switch want := o.access & wantMask; {
	case want == wantNone:
		return nil, whyNotWanted, ok
	case want == wantCancel:
		return nil, whyCanceled, ok
	case want == wantWrite || o.access&shareBoth != uint32(wire.ShareRead) || c.s.delegating.disabled:
		return nil, whyType, ok
	case o.deny != 0 || o.create || o.returning() || c.session.former:
		return nil, whyContention, ok
	}
	d := c.addDelegation()
	if d == nil {
		return nil, whyResource, ok
	}
	defer d.mu.Unlock()
	var parent ashlar.Inode
	if o.claim == claimNull && dir.export != nil { // a client trusts the name, too
		parent = dir.ino
	}
	granted, err := c.record.Delegate(c.ctx, d.note(true), parent, o.name)
	if granted {
		c.s.delegating.counts.Granted.Add(1)
		return d, 0, ok
	}
	c.session.caller.removeDelegation(d)
	if clientstate.Unsure(err) {
		return nil, 0, c.statusOf(err)
	}
	return nil, whyContention, ok
}

// addDelegation adds a delegation of the current file, with its mu held. It returns nil if the client
// may not have one. A client that has one gets no second, because it may be returning the first.
func (c *compound) addDelegation() *delegation {
	x := c.session.caller
	allowed := func() bool {
		return x.callbackSession() != nil && x.delegations[c.cur.ino] == nil && len(x.revoked) == 0 &&
			len(x.delegations) < c.s.delegating.clientMax && c.s.mayAdd(len(x.states), statesMax/2)
	}
	x.mu.Lock()
	may := allowed()
	x.mu.Unlock()
	if !may || !c.s.belowDelegationLimit() {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if !allowed() {
		return nil
	}
	d := &delegation{
		number: x.record.Number() << accessBits, ino: c.cur.ino, handle: c.s.handle(&c.cur),
		below: c.cur.export.origin(), from: c.call.Conn.Remote, grant: grantingCall{c.session, c.slot, c.slot.seq},
	}
	d.mu.Lock()
	x.states[d.number], x.delegations[d.ino], x.recalledAll = d, d, false
	return d
}

// hasOpens reports whether the client has state other than delegations. A client cannot return a
// delegation whose grant it never received, so delegations alone do not keep it from unmounting.
func (x *caller) hasOpens() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range x.states {
		if _, is := s.(*delegation); !is {
			return true
		}
	}
	return false
}

// removeDelegation forgets a delegation.
func (x *caller) removeDelegation(d *delegation) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.states, d.number)
	delete(x.recalled, d.number)
	delete(x.revoked, d.number)
	if x.delegations[d.ino] == d {
		delete(x.delegations, d.ino)
	}
}

// endDelegation deletes a delegation that the client no longer trusts.
func (x *caller) endDelegation(ctx context.Context, d *delegation) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := x.record.Put(ctx, wire.NFSEntry{Key: d.number}); err != nil {
		return err
	}
	x.removeDelegation(d)
	return nil
}

// delegationOf returns the delegation of the current file that a state id stands for. It returns
// nil and ok if the id stands for no delegation.
func (c *compound) delegationOf(id stateID) (*delegation, status) {
	x := c.session.caller
	x.mu.Lock()
	defer x.mu.Unlock()
	d, is := x.states[id.number].(*delegation)
	switch _, st := x.find(id); {
	case !is:
		return nil, ok
	case c.cur.none():
		return nil, errNoFileHandle
	case st != ok:
		return nil, st
	case d.ino != c.cur.ino:
		return nil, errBadStateID
	}
	return d, ok
}

// heldDelegation is delegationOf for a state id that must stand for a delegation.
func (c *compound) heldDelegation(id stateID) (*delegation, status) {
	d, st := c.delegationOf(c.actual(id))
	if d == nil && st == ok {
		st = errBadStateID
	}
	return d, st
}

func (c *compound) returnDelegation() status {
	id := readStateID(c.r)
	if c.r.Err() != nil {
		return errBadXDR
	}
	d, st := c.heldDelegation(id)
	if st != ok {
		return st
	}
	return c.statusOf(c.session.caller.endDelegation(c.ctx, d))
}

// clearForOpen checks the delegation that an OPEN presents, and recalls those that conflict with it.
func (c *compound) clearForOpen(o *opening) status {
	if o.returning() {
		if _, st := c.heldDelegation(o.delegation); st != ok {
			return st
		}
	}
	if wire.Share(o.access)&wire.ShareWrite == 0 || c.cur.export.fs.Holds(c.cur.ino) == wire.LeaseExclusive {
		return ok // an exclusive lease proves that there are none
	}
	return c.statusOf(c.record.RecallDelegations(c.ctx, c.cur.ino))
}
