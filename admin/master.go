package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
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
		i := slices.IndexFunc(st.Masters, func(m report.MasterStatus) bool { return m.Name == name })
		if i < 0 {
			return cmderr.Hintf(ashlar.E("wait for master", ashlar.NotExist, name, errors.New("the node is not a master")), "`ashlar node list` shows the roles of each node")
		}
		if m := st.Masters[i]; m.Alive && m.Match > 0 && (learner || !m.Learner) {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			return ctx.Err()
		}
	}
}

// RemoveMaster removes a master from the consensus group. The node keeps its other roles. RemoveMaster
// fails with [ashlar.Busy] if the master is running, and fewer than three running masters would remain.
// [Conn.ForceRemoveRoles] allows that.
func (c *Conn) RemoveMaster(ctx context.Context, name string) error {
	st, err := c.Summary(ctx)
	if err != nil {
		return err
	}
	if err := checkSpareMaster(st, name); err != nil {
		return err
	}
	return c.wire().Do(ctx, &wire.RemoveMaster{Name: name}, nil)
}

// safeMasters is the smallest number of masters that tolerates a failure.
const safeMasters = 3

// checkSpareMaster fails if the removal of a master would cost the metadata a replica that it needs.
func checkSpareMaster(st *report.Status, name string) error {
	running := slices.DeleteFunc(slices.Clone(st.Masters), func(m report.MasterStatus) bool { return !m.Alive || m.Learner })
	// The masters refuse to remove the last one, even by force.
	if len(running) > safeMasters || len(running) == 1 || !slices.ContainsFunc(running, func(m report.MasterStatus) bool { return m.Name == name }) {
		return nil
	}
	err := fmt.Errorf("this would lower the running masters from %d to %d, so the metadata would lose a replica, and one failure would stop the cluster", len(running), len(running)-1)
	return cmderr.NeedsForcef(ashlar.E("remove master", ashlar.Busy, name, err), "add another master first with `ashlar node add NAME`")
}
