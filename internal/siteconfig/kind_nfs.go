package siteconfig

import (
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/krb5"
)

var exportKind = &kind[admin.Export]{
	kindInfo: kindInfo{
		name: "export", stage: Services, required: []string{"volume", "rules"}, rehearsed: true,
		await: func(ctx context.Context, c *admin.Conn) error { return c.AwaitExports(ctx) },
	},
	nameOf: func(e *admin.Export) string { return e.Volume + ":" + rooted(e.Path) },
	read: func(ctx context.Context, c *cluster) ([]admin.Export, error) {
		all, _, err := admin.ReadExports(ctx, c.docs)
		return all, err
	},
	clean: func(_ context.Context, _ *review, want, _ *admin.Export) error {
		want.AnonymousRoot = true // an omitted uid or gid is nobody, so a 0 is deliberate
		return want.Check()
	},
	check: func(ctx context.Context, r *review, want, _ *admin.Export) error {
		if !utf8.ValidString(want.Path) {
			return errPathNotUTF8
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
}

type keytab struct {
	Data []byte `json:"data"`
}

var keytabKind = &kind[keytab]{
	kindInfo: kindInfo{name: "keytab", stage: Services, secrets: []string{"data"}, rehearsed: true},
	read: func(ctx context.Context, c *cluster) ([]keytab, error) {
		data, err := admin.ReadKeytab(ctx, c.docs, c.secret)
		if errors.Is(err, ashlar.Auth) {
			c.warnOfSecret(err)
			return []keytab{{}}, nil
		}
		if data == nil {
			return nil, err
		}
		return []keytab{{data}}, nil
	},
	check: func(_ context.Context, _ *review, want, _ *keytab) error {
		if len(want.Data) == 0 {
			return missingSecret("data")
		}
		if _, err := krb5.ParseKeytab(want.Data, krb5.NFSService); err != nil {
			return fmt.Errorf("invalid data: %w", err)
		}
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *keytab) error {
		return admin.SetKeytab(ctx, c.docs, c.secret, want.Data)
	},
}

var principalKind = &kind[admin.Principal]{
	kindInfo: kindInfo{name: "principal", stage: Services, required: []string{"name", "uid", "gid"}, rehearsed: true},
	nameOf:   func(p *admin.Principal) string { return p.Name },
	read: func(ctx context.Context, c *cluster) ([]admin.Principal, error) {
		return admin.ReadPrincipals(ctx, c.docs)
	},
	put: func(ctx context.Context, c *cluster, want, _ *admin.Principal) error {
		return admin.PutPrincipal(ctx, c.docs, *want)
	},
}
