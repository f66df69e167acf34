package admin

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// releaseTimeout bounds the wait for the nodes in AskReleases.
const releaseTimeout = time.Second

// upgradeHint is the advice for a feature that some nodes lack.
const upgradeHint = "upgrade and start every node, or remove unused nodes with `ashlar node remove`; `ashlar node list` shows the releases"

// FinishUpgrade lets the cluster use all formats of the leader's release. Afterwards, nodes with a
// release that lacks them can neither lead nor register. FinishUpgrade fails with [ashlar.Version],
// and changes nothing, while the cluster has such a node.
func (c *Conn) FinishUpgrade(ctx context.Context) error {
	return c.activate(ctx, "finish the upgrade", 0)
}

// activate permanently requires a capability of all nodes. op names the operation that needs it.
func (c *Conn) activate(ctx context.Context, op string, capability wire.Capability) error {
	err := c.wire().Call(ctx, &wire.Activate{Capability: capability}, &wire.Empty{})
	if errors.Is(err, ashlar.Unsupported) {
		err = ashlar.E("", ashlar.Version, "", fmt.Errorf("the leading master's release is %v", wire.Build{}))
	}
	if errors.Is(err, ashlar.Version) {
		return cmderr.Hintf(fmt.Errorf("cannot %s: %w", op, err), upgradeHint)
	}
	return err
}

// AskReleases asks each node whose Release is empty, and sets the field if the node responds within a
// second. A leader before 0.12.0 does not know the releases.
func (c *Conn) AskReleases(ctx context.Context, nodes []Node) {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range nodes {
		if n := &nodes[i]; n.Release == "" {
			wg.Go(func() {
				var b wire.Build
				if err := c.wire().Ask(ctx, n.Addr, &wire.GetBuild{}, &b); err == nil || errors.Is(err, ashlar.Unsupported) {
					n.Release = b.String()
				}
			})
		}
	}
	wg.Wait()
}
