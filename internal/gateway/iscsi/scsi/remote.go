package scsi

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
)

// Remote leads to the gateway that has the device of a logical unit, from one that
// has not. A Unit with a Remote answers by itself what it is and which ports there
// are, keeps the task sets and unit attentions of its own nexuses, and sends all
// else there.
type Remote interface {
	// Do has something done there and returns when it is over: nothing of it
	// happens later, whatever the error (I-7). It fails with ErrMoved when the
	// device has come here, with ashlar.OutcomeUnknown when it is not known whether
	// it was done, and with any other error when it was not: ashlar.Unreachable if
	// initiators had better use another path.
	Do(ctx context.Context, r *Request) (*Answer, error)
	// Read fills p with what is at off, for the READ c of a nexus at a target, if this
	// gateway may do so just now: with what the device's would have answered. If it
	// returns false nothing was read, and Do has to be asked.
	Read(ctx context.Context, target string, c *Command, p []byte, off uint64) bool
	// Reaches tells whether Do would not fail with ashlar.Unreachable at once.
	Reaches() bool
}

// ErrMoved is the error of a device that another gateway has now. What was asked of
// it did not happen.
var ErrMoved = ashlar.E("logical unit", ashlar.Busy, "", errors.New("the image has moved to another gateway"))

// Action is what a Request asks for.
type Action uint8

// The actions. They are sent between gateways: do not renumber.
const (
	Execute Action = 1 // Command
	Lose    Action = 2 // the nexus is gone
	Reset   Action = 3 // the logical unit, with the Code to tell; the nexus asked for it
	Look    Action = 4 // at the State
	Backlog Action = 5 // report the delay of the I/O limits; the gateway replies, not the Unit
)

// Request is what a gateway asks of the one that has the device.
type Request struct {
	Action Action
	// Target and Nexus are whose command it is.
	Target string
	Nexus  NexusID
	// Revision is that of the State that is known where the command came from. If
	// there is a later one the command is not executed, but answered with that: the
	// nexus may have to be told of something first.
	Revision uint64
	Command  *Command
	Code     uint16
	// Lost is how many changes its gateway has sent here that were not answered: one of
	// them may still come, and this one be its repetition.
	Lost uint64
	// Gateway and Incarnation identify the sender. A nexus at a floating address keeps its ID on another gateway.
	Gateway     string
	Incarnation uint64
	// Still reports whether the sender is still connected. It is called just before a write executes. nil means yes.
	Still func() bool
}

// AnyRevision is the Revision of a request that needs no State to be known.
const AnyRevision = ^uint64(0)

// Changes tells whether a command does something that can be noticed afterwards.
func (r *Request) Changes() bool {
	if r.Action != Execute {
		return r.Action != Look
	}
	o, f := find(r.Command.CDB)
	return f == nil && (o.flags&(changes|keeps) != 0)
}

// Delegable reports whether the request is a READ, which another gateway may execute under a read delegation.
func (r *Request) Delegable() bool {
	if r.Action != Execute {
		return false
	}
	o, f := find(r.Command.CDB)
	return f == nil && o.flags&delegable != 0
}

// Repeatable tells whether a command may as well be executed twice.
func (r *Request) Repeatable() bool {
	if r.Action != Execute {
		return true
	}
	o, f := find(r.Command.CDB)
	return f == nil && o.flags&keeps == 0 && o.code() != opCompareAndWrite
}

// Answer is what came of a Request.
type Answer struct {
	Result
	// Stale: nothing was done, because of a later State.
	Stale bool
	// State is the encoded State if it is later than the one that is known.
	State []byte
}

// SetRemote says where the device is: behind r, or here if r is nil. Then the unit
// takes over the State that the last owner left. When it returns this unit is not
// changing the State any more, if another's is to.
func (u *Unit) SetRemote(ctx context.Context, r Remote) error {
	select {
	case u.changing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-u.changing }()
	if r != nil {
		u.remote.Store(&r)
		return nil
	}
	if _, err := u.load(ctx); err != nil {
		return err
	}
	u.changes.Renew()
	u.lossReports.reset()
	u.remote.Store(nil)
	return nil
}

// load takes in the State that is kept, and returns what to wait for. The token of
// changing must be held.
func (u *Unit) load(ctx context.Context) (wait []<-chan struct{}, err error) {
	b, err := u.stateStore.Load(ctx)
	if err != nil {
		return nil, err
	}
	s, err := u.decode(b)
	if err != nil {
		return nil, err
	}
	return u.adopt(s), nil
}

// Reload has the unit go by what is kept, which others than its owner may have changed:
// of a drive whose medium is changed the gateway that had the last one, until it knows.
// It returns when the commands that this aborts have ended.
func (u *Unit) Reload(ctx context.Context) error {
	select {
	case u.changing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	wait, err := u.load(ctx)
	<-u.changing
	waitAll(wait)
	return err
}

// SetActive says which port group leads to the device directly: that is in the state
// Optimized, the others are not (SPC-4 §5.16.2.4). 0: all are as Target.SetGroups
// has it. Initiators are told.
func (u *Unit) SetActive(group uint16) {
	if u.active.Swap(uint32(group)) != uint32(group) {
		u.attend(nil, codeAccessStateChanged)
	}
}

// Serve does what another gateway asks for of a unit whose device is here. What is
// in the answer is good until release is called. The error is ErrMoved if the device
// is not here.
func (u *Unit) Serve(ctx context.Context, r *Request) (a *Answer, release func(), err error) {
	release = func() {}
	if u.remote.Load() != nil {
		return nil, release, ErrMoved
	}
	if r.Revision != AnyRevision && r.Revision > u.state.Load().Revision { // who asks knows more
		if err := u.Reload(ctx); err != nil {
			return nil, release, err
		}
	}
	a = new(Answer)
	switch r.Action {
	case Execute:
		a, release, err = u.serveCommand(ctx, r)
	case Lose:
		err = u.Lost(ctx, func(id NexusID) bool { return id == r.Nexus })
	case Reset:
		err = u.reset(ctx, nil, r.Nexus, code(r.Code))
	case Look:
	default:
		err = ashlar.E("logical unit", ashlar.Unsupported, "", nil)
	}
	if s := u.state.Load(); err == nil && s.Revision > r.Revision {
		a.State = s.Append(nil)
	}
	return a, release, err
}

// abroad is the target of nexuses of other gateways.
var abroad = NewTarget("")

// serveCommand executes a command as that of a nexus which is there for it alone:
// unit attentions and the order of tasks are kept where the command came from.
func (u *Unit) serveCommand(ctx context.Context, r *Request) (*Answer, func(), error) {
	n := &Nexus{target: abroad, id: r.Nexus, way: wayOf(r)}
	n.paths.Store(new([]*path))
	p := &path{nexus: n, unit: u, forwarded: true}
	u.mu.Lock()
	u.paths[p] = struct{}{} // so that who preempts the nexus aborts the command
	u.mu.Unlock()
	defer func() {
		u.mu.Lock()
		delete(u.paths, p)
		u.mu.Unlock()
	}()
	if r.Revision < u.state.Load().Revision { // looked at when nothing can be missed any more
		return &Answer{Stale: true}, func() {}, nil
	}
	c := *r.Command
	c.Attr = Simple
	t := newTask(n, &c)
	t.still = r.Still
	p.enter(t)
	result, ok := t.Run(ctx)
	switch {
	case t.moved:
		t.Release()
		return nil, func() {}, ErrMoved
	case !ok:
		t.Release()
		return nil, func() {}, ashlar.E("logical unit", ashlar.Canceled, "", errors.New("the SCSI command was aborted before it could run"))
	}
	return &Answer{Result: result}, t.Release, nil
}

// readDelegated serves a READ under a read delegation. On any failure it returns false, and the owner decides. The
// delegation covers the State that is known when the data has arrived, so the command must have been checked against
// that State.
func (t *Task) readDelegated(r Remote) bool {
	if t.path.conflicts(reads) || t.mediumFor(loaded) != nil {
		return false
	}
	done := false // it may be a read of nothing
	f := t.readBy(func(p []byte, off uint64) *fault {
		done = r.Read(t.ctx, t.nexus.target.name, t.cmd, p, off) && t.unit.state.Load() == t.known
		return nil
	})
	return done && f == nil
}

// delegate has the owner of the device execute the command.
func (t *Task) delegate(r Remote, o *operation) *fault {
	q := &Request{Action: Execute, Target: t.nexus.target.name, Nexus: t.nexus.id, Command: t.cmd}
	for s := t.known; ; s = t.unit.state.Load() {
		if t.missedAbort(o, s) {
			return faultBusy
		}
		q.Revision = s.Revision
		a, err := r.Do(t.ctx, q)
		if err != nil {
			return t.notDone(q, err)
		}
		if err := t.unit.learn(a.State); err != nil {
			return failed(t.ctx, err, false)
		}
		if !a.Stale {
			t.result = a.Result
			return nil
		}
		if t.ctx.Err() != nil {
			return faultAborted
		}
		if o.flags&attended == 0 {
			if f := t.path.attend(); f != nil {
				return f
			}
		}
	}
}

// missedAbort reports whether a change may have waited on this gateway during a reset or PREEMPT AND ABORT,
// which the owner applies only to the commands that it has. The change may also be newer, so it gets BUSY.
func (t *Task) missedAbort(o *operation, s *State) bool {
	return o.flags&(changes|keeps) != 0 && t.abortedIn(s)
}

// abortedIn reports whether s has an abort for the task's nexus that was unknown at the task's arrival.
func (t *Task) abortedIn(s *State) bool {
	return s.Revision != t.arrival && s.Aborts(t.nexus.id, t.arrival)
}

// notDone says what it comes to that the owner gave no answer. BUSY has initiators
// try again; where a second time would not be as good as the first they are told
// more. Where it would be no better either, they use another path, or come back when
// REPORT TARGET PORT GROUPS says so (SPC-4 §5.16.2.4.6).
func (t *Task) notDone(q *Request, err error) *fault {
	switch {
	case t.ctx.Err() != nil:
		return faultAborted
	case errors.Is(err, ErrMoved):
		return faultMoved
	case ashlar.KindOf(err) == ashlar.OutcomeUnknown && !q.Repeatable():
		return check(keyAbortedCommand, codeNoCommunication)
	case ashlar.KindOf(err) == ashlar.Unreachable:
		return check(keyNotReady, codeAccessStateTransition)
	}
	return faultBusy
}

// learn takes in a State that another gateway made, if there is one.
func (u *Unit) learn(value []byte) error {
	if len(value) == 0 {
		return nil
	}
	s, err := DecodeState(value)
	if err == nil {
		u.adopt(s)
	}
	return err
}

// look asks the owner of the device for the State.
func (u *Unit) look(ctx context.Context) error {
	for r := u.remote.Load(); r != nil; r = u.remote.Load() {
		a, err := (*r).Do(ctx, &Request{Action: Look, Revision: u.state.Load().Revision})
		if err == nil {
			return u.learn(a.State)
		}
		if !errors.Is(err, ErrMoved) || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// loseAt has the owner of the device give up what nexuses held that are gone.
func (u *Unit) loseAt(ctx context.Context, r Remote, gone func(NexusID) bool) error {
	s := u.state.Load()
	for _, id := range slices.Concat([]NexusID{s.Reserved}, s.Prevented) {
		if id.Initiator == "" || !gone(id) {
			continue
		}
		a, err := r.Do(ctx, &Request{Action: Lose, Nexus: id, Revision: s.Revision})
		if err != nil {
			return err
		}
		if err := u.learn(a.State); err != nil {
			return err
		}
	}
	return nil
}

// resetAt has the owner of the device reset the unit.
func (u *Unit) resetAt(ctx context.Context, r Remote, by NexusID, c code) error {
	a, err := r.Do(ctx, &Request{Action: Reset, Nexus: by, Code: uint16(c), Revision: u.state.Load().Revision})
	if err != nil {
		return err
	}
	return u.learn(a.State)
}

type copyKey struct{}

// CopyOf returns the unit that EXTENDED COPY reads or writes with a context, or nil for other commands.
// Those are forwarded as a whole.
func CopyOf(ctx context.Context) *Unit {
	if t, ok := ctx.Value(copyKey{}).(*Task); ok && t != nil {
		return t.unit
	}
	return nil
}

// ForwardCopy sends one READ or WRITE of an EXTENDED COPY to the owner of CopyOf(ctx).
// A write fails if a reset or PREEMPT AND ABORT may have aborted the copy there.
func ForwardCopy(ctx context.Context, r Remote, c *Command) (*Answer, error) {
	t := ctx.Value(copyKey{}).(*Task)
	c.Since, c.Waiter = t.cmd.Since, t.cmd.Waiter
	for q := (&Request{Action: Execute, Nexus: t.nexus.id, Revision: AnyRevision, Command: c}); ; {
		if s := t.unit.state.Load(); q.Changes() {
			if q.Revision = s.Revision; t.abortedIn(s) {
				return nil, ashlar.E("copy", ashlar.Busy, "", errors.New("a reset or preemption has aborted the copy"))
			}
		}
		a, err := r.Do(ctx, q)
		if err != nil || !a.Stale {
			return a, err
		}
		if err := t.unit.learn(a.State); err != nil {
			return nil, err
		}
	}
}
