package masterconn

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
)

// keep renews the session, says hello to every new leader, and opens another
// session when this one expires.
func (c *Conn) keep(ctx context.Context) {
	defer close(c.ended)
	c.mu.Lock()
	every := c.every
	c.mu.Unlock()
	ticker := c.clock.NewTicker(every)
	defer ticker.Stop()
	due := false
	c.kick() // to know which leader it is that others may follow
	var another <-chan struct{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			due = true
		case <-c.kicked:
		case <-another: // it lets nobody do what this session's leases may stand against before it has its hello
		}
		b := newBackoff()
		for {
			v, err := c.step(ctx, due)
			if err == nil {
				due, another = false, c.leader.after(v)
				break
			}
			if ctx.Err() != nil {
				return
			}
			if errors.Is(err, rpc.ErrClosed) {
				another = nil
				break // Close follows
			}
			if errors.As(err, new(shutOut)) {
				c.refuse(err)
			} else if v != nil && errors.Is(err, ashlar.Auth) {
				c.leader.drop(v) // to hear what the others say
			}
			c.log.Debug("cannot renew the session with the masters", "err", err)
			if !b.WaitOr(ctx, c.clock, c.leader.after(v)) {
				return
			}
		}
	}
}

// step does what is to be done for the session now: one thing after the
// other until nothing is left.
func (c *Conn) step(ctx context.Context, renew bool) (*view, error) {
	v, err := c.leader.find(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	s := c.now
	closed := c.closed
	hello := s != nil && s.owesHello(v)
	doubted := s != nil && s.doubted
	c.mu.Unlock()
	switch {
	case closed:
		return v, nil
	case s == nil:
		return v, c.open(ctx)
	case hello:
		err = c.hello(ctx, v, s)
	case renew || doubted:
		err = c.renew(ctx, v, s)
	default:
		return v, nil
	}
	switch {
	case err == nil:
		c.mu.Lock()
		s.doubted = false
		again := s.needHello
		c.change()
		c.mu.Unlock()
		if again {
			return v, c.hello(ctx, v, s)
		}
		return v, nil
	case errors.Is(err, ashlar.NoSession):
		c.expire(s)
		return v, c.open(ctx)
	default:
		c.leader.again(ctx, v, err)
		return v, err
	}
}

// refuse gives the session up because the masters do not let this process in. Until they do
// again nobody waits for the next.
func (c *Conn) refuse(why error) {
	c.mu.Lock()
	s, first := c.now, c.refused == nil
	c.refused = why
	c.change()
	c.mu.Unlock()
	if first {
		c.log.Error("the masters rejected this client", "err", why)
	}
	if s != nil {
		c.expire(s)
	}
}
