package masterconn

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// operation is one call of Do.
type operation struct {
	c       *Conn
	s       *session // it is numbered under, nil while it is not
	seq     uint64
	maybe   bool // it may have been evaluated under s
	changes bool
}

// Do does one operation for cred and decodes its answer into reply. A change
// takes effect once (I-3), however often it has to be sent; reads are simply
// repeated. What the masters cannot do now is tried until ctx ends. Errors
// are the operation's own result, or Timeout or Canceled when ctx ended, in
// which case a change may or may not have taken effect, or OutcomeUnknown
// when the session had expired while it was under way; of a change that outlives its
// session (wire.Outlives) it is found out then, and it is made if it was not.
func (c *Conn) Do(ctx context.Context, cred ashlar.Cred, body, reply wire.Message) error {
	return c.doIn(ctx, 0, cred, body, reply)
}

// DoIn is Do for what makes sense in one session only, such as changing what
// that holds: when it is over the error is NoSession, and no other session has
// sent anything. For a change that outlives its session, NoSession also means that
// the change was not applied.
func (c *Conn) DoIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) error {
	if in == 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.refused != nil {
			return c.refused
		}
		return ashlar.E("session", ashlar.NoSession, "", nil)
	}
	return c.doIn(ctx, in, cred, body, reply)
}

func (c *Conn) doIn(ctx context.Context, in ashlar.SessionID, cred ashlar.Cred, body, reply wire.Message) (err error) {
	o := operation{c: c, changes: wire.Changes(body)}
	m := &wire.Operation{Cred: cred, Leases: c.cfg.Leases != nil, S3Client: s3ClientOf(ctx), Body: body}
	defer func() {
		s := o.s
		if o.finish(); err != nil && ctx.Err() != nil && o.maybe && s != nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			s.abandonedIn = max(s.abandonedIn, m.Generation)
			c.kick()
		}
	}()
	if a := ActingIn(ctx); a != nil && wire.AllowedOnBehalf(body) {
		in, m.For = a.Gateway, a.OnBehalf
	}
	b := newBackoff()
	for {
		s, v, err := c.ready(ctx)
		if err != nil {
			return err
		}
		if o.maybe && o.s != s && wire.Outlives(body) {
			if done, err := o.find(ctx, reply); done || err != nil {
				return err
			}
		}
		if in != 0 && s.id != in {
			return ashlar.E("session", ashlar.NoSession, fmt.Sprint(uint64(in)), nil)
		}
		if ok, err := o.number(ctx, s); err != nil {
			return err
		} else if !ok {
			continue
		}
		c.mu.Lock()
		// I-7: a hello that no leader has accepted could still arrive in a later term, followed by this request.
		m.Session, m.Generation, m.Lowest, m.Seq = s.id, s.accepted, s.operations.Lowest(), o.seq
		c.mu.Unlock()
		err = c.send(ctx, v, m, reply)
		if err == nil {
			return nil
		}
		if wire.IsDelegated(err) && (!o.maybe || !o.changes) {
			// No attempt has had an effect. A recall can take a minute, so the operation gives up its
			// sequence number, which would hold up the session's window. NFS clients retry by themselves.
			if o.finish(); ActingIn(ctx) != nil || !b.Wait(ctx, c.clock) {
				return endOf(ctx, err)
			}
			continue
		}
		if !o.again(ctx, s, m.Generation, v, err) {
			return endOf(ctx, err)
		}
		if !b.WaitOr(ctx, c.clock, c.leader.after(v)) {
			return endOf(ctx, err)
		}
	}
}

// ready returns the session and the leader that it said hello to.
func (c *Conn) ready(ctx context.Context) (*session, *view, error) {
	for {
		c.mu.Lock()
		v := c.leader.view()
		s, closed, refused, changed := c.now, c.closed, c.refused, c.changed
		said := s != nil && v != nil && !s.owesHello(v)
		c.mu.Unlock()
		switch {
		case closed:
			return nil, nil, errClosed
		case refused != nil:
			return nil, nil, refused
		case said:
			return s, v, nil
		}
		c.kick()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, nil, endOf(ctx, errNoSession)
		}
	}
}

// number gives a change its sequence under s. False says to try again.
func (o *operation) number(ctx context.Context, s *session) (bool, error) {
	if !o.changes || o.s == s {
		return true, nil
	}
	if o.s != nil {
		if o.maybe {
			return false, ashlar.E("operation", ashlar.OutcomeUnknown, fmt.Sprintf("session %d", o.s.id),
				errors.New("the session expired while the request was in progress"))
		}
		o.finish()
	}
	seq, err := s.operations.Begin(ctx)
	if err != nil || seq == 0 {
		return false, err
	}
	o.s, o.seq = s, seq
	return true, nil
}

// find asks what became of o under an expired session, and takes in its answer
// if it was done.
func (o *operation) find(ctx context.Context, reply wire.Message) (done bool, err error) {
	var r wire.OutcomeReply
	if err := o.c.Do(ctx, ashlar.Cred{Checked: true}, &wire.Outcome{Session: o.s.id, Seq: o.seq}, &r); err != nil {
		return false, err
	}
	if !r.Done {
		o.maybe = false
		return false, nil
	}
	return true, wire.Decode(r.Result, reply)
}

// finish ends the sequence that o has.
func (o *operation) finish() {
	if o.s != nil {
		o.s.operations.Finish(o.seq)
		o.s, o.seq = nil, 0
	}
}

// again tells whether an attempt is to be repeated.
func (o *operation) again(ctx context.Context, s *session, helloNumber uint64, v *view, err error) bool {
	c := o.c
	switch {
	case errors.Is(err, ashlar.NoSession):
		// Refused without being looked at. Whether the session has expired or only
		// the hello of this request is too old, a hello tells.
		c.mu.Lock()
		s.needHello = s.needHello || s.helloNumber == helloNumber
		c.mu.Unlock()
		c.kick()
		return ctx.Err() == nil
	case errors.Is(err, ashlar.NotReady): // the leader may want a hello
		c.mu.Lock()
		now := c.clock.Now()
		ask := now.Sub(s.asked) >= askEvery
		if ask {
			s.doubted, s.asked = true, now
		}
		c.mu.Unlock()
		if ask {
			c.kick()
		}
	}
	if !errors.Is(err, rpc.ErrNotSent) {
		o.maybe = true
	}
	return c.leader.again(ctx, v, err)
}
