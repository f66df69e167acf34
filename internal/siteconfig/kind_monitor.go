package siteconfig

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

var consoleKind = &kind[schema.Console]{
	kindInfo: kindInfo{name: "console", stage: Services, rehearsed: true},
	read: func(ctx context.Context, c *cluster) ([]schema.Console, error) {
		s, err := access.Read(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		return []schema.Console{{ReadOnly: s.ReadOnly}}, nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.Console) error {
		return access.SetReadOnly(ctx, c.docs, want.ReadOnly)
	},
	weakens: onUpdate(func(was, now *schema.Console) weakening.Effects {
		return weakening.ConsoleReadOnly(was.ReadOnly, now.ReadOnly)
	}),
}

var consoleUserKind = &kind[schema.ConsoleUser]{
	kindInfo: kindInfo{name: "console_user", stage: Services, rehearsed: true},
	nameOf:   func(u *schema.ConsoleUser) string { return u.Name },
	read: func(ctx context.Context, c *cluster) ([]schema.ConsoleUser, error) {
		s, err := access.Read(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		return convert(slices.Sorted(maps.Keys(s.Users)), func(name *string) schema.ConsoleUser {
			return schema.ConsoleUser{Name: *name, User: s.Users[*name]}
		}), nil
	},
	clean: func(_ context.Context, r *review, want, _ *schema.ConsoleUser) error {
		role, err := access.ParseRole(string(want.Role))
		if err == nil && r.given("password") && !want.HasPassword(want.Password) {
			want.User, err = access.NewUser(want.Name, want.Password)
		}
		want.Role, want.Password = role, ""
		return err
	},
	check: func(_ context.Context, _ *review, want, _ *schema.ConsoleUser) error {
		if len(want.Hash) == 0 {
			return missingSecret("password")
		}
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.ConsoleUser) error {
		return access.StoreUser(ctx, c.docs, want.Name, want.User)
	},
	weakens: onUpdate(func(was, now *schema.ConsoleUser) weakening.Effects {
		return weakening.ConsoleRole(was.Name, was.Role, now.Role)
	}),
}

var alertsKind = &kind[alert.Settings]{
	kindInfo: kindInfo{name: "alerts", stage: Services, rehearsed: true},
	read: func(ctx context.Context, c *cluster) ([]alert.Settings, error) {
		conf, err := alert.ReadConfig(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		return []alert.Settings{conf.Settings}, nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *alert.Settings) error {
		conf, err := alert.ReadConfig(ctx, c.docs)
		if err != nil {
			return err
		}
		return conf.Set(ctx, c.docs, *want)
	},
}

var receiverKind = &kind[schema.AlertReceiver]{
	kindInfo: kindInfo{name: "alert_receiver", stage: Services, rehearsed: true},
	nameOf:   func(r *schema.AlertReceiver) string { return r.Name },
	read: func(ctx context.Context, c *cluster) ([]schema.AlertReceiver, error) {
		conf, err := alert.ReadConfig(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		if err := conf.LoadBundles(ctx, c.docs); err != nil {
			return nil, err
		}
		return convert(conf.Receivers, func(r *alert.Receiver) schema.AlertReceiver {
			credentials, err := r.Unseal(c.secret)
			c.warnOfSecret(err)
			return schema.AlertReceiver{Receiver: *r, Credentials: credentials}
		}), nil
	},
	clean: cleanReceiver,
	put: func(ctx context.Context, c *cluster, want, _ *schema.AlertReceiver) error {
		conf, err := alert.ReadConfig(ctx, c.docs)
		if err != nil {
			return err
		}
		return conf.Put(ctx, c.docs, c.secret, &want.Receiver, want.Credentials)
	},
}

func cleanReceiver(_ context.Context, r *review, want, have *schema.AlertReceiver) error {
	switch {
	case (want.Kind == alert.Webhook || want.Kind == alert.Heartbeat) && want.URL == "":
		return missingSecret("url")
	case want.User != "" && want.Password == "":
		return missingSecret("password")
	case want.Kind == alert.Mail && want.User == "":
		want.Password = ""
	case want.Kind == alert.Webhook && want.Format == "":
		want.Format = alert.Formats[0]
	}
	server := want.Server
	if err := want.Prepare(r.live.secret, want.Credentials); err != nil {
		return err
	}
	// Other CA certificates would let another server use the same name.
	tlsChanged := have != nil && (want.TLS != have.TLS || want.Authorities != have.Authorities)
	switch {
	case r.given("server") && want.Server != server:
		return errors.New("server differs from the server in url; give the new url, and omit server")
	case have != nil && want.Server != have.Server && want.Password != "" && !r.given("password"):
		return errors.New("the stored password is not sent to another server; add the setting password")
	case tlsChanged && want.URL != "" && !r.given("url"):
		return errors.New("the stored URL is only for the present CA certificates; add the setting url")
	case tlsChanged && want.Password != "" && !r.given("password"):
		return errors.New("the stored password is only for the present TLS mode and CA certificates; add the setting password")
	}
	return nil
}
