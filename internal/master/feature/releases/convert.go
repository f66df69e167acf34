package releases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file converts the metadata of an earlier release. Until it activates wire.BaseCapability, the
// leader writes nothing that a master of that release would misread. Afterwards, such a master cannot lead.

const (
	// connectTime is how long a running node may take to connect to a new leader.
	connectTime = 2 * time.Second
	// convertRetry is the pause after a conversion has had to stop.
	convertRetry = 250 * time.Millisecond
)

var errConverting = errors.New("the leader is converting the metadata of an earlier release")

// Convert activates wire.BaseCapability and runs the pending migrations. It fails only if ctx ends.
func (f *Registry) Convert(ctx context.Context) error {
	for reported := ""; f.notReady.Load() != nil; {
		err := f.activateBase(ctx)
		if err == nil {
			err = f.migrate(ctx)
		}
		if err == nil {
			f.notReady.Store(nil)
			break
		}
		if f.refuseRequests(err); ctx.Err() == nil && err.Error() != reported {
			reported = err.Error()
			f.term.Log.Warn("cannot convert the metadata of an earlier release yet; clients wait", "err", err)
		}
		if err := f.l.Wait(ctx, nil, convertRetry); err != nil {
			return err
		}
	}
	return nil
}

// refuseRequests sets the retryable answer to all requests.
func (f *Registry) refuseRequests(cause error) {
	f.notReady.Store(new(error(ashlar.E("upgrade", ashlar.NotReady, "", errors.New(cause.Error())))))
}

// activateBase activates wire.BaseCapability unless a running node lacks it. The commit needs a majority of
// the masters, so most of them have it. Stopped nodes do not count, and neither do their stored releases.
func (f *Registry) activateBase(ctx context.Context) error {
	if active, err := leader.Query(f.l, key.ActiveCapability); err != nil || active >= wire.BaseCapability {
		return err
	}
	if left := connectTime - f.term.Clock.Now().Sub(f.term.Began); left > 0 {
		if err := f.l.Wait(ctx, nil, left); err != nil {
			return err
		}
	}
	if names := f.outdatedPeers(); len(names) > 0 {
		return fmt.Errorf("the cluster is paused until these nodes run %s: %s; upgrade and restart them, or stop them",
			wire.BaseCapability.Since(), strings.Join(names, ", "))
	}
	f.refuseRequests(errConverting)
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return f.activateAmong(tx, nil, wire.BaseCapability, nil)
	})
}

// outdatedPeers returns the names of the connected nodes that lack wire.BaseCapability.
func (f *Registry) outdatedPeers() (names []string) {
	for _, p := range f.peers() {
		if p.Role == wire.RoleNode && p.Build.Capability < wire.BaseCapability {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// migrate commits the batches of all pending migrations.
func (f *Registry) migrate(ctx context.Context) error {
	var m upgrade.Migrator
	for more := true; more; {
		err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (_ string, err error) {
			more, err = m.Step(tx, env.Now)
			return "metadata migrated", err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
