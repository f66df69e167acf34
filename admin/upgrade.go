package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// FinishUpgrade lets the cluster use all formats of the leader's release. Afterwards, nodes with a
// release that lacks them can neither lead nor register. FinishUpgrade fails with [ashlar.Version],
// and changes nothing, while the cluster has such a node.
func (c *Conn) FinishUpgrade(ctx context.Context) error {
	err := c.wire().Call(ctx, &wire.Activate{}, nil)
	if errors.Is(err, ashlar.Version) {
		return cmderr.Hintf(fmt.Errorf("cannot finish the upgrade: %w", err),
			"upgrade and start every node, or remove unused nodes with `ashlar node remove`; `ashlar node list` shows the releases")
	}
	return err
}
