package service

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Logical units have power while any gateway runs. A gateway that starts and finds no other gateway powers them on.
// That discards the state that initiators did not ask to persist through a power loss (APTPL = 0, SPC-4 §5.12.5). A
// gateway whose session has expired within the same process does not power them on.

// powerWait is how long it may take until a gateway that was killed is known to be
// gone.
const powerWait = 20 * time.Second

// powerOn forgets what did not outlive a loss of power, if there was one. Whoever
// starts at the same time waits until next is called.
func (g *Gateway) powerOn(ctx context.Context) (next func(), err error) {
	if g.powered {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, powerWait)
	defer cancel()
	for {
		others, next, err := g.conf.Cluster.Others(ctx, g.conf.Name)
		if err != nil {
			return nil, err
		}
		alive := slices.ContainsFunc(others, func(o string) bool { return g.answers(ctx, o) })
		if !alive && len(others) == 0 {
			err = g.forget(ctx)
		}
		if err == nil && (alive || len(others) == 0) {
			g.powered = true
			return next, nil
		}
		next()
		clock.Sleep(ctx, clock.Real, lookAgain)
		if err == nil && ctx.Err() != nil {
			err = ashlar.E("start gateway", ashlar.Timeout, g.conf.Name, errors.New("timed out while checking whether any other gateway is still running"))
		}
		if err != nil {
			return nil, err
		}
	}
}

// answers tells whether another gateway serves, or is about to.
func (g *Gateway) answers(ctx context.Context, name string) bool {
	all, err := admin.Gateways(ctx, g.conf.Cluster)
	for _, o := range all {
		if o.Name != name || err != nil {
			continue
		}
		actx, cancel := context.WithTimeout(ctx, greetMax)
		defer cancel()
		return g.conf.Cluster.Ask(actx, o.Addr, &wire.ListTargetSessions{}, &wire.TargetSessions{}) == nil
	}
	return false
}

// forget changes the state of all logical units.
func (g *Gateway) forget(ctx context.Context) error {
	all, _, err := g.conf.Cluster.Documents(ctx, state.UnitDocuments)
	if err != nil {
		return err
	}
	for _, d := range all {
		if d.Value, err = scsi.PowerLost(d.Value); err != nil {
			g.conf.Logger.Error("cannot clear the non-persistent SCSI registrations of a logical unit after all gateways were down", "document", d.Name, "err", err)
			continue
		}
		if d.Value != nil {
			if err := g.conf.Cluster.PutDocuments(ctx, d); err != nil {
				return err
			}
		}
	}
	return nil
}
