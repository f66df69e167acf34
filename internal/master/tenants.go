package master

import (
	"context"
	"math"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// TenantTime is after how long without a host, under one leader, a tenant's lease ends. It is above the lease of NFS clients,
	// within which one that lives asks some gateway.
	TenantTime = 90 * time.Second
	// findWait and tenantsWait are how long FindTenant and WatchTenants wait at most.
	findWait    = time.Second
	tenantsWait = 30 * time.Second
)

// atMost returns a context that ends after a time, or with the term.
func (l *lead) atMost(ctx context.Context, d time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	timer, term := l.m.clk.AfterFunc(d, cancel), context.AfterFunc(l.ctx, cancel)
	return ctx, func() {
		timer()
		term()
		cancel()
	}
}

// wantTenant serves wire.FindTenant with Want.
func (l *lead) wantTenant(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	wait, end := l.atMost(ctx, findWait)
	defer end()
	return l.wanted.Await(wait, o.Session, func() (wire.Message, error) { return l.read(ctx, o) })
}

// watchTenants serves wire.WatchTenants.
func (l *lead) watchTenants(ctx context.Context, o *wire.Operation, m *wire.WatchTenants) (wire.Message, error) {
	ctx, end := l.atMost(ctx, tenantsWait)
	defer end()
	return l.wanted.Watch(ctx, o.Session, m.Known.Turns), nil
}

// unhosted is since when tenants have been seen without a host. driveReaping alone uses it.
type unhosted struct {
	looked clock.Time
	since  map[wire.Turn]clock.Time
	lapsed map[wire.Lapse]lapsedTenant
}

// expireTenants ends the leases of tenants that nobody has taken for TenantTime, and sweeps the lapsed ones.
func (l *lead) expireTenants(u *unhosted) {
	now := l.m.clk.Now()
	switch gap := now.Sub(u.looked); {
	case gap < sweepEvery:
		return
	case gap > 3*sweepEvery: // in which nobody may have been able to
		u.since = nil
	}
	all, err := l.tenants()
	if err != nil {
		l.logged("cannot list the NFS client records", err)
		return
	}
	was := u.since
	u.looked, u.since = now, map[wire.Turn]clock.Time{}
	lapsed := map[wire.Turn]bool{}
	for lapse := range u.lapsed {
		lapsed[lapse.Turn] = true
	}
	for _, x := range all {
		switch since, seen := was[x.Turn]; {
		case x.Host != 0 || lapsed[x.Turn]:
		case !seen:
			u.since[x.Turn] = now
		case now.Sub(since) < TenantTime:
			u.since[x.Turn] = since
		default:
			l.logged("cannot remove an expired NFS client record", l.releasing(l.ctx, func(tx meta.Tx, env *meta.Env) (bool, string, error) {
				return meta.ExpireTenant(tx, env, x.Turn)
			}))
		}
	}
	u.lapsed, err = l.sweepLapsed(u.lapsed)
	l.logged("cannot release the locks of NFS clients whose leases have expired", err)
}

// tenants returns all that there are.
func (l *lead) tenants() (all []*wire.Tenant, err error) {
	err = l.view(func(tx meta.Tx) (err error) {
		all, err = meta.Tenants(tx).List(0, math.MaxInt)
		return err
	})
	return all, err
}
