package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ErrNoGateway is in the error of [Conn.AwaitTargets] if no gateway serves any configuration.
var ErrNoGateway = errors.New("no gateway is running")

const (
	// confirmTimeout is how long a gateway may neither respond nor lose its session.
	confirmTimeout = 30 * time.Second
	// confirmInterval is the pause between the requests to such a gateway.
	confirmInterval = 250 * time.Millisecond
)

// errFenced reports a gateway that serves no client, and that reads the configuration before it serves again.
var errFenced = errors.New("the gateway has no session")

// AwaitTargets waits until every gateway serves the configuration t or has lost its session with the
// masters. New initiators can then log in, and removed ones are fenced: no gateway can apply another
// of their writes. AwaitTargets fails with
// [ashlar.Timeout] after 30 seconds, and with [ErrNoGateway]. The configuration remains stored.
func (c *Conn) AwaitTargets(ctx context.Context, t *Targets) error {
	m := &wire.AwaitTargets{Changes: t.Changes()}
	errs, err := c.eachGateway(ctx, func(g *Gateway) error { return c.confirm(ctx, g, m, &wire.Empty{}) })
	if err != nil {
		return err
	}
	asked := len(errs)
	errs = withoutFenced(errs)
	if len(errs) == 0 {
		return ashlar.E("targets", ashlar.NotReady, "", ErrNoGateway)
	}
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	return c.drainForwards(ctx, len(errs) < asked)
}

// drainForwards waits until the commands that gateways have forwarded so far are complete or invalid.
// A sender that is paused or cut off cannot withdraw them. someFenced avoids a second wait for such a gateway.
func (c *Conn) drainForwards(ctx context.Context, someFenced bool) error {
	errs, err := c.eachGateway(ctx, func(g *Gateway) error {
		if someFenced && c.isFenced(ctx, g) {
			return nil
		}
		return c.confirm(ctx, g, &wire.DrainForwards{}, &wire.Empty{})
	})
	return cmp.Or(err, cmp.Or(withoutFenced(errs)...))
}

func withoutFenced(errs []error) []error {
	return slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, errFenced) })
}

// isFenced reports whether a gateway has certainly lost its lock.
func (c *Conn) isFenced(ctx context.Context, g *Gateway) bool {
	locks, err := c.Locks(ctx)
	return err == nil && !slices.ContainsFunc(locks, func(l ashlar.LockStatus) bool { return l.Name == state.GatewayLocks+g.Name })
}

// AwaitExports waits until no gateway serves an NFS configuration from before the call. It fails with
// [ashlar.Timeout] after 30 seconds.
func (c *Conn) AwaitExports(ctx context.Context) error {
	errs, err := c.eachGateway(ctx, func(g *Gateway) error { return c.confirm(ctx, g, &wire.ReloadExports{}, &wire.Empty{}) })
	if errors.Is(err, ErrNoGateway) {
		return nil
	}
	return cmp.Or(err, cmp.Or(withoutFenced(errs)...))
}

// confirm repeats a request until a gateway answers it, or fails with errFenced. A gateway that does
// not respond may be paused or cut off from the caller, so it can serve clients while it has its lock.
func (c *Conn) confirm(ctx context.Context, g *Gateway, m, reply wire.Message) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for {
		cause := c.askGateway(ctx, g, m, reply)
		if cause == nil {
			return nil
		}
		if c.isFenced(ctx, g) {
			return errFenced
		}
		if !clock.Sleep(ctx, clock.Real, confirmInterval) {
			err := fmt.Errorf("the change is stored, but the gateway has not confirmed it and may still serve clients as before: %w", cause)
			return cmderr.Hintf(ashlar.E("gateway", ashlar.Timeout, g.Name, err), "check that this machine can reach %s, or stop that node; see `ashlar gateway list`", g.Addr)
		}
		if now, err := c.Gateway(ctx, g.Name); err == nil { // it may have restarted
			g = now
		}
	}
}
