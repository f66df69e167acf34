package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// AddMaster adds a master at host:port to the consensus group. If the node is running, it starts the
// master role within seconds. Otherwise it does so at its next start. It votes once it has caught
// up, unless learner is set. Adding a learner again without learner promotes it. Any other repetition
// changes nothing.
func (c *Conn) AddMaster(ctx context.Context, name, addr string, learner bool) error {
	return c.wire().Do(ctx, &wire.AddMaster{Name: name, Addr: addr, Learner: learner}, nil)
}

// WaitMasterAdded waits until a new master responds and votes. For a learner, it waits until the
// master has received metadata. If ctx ends first, it returns ctx.Err().
func (c *Conn) WaitMasterAdded(ctx context.Context, name string, learner bool) error {
	for {
		st, err := c.Summary(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		i := slices.IndexFunc(st.Masters, func(m ashlar.MasterStatus) bool { return m.Name == name })
		if i < 0 {
			return cmderr.Hintf(ashlar.E("wait for master", ashlar.NotExist, name, errors.New("the node is not a master")), "`ashlar node list` shows the roles of each node")
		}
		if m := st.Masters[i]; m.Alive && m.Match > 0 && (learner || !m.Learner) {
			return nil
		}
		if err := pause(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// RemoveMaster removes a master from the consensus group. The node keeps its other roles.
func (c *Conn) RemoveMaster(ctx context.Context, name string) error {
	return c.wire().Do(ctx, &wire.RemoveMaster{Name: name}, nil)
}
