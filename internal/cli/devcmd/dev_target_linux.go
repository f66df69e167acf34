package devcmd

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
)

// The target that `ashlar dev up --target` serves.
const (
	tryTarget = "iqn.2026-01.org.ashlar.dev:try"
	tryImage  = "default/try"
	trySize   = 1 << 30
)

// serveTry serves a small image to this machine, unless it is served already.
func serveTry(ctx context.Context, inv *command.Invocation, cluster string) error {
	to := forCluster(inv, cluster)
	return iscsicmd.OnTargets(ctx, to, func(ctx context.Context, c iscsicmd.Targets) error {
		_, err := c.Client.CreateImage(ctx, tryImage, client.CreateImage{Size: trySize})
		if err != nil && !errors.Is(err, ashlar.Exist) {
			return err
		}
		err = c.Change(ctx, func(all *admin.Targets) error {
			_, err := all.Add(admin.Target{
				Name: tryTarget, ACL: admin.ACL{Addresses: []string{"127.0.0.0/8", "::1"}}, LUNs: []admin.LUN{{Number: 1, Source: tryImage}},
			})
			return err
		})
		if errors.Is(err, ashlar.Exist) {
			return nil
		}
		return err
	})
}
