package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// masterSearchTimeout bounds the search for a master by its name.
const masterSearchTimeout = 5 * time.Second

// forcePoll is the pause between two requests for the progress of a forced quorum.
const forcePoll = 200 * time.Millisecond

// ForcedQuorum describes the possible losses when one master restarts the cluster alone.
type ForcedQuorum struct {
	// Master is the name of the master that continues.
	Master string `json:"master"`
	// LastChange is the time of the newest metadata change that this master has applied.
	LastChange time.Time `json:"last_change"`
	// MissingChanges is the least number of later changes that are not archived, according to the disks that respond.
	MissingChanges uint64 `json:"missing_changes"`
	// DroppedMasters are the names of the other masters, which are removed from the cluster.
	DroppedMasters []string `json:"dropped_masters"`
	// SilentNodes are the chunkservers that do not respond. They may know of more changes.
	SilentNodes []string `json:"silent_nodes"`
}

// PlanForceQuorum makes the checks of [Conn.ForceQuorum] and reports what it would give up. It
// changes nothing.
func (c *Conn) PlanForceQuorum(ctx context.Context, master string) (*ForcedQuorum, error) {
	ctx, cancel := c.wire().WithTimeout(ctx)
	defer cancel()
	return c.forceQuorum(ctx, master, true, nil)
}

// ForceQuorum restarts a cluster that has permanently lost a majority of its masters. The given
// master, a name or an address, becomes the only master. Metadata changes that it has not received
// are lost, unless they are archived. Use [Conn.AddMaster] afterwards to return to three masters.
//
// ForceQuorum fails with [ashlar.Busy] if the cluster has a leader, if a majority of the masters
// responds, or if another master that responds has newer metadata. It compares the metadata with all
// disks, which can take long, so Config.Timeout does not apply.
func (c *Conn) ForceQuorum(ctx context.Context, master string) (*ForcedQuorum, error) {
	return c.forceQuorum(ctx, master, false, nil)
}

// ForceQuorumWithProgress is [Conn.ForceQuorum] with progress.
func (c *Conn) ForceQuorumWithProgress(ctx context.Context, master string, progress StepProgress) (*ForcedQuorum, error) {
	return c.forceQuorum(ctx, master, false, progress)
}

// watchForceQuorum reports the progress of the master at addr until stop is called.
func (c *Conn) watchForceQuorum(ctx context.Context, addr string, progress StepProgress) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for clock.Sleep(ctx, clock.Real, forcePoll) {
			var state wire.JobState
			if c.askOnce(ctx, addr, &wire.GetForceState{}, &state) == nil && state.Step != "" {
				progress(state.Step, state.Done, state.Total)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (c *Conn) forceQuorum(ctx context.Context, master string, dryRun bool, progress StepProgress) (*ForcedQuorum, error) {
	m, addr, err := c.findMaster(ctx, master)
	if err != nil {
		return nil, err
	}
	if progress != nil {
		progress("stopping master "+m.Name, 0, 0)
		defer c.watchForceQuorum(ctx, addr, progress)()
	}
	var r wire.ForcedQuorum
	if err := c.wire().Ask(ctx, addr, &wire.ForceQuorum{Name: m.Name, DryRun: dryRun}, &r); err != nil {
		return nil, err
	}
	out := &ForcedQuorum{
		Master: m.Name, LastChange: time.Unix(0, r.LastChange).UTC(), MissingChanges: r.Missing,
		DroppedMasters: []string{}, SilentNodes: append([]string{}, r.Silent...),
	}
	for _, d := range r.Dropped {
		out.DroppedMasters = append(out.DroppedMasters, d.Name)
	}
	slices.SortFunc(out.DroppedMasters, config.CompareNames)
	slices.SortFunc(out.SilentNodes, config.CompareNames)
	return out, nil
}

// findMaster finds a running master by its name or address, without the help of a leader.
func (c *Conn) findMaster(ctx context.Context, master string) (_ *wire.Membership, addr string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, masterSearchTimeout)
	defer cancel()
	type answer struct {
		wire.Membership
		addr string
		err  error
	}
	answers, asked, open := make(chan *answer), map[string]bool{}, 0
	ask := func(addr string) {
		if asked[addr] {
			return
		}
		asked[addr] = true
		open++
		go func() {
			a := &answer{addr: addr}
			a.err = c.wire().Ask(ctx, addr, &wire.GetMembership{}, &a.Membership)
			answers <- a
		}()
	}
	defer func() {
		for cancel(); open > 0; open-- {
			<-answers
		}
	}()
	addrs := c.wire().Masters()
	if strings.Contains(master, ":") {
		addrs = []string{master}
	}
	for _, addr := range addrs {
		ask(addr)
	}
	for open > 0 {
		a := <-answers
		open--
		switch {
		case errors.Is(a.err, ashlar.Auth):
			return nil, "", a.err
		case a.err == nil && (a.Name == master || a.addr == master):
			return &a.Membership, a.addr, nil
		}
		for _, m := range a.Masters {
			ask(m.Addr)
		}
	}
	return nil, "", cmderr.Hintf(ashlar.E("find master", ashlar.Unreachable, master, errors.New("no such master responds")),
		"start the node; `ashlar status` lists the masters that respond")
}
