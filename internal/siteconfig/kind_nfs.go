package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

var exportKind = &kind[admin.Export]{
	kindInfo: kindInfo{
		name: "export", stage: Services, rehearsed: true,
		await: func(ctx context.Context, c *admin.Conn) error { return c.AwaitExports(ctx) },
	},
	nameOf: func(e *admin.Export) string { return e.Volume + ":" + rooted(e.Path) },
	read: func(ctx context.Context, c *cluster) ([]admin.Export, error) {
		if err := follow.ExportsOf(ctx, c.client); err != nil {
			c.warnf("an export whose directory was just renamed may have its old path: %s", errorText(err))
		}
		all, _, err := admin.ReadExports(ctx, c.docs)
		return all, err
	},
	clean: func(_ context.Context, _ *review, want, _ *admin.Export) error {
		want.AnonymousRoot = true // an omitted uid or gid is nobody, so a 0 is deliberate
		return want.Check()
	},
	check: func(ctx context.Context, r *review, want, have *admin.Export) error {
		if !utf8.ValidString(want.Path) {
			return errPathNotUTF8
		}
		for _, e := range r.exports.was {
			if have == nil && e.Volume == want.Volume && e.Directory.MovedFrom == want.Path {
				return fmt.Errorf("the directory and its export were moved to %s; correct the path in the file", ashlar.Printable(e.Source()))
			}
		}
		return r.needDirectory(ctx, want.Volume, want.Path)
	},
	put: func(ctx context.Context, c *cluster, want, have *admin.Export) error {
		if have == nil {
			return admin.AddExports(ctx, c.docs, *want)
		}
		return admin.ChangeExport(ctx, c.docs, want.Volume, want.Path, func(e *admin.Export) error {
			*e = *want
			return nil
		})
	},
	weakens: weakerExports,
}

// exportPlan has the exports before the first change, and after the changes so far.
type exportPlan struct {
	was, now []admin.Export
	effects  weakening.Effects
}

// weakerExports compares with the exports before the first change, so that the new exports of a file do not
// weaken each other. An effect belongs to the first change that causes it.
func weakerExports(ctx context.Context, r *review, want, _ *admin.Export) (_ weakening.Effects, err error) {
	p := &r.exports
	if p.now == nil {
		if p.was, _, err = admin.ReadExports(ctx, r.live.docs); err != nil {
			return nil, err
		}
		p.now = slices.Clone(p.was)
	}
	p.now = append(slices.DeleteFunc(p.now, func(e admin.Export) bool { return e.Source() == want.Source() }), *want)
	known := p.effects
	p.effects = weakening.Exports(p.was, p.now)
	return slices.DeleteFunc(slices.Clone(p.effects), func(e weakening.Effect) bool { return slices.Contains(known, e) }), nil
}

var keytabKind = &kind[schema.Keytab]{
	kindInfo: kindInfo{name: "keytab", stage: Services, rehearsed: true},
	read: func(ctx context.Context, c *cluster) ([]schema.Keytab, error) {
		data, err := admin.ReadKeytab(ctx, c.docs, c.secret)
		if errors.Is(err, ashlar.Auth) {
			c.warnOfSecret(err)
			return []schema.Keytab{{}}, nil
		}
		if data == nil {
			return nil, err
		}
		return []schema.Keytab{{Data: data}}, nil
	},
	check: func(_ context.Context, _ *review, want, _ *schema.Keytab) error {
		if len(want.Data) == 0 {
			return missingSecret("data")
		}
		if _, err := krb5.ParseKeytab(want.Data, krb5.NFSService); err != nil {
			return fmt.Errorf("invalid data: %w", err)
		}
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.Keytab) error {
		return admin.SetKeytab(ctx, c.docs, c.secret, want.Data)
	},
}

var principalKind = &kind[admin.Principal]{
	kindInfo: kindInfo{name: "principal", stage: Services, rehearsed: true},
	nameOf:   func(p *admin.Principal) string { return p.Name },
	read: func(ctx context.Context, c *cluster) ([]admin.Principal, error) {
		return admin.ReadPrincipals(ctx, c.docs)
	},
	put: func(ctx context.Context, c *cluster, want, _ *admin.Principal) error {
		return admin.PutPrincipal(ctx, c.docs, *want)
	},
	weakens: onUpdate(weakening.Principal),
}
