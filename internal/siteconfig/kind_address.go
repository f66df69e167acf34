package siteconfig

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/dns"
)

var addressKind = &kind[admin.Address]{
	kindInfo: kindInfo{name: "address", stage: Services},
	nameOf:   func(a *admin.Address) string { return a.Net.Addr().String() },
	read: func(ctx context.Context, c *cluster) ([]admin.Address, error) {
		all, _, err := admin.ReadAddresses(ctx, c.docs)
		return all, err
	},
	clean: func(ctx context.Context, r *review, want, have *admin.Address) error {
		if want.Home == "" || have != nil && have.Home == want.Home {
			return nil
		}
		_, err := r.live.conn.Gateway(ctx, want.Home)
		if !errors.Is(err, ashlar.NotExist) {
			return err
		}
		r.manual("the cluster has no gateway %q; choose another home with `ashlar address move`", want.Home)
		if want.Home = ""; have != nil {
			want.Home = have.Home
		}
		return nil
	},
	check: func(ctx context.Context, r *review, want, have *admin.Address) error {
		if _, err := address.Parse(want.Net.String()); err != nil || have != nil {
			return err
		}
		return r.live.conn.CheckFloatingAddress(ctx, want.Net.Addr())
	},
	put: func(ctx context.Context, c *cluster, want, have *admin.Address) error {
		if have == nil {
			return c.conn.AddAddress(ctx, *want)
		}
		err := admin.ChangeAddress(ctx, c.docs, want.Net.Addr(), func(a *admin.Address) {
			a.Pool, a.NoFailback, a.Moving = want.Pool, want.NoFailback, a.Moving && want.NoFailback
		})
		if err != nil || want.Home == have.Home {
			return err
		}
		return c.conn.MoveAddress(ctx, want.Net.Addr(), want.Home)
	},
}

var zoneKind = &kind[admin.Zone]{
	kindInfo: kindInfo{name: "dns", stage: Services, rehearsed: true},
	nameOf: func(z *admin.Zone) string {
		if name, err := dns.ParseName(z.Name); err == nil {
			return name
		}
		return z.Name
	},
	read: func(ctx context.Context, c *cluster) ([]admin.Zone, error) {
		all, _, err := admin.ReadZones(ctx, c.docs)
		return all, err
	},
	clean: func(_ context.Context, _ *review, want, _ *admin.Zone) (err error) {
		want.Name, err = dns.ParseName(want.Name)
		return err
	},
	check: checkZone,
	put: func(ctx context.Context, c *cluster, want, _ *admin.Zone) error {
		return admin.PutZone(ctx, c.docs, *want)
	},
}

func checkZone(ctx context.Context, r *review, want, _ *admin.Zone) error {
	if len(want.Servers) == 0 {
		return errors.New("servers must list a floating address")
	}
	all, _, err := admin.ReadAddresses(ctx, r.live.docs)
	for _, addr := range want.Servers {
		if err == nil {
			err = r.need("address", addr.String(), admin.FindAddress(all, addr) != nil)
		}
	}
	return err
}
