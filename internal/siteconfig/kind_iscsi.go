package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/report"
)

// readTargets returns the items that list finds in the iSCSI configuration.
func readTargets[T any](list func(context.Context, *cluster, *admin.Targets) ([]T, error)) func(context.Context, *cluster) ([]T, error) {
	return func(ctx context.Context, c *cluster) ([]T, error) {
		store, err := admin.NewTargetStore(c.docs, c.secret)
		if err != nil {
			return nil, err
		}
		all, err := store.Read(ctx)
		if err != nil {
			return nil, err
		}
		return list(ctx, c, all)
	}
}

func awaitTargets(ctx context.Context, c *admin.Conn) error {
	store, err := c.TargetStore(ctx)
	if err != nil {
		return err
	}
	all, err := store.Read(ctx)
	if err != nil {
		return err
	}
	if err := c.AwaitTargets(ctx, all); !errors.Is(err, admin.ErrNoGateway) {
		return err
	}
	return nil
}

var accountKind = &kind[schema.CHAPAccount]{
	kindInfo: kindInfo{name: "chap_account", stage: Services, await: awaitTargets},
	nameOf:   func(a *schema.CHAPAccount) string { return a.Name },
	read: readTargets(func(_ context.Context, c *cluster, all *admin.Targets) (accounts []schema.CHAPAccount, _ error) {
		for _, a := range all.Accounts {
			secret, err := all.Secret(a.Name)
			c.warnOfSecret(err)
			accounts = append(accounts, schema.CHAPAccount{Name: a.Name, Secret: string(secret)})
		}
		return accounts, nil
	}),
	check: func(_ context.Context, _ *review, want, _ *schema.CHAPAccount) error {
		if want.Secret == "" {
			return missingSecret("secret")
		}
		return nil
	},
	editTargets: func(_ context.Context, _ *cluster, all *admin.Targets, want, have *schema.CHAPAccount) error {
		return all.AddAccount(want.Name, []byte(want.Secret), have != nil)
	},
}

func discoveryAccounts(d *schema.Discovery) weakening.Accounts {
	return weakening.Accounts{Incoming: d.Accounts, Outgoing: d.Outgoing}
}

var discoveryKind = &kind[schema.Discovery]{
	kindInfo: kindInfo{name: "iscsi_discovery", stage: Services, await: awaitTargets},
	blank:    func(d *schema.Discovery) bool { return len(d.Accounts) == 0 && d.Outgoing == "" },
	read: readTargets(func(_ context.Context, _ *cluster, all *admin.Targets) ([]schema.Discovery, error) {
		accounts, outgoing := all.DiscoveryAccounts()
		return []schema.Discovery{{Accounts: accounts, Outgoing: outgoing}}, nil
	}),
	editTargets: func(_ context.Context, _ *cluster, all *admin.Targets, want, _ *schema.Discovery) error {
		return all.SetDiscoveryAccounts(want.Accounts, want.Outgoing)
	},
	weakens: onUpdate(func(was, now *schema.Discovery) weakening.Effects {
		return weakening.CHAP(admin.Discovery, discoveryAccounts(was), discoveryAccounts(now))
	}),
}

var portalKind = &kind[admin.Portal]{
	kindInfo: kindInfo{name: "portal", stage: Services, await: awaitTargets},
	nameOf: func(p *admin.Portal) string {
		addr, _ := admin.ParsePortal(p.Addr) // clean reports the error
		return cmp.Or(addr, p.Addr)
	},
	read: readTargets(func(_ context.Context, _ *cluster, all *admin.Targets) ([]admin.Portal, error) {
		return convert(all.Portals, func(p **admin.Portal) admin.Portal { return **p }), nil
	}),
	clean: func(_ context.Context, _ *review, want, _ *admin.Portal) (err error) {
		want.Addr, err = admin.ParsePortal(want.Addr)
		return err
	},
	editTargets: func(_ context.Context, _ *cluster, all *admin.Targets, want, _ *admin.Portal) error {
		return all.AddPortal(want.Addr)
	},
}

var targetKind = &kind[admin.Target]{
	kindInfo: kindInfo{name: "target", stage: Services, await: awaitTargets},
	nameOf:   func(t *admin.Target) string { return t.Name },
	fold:     strings.ToLower,
	read: readTargets(func(ctx context.Context, c *cluster, all *admin.Targets) (targets []admin.Target, _ error) {
		for _, t := range all.List {
			if err := units.PinIdentities(ctx, c.sources, t, c.warn); err != nil {
				return nil, err
			}
			targets = append(targets, *t)
		}
		return targets, nil
	}),
	clean: cleanTarget,
	check: func(ctx context.Context, r *review, want, have *admin.Target) error {
		for _, l := range want.LUNs {
			if l.Source != "" && sameUnit(have, &l) == nil {
				if err := r.needSource(ctx, l.Source); err != nil {
					return fmt.Errorf("LUN %d: %w", l.Number, err)
				}
			}
		}
		return nil
	},
	editTargets: putTarget,
	weakens: func(ctx context.Context, r *review, want, have *admin.Target) (weakening.Effects, error) {
		if have == nil {
			return nil, nil
		}
		hosts := weakening.TargetDisruptions(have, want).WithoutNotices().Effects(func() ([]report.TargetSession, error) { return r.live.conn.AllTargetSessions(ctx) })
		return append(weakening.Target(have, want), hosts...), nil
	},
}

// sameUnit returns the unit of t that hosts know as the same disk or drive as l, or nil. t may be nil.
func sameUnit(t *admin.Target, l *admin.LUN) *admin.LUN {
	if t == nil {
		return nil
	}
	if i := slices.IndexFunc(t.LUNs, func(o admin.LUN) bool { return t.UnitKey(&o, o.Source) == t.UnitKey(l, l.Source) }); i >= 0 {
		return &t.LUNs[i]
	}
	return nil
}

func cleanTarget(_ context.Context, _ *review, want, have *admin.Target) error {
	luns := want.LUNs
	want.LUNs = nil
	for _, l := range luns {
		if l.Source != "" {
			source, err := admin.ParseSource(admin.FullSource(l.Source))
			if err != nil {
				return err
			}
			l.Source = source.String()
		}
		if was := sameUnit(have, &l); was != nil { // hosts must not see a new disk because the file omits the identity
			l.NAA, l.Serial, l.SCSIID = cmp.Or(l.NAA, was.NAA), cmp.Or(l.Serial, was.Serial), cmp.Or(l.SCSIID, was.SCSIID)
		}
		if err := want.AddLUN(l); err != nil {
			return err
		}
	}
	id := want.ID
	if id == 0 && have != nil {
		id = have.ID
	}
	want.ID = max(id, 1) // a new target may leave the choice of its ID to the cluster
	err := want.Check()
	want.ID = id
	return err
}

func putTarget(ctx context.Context, c *cluster, all *admin.Targets, want, have *admin.Target) error {
	t := *want
	t.LUNs = slices.Clone(t.LUNs)
	if err := units.UnpinIdentities(ctx, c.sources, &t); err != nil {
		return err
	}
	if have != nil {
		old, err := all.Find(t.Name)
		if err != nil {
			return err
		}
		all.Remove(old)
	}
	_, err := all.Adopt(t)
	return err
}
