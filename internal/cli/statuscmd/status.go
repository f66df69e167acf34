package statuscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/cli/poolcmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// DefaultTimeout is how long status waits for a leader: an election, and
// another if the first fails.
const DefaultTimeout = 8 * time.Second

// firstGroupsTimeout is how long status --wait waits for the first placement groups. The wait is
// limited, because a cluster that has only masters looks like one whose disks are about to register.
const firstGroupsTimeout = 15 * time.Second

type statusOptions struct {
	wait    bool
	timeout time.Duration
	groups  bool
}

// NewStatus returns `ashlar status`.
func NewStatus(inv *command.Invocation) *cobra.Command {
	var o statusOptions
	c := &cobra.Command{
		Use:   "status",
		Short: "show the cluster's health, nodes, disks and capacity",
		Long: `Shows the health of the cluster and lists its problems, each with advice. The
worst problem comes first, after its causes. With -json, the order is strictly
worst first. The command then lists the masters, nodes, disks, placement groups,
pools, cold tiers, volumes, images, buckets, gateways and capacity. The leader
shows its problems only to administrators.

The health state is one of:

  ok           all data has all its replicas, in different failure domains
  degraded     for example, a replica is missing, a disk is full, blocks are
               damaged, or too many masters share a rack
  at risk      some data has one replica left, a master is damaged or diverged,
               or a master is missing and another failure would stop the cluster
  unavailable  a placement group cannot be read or written
  unknown      no leader responded within --timeout

A healthy cluster with one master, or with a pool that you set to one replica,
is "ok, but no redundancy". If the state is unknown, the command shows which
masters respond and which leader each of them follows. For details about a node,
disk or placement group, run "ashlar why".

With --wait, the command first waits for full redundancy: every placement group
has all its replicas, and only warnings remain. The remaining time is estimated
from the speed so far. In a new cluster, --wait also waits up to 15 seconds, and
at most half of --timeout, for the first placement groups. It does not wait for
you to add replicas to a pool that has only one, or to move masters that share a
rack.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable, exit.AtRisk),
		Example: `  ashlar status
  ashlar status --wait --timeout 5m && echo fully replicated`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runStatus(c.Context(), inv, o) },
	}
	f := c.Flags()
	f.BoolVar(&o.wait, "wait", false, "wait until all data is fully replicated")
	f.DurationVar(&o.timeout, "timeout", 0, "how long to wait (default: 8s, or no limit with --wait)")
	f.BoolVar(&o.groups, "groups", false, "list every placement group")
	return c
}

func runStatus(ctx context.Context, inv *command.Invocation, o statusOptions) error {
	return inv.Admin(func(a *admin.Conn) error {
		st, err := statusOrWait(ctx, inv, a, o)
		if err != nil && !o.wait && exit.Status(err) == exit.Unavailable && ctx.Err() == nil {
			return leaderless(ctx, inv, a, err)
		}
		if err != nil {
			return err
		}
		if r := health.Complete(ctx, a, st); inv.JSON {
			err = command.PrintJSON(inv.Out, r)
		} else {
			printStatus(inv, r, o.groups)
		}
		if err == nil && (st.Health == "at risk" || st.Health == "unavailable") {
			return exit.Error{Code: exit.AtRisk, Err: errors.New("")}
		}
		return err
	})
}

// statusOrWait gets the status, after waiting for full redundancy if asked.
func statusOrWait(ctx context.Context, inv *command.Invocation, a *admin.Conn, o statusOptions) (*report.Status, error) {
	if !o.wait {
		limit := DefaultTimeout
		if o.timeout > 0 {
			limit = o.timeout
		}
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return a.Status(ctx)
	}
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	b := command.NewBar(inv, "replicating", 0, true)
	var most uint64
	groupsDue := firstGroupsWait(o.timeout)
	st, err := a.WaitStatus(ctx, func(st *report.Status) (bool, error) {
		left, groups := clustercmd.ToSync(st)
		work := report.Repair{Groups: groups}
		for _, t := range st.Tiers {
			left, work.ShardSets = left+t.RebuildBytes, work.ShardSets+t.Sets.Rebuilding
		}
		most = max(most, left)
		b.SetTitle("replicating (" + work.Subject() + ")")
		b.Set(most-left, most)
		// A leader that has just been elected counts copies before it has heard
		// from every node: all must be alive, too.
		return st.Redundant && (st.Health == "ok" || st.Settled) && (len(st.Groups) > 0 || groupsDue(time.Now())), nil
	})
	b.Done(err)
	if errors.Is(err, context.DeadlineExceeded) {
		err = ashlar.E("status --wait", ashlar.Timeout, "", fmt.Errorf("after %v %s", o.timeout, awaited(st)))
		if st != nil && len(st.Groups) > 0 { // a leader has responded
			err = cmderr.Hintf(err, "`ashlar status` shows the problems, and `ashlar repair status` shows the progress of the repair")
		}
		return nil, err
	}
	return st, err
}

// firstGroupsWait returns a function that reports whether the wait for the first placement groups
// is over. The wait begins at the first call, and takes at most half of a timeout that is not 0.
func firstGroupsWait(timeout time.Duration) func(now time.Time) bool {
	limit := firstGroupsTimeout
	if timeout > 0 {
		limit = min(limit, timeout/2)
	}
	var start time.Time
	return func(now time.Time) bool {
		if start.IsZero() {
			start = now
		}
		return now.Sub(start) >= limit
	}
}

// awaited describes why redundancy is not full yet. st is nil if no leader has responded.
func awaited(st *report.Status) string {
	if st == nil {
		return "no leader has responded"
	}
	if left, groups := clustercmd.ToSync(st); groups > 0 {
		return fmt.Sprintf("%d placement groups are still missing a replica, with about %s left to copy", groups, config.FormatSize(left))
	}
	if len(st.Problems) > 0 { // the worst is first
		return st.Problems[0].What
	}
	return "some nodes have not reported to the leader yet"
}

// leaderless prints the state of the masters without a leader, and fails with the exit status of an unreachable
// cluster.
func leaderless(ctx context.Context, inv *command.Invocation, a *admin.Conn, cause error) error {
	s := health.WithoutLeader(ctx, a, cause).Leaderless
	if inv.JSON {
		if err := command.PrintJSON(inv.Out, s); err != nil {
			return err
		}
		return exit.Error{Code: exit.Unavailable, Err: errors.New("")}
	}
	inv.Sayf("health: %s", s.Health)
	for _, p := range health.CausesFirst(s.Problems) {
		inv.Sayf("  %s: %s\n    %s", p.Severity, p.What, p.Next)
	}
	inv.Sayf("\nMasters")
	t := table.New("name", "address", "follows", "state")
	for _, m := range s.Masters {
		state, leader := table.State(table.Bad, "no answer: "+m.Error), ""
		if m.Answers {
			state, leader = table.State(table.Good, fmt.Sprintf("answers, term %d", m.Term)), command.OrWord(m.Leader, "nobody")
		}
		t.Add(command.OrWord(m.Name, "?"), m.Addr, leader, state)
	}
	inv.PrintTable(t)
	return exit.Error{Code: exit.Unavailable, Err: errors.New("")}
}

// bucketsShown is the most buckets that status lists.
const bucketsShown = 20

func printStatus(inv *command.Invocation, r *health.Report, groups bool) {
	st, gateways := r.Status, r.Gateways
	inv.Sayf("health: %s", st.Headline())
	for _, p := range health.Incidents(st.Problems) {
		inv.Sayf("  %s: %s", p.Severity, p.What)
		if p.Next != "" {
			inv.Sayf("    %s", p.Next)
		}
		for _, c := range p.Consequences {
			inv.Sayf("    as a result, %s: %s", c.Severity, c.What)
		}
	}
	inv.Sayf("cluster %s, leader %s, term %d", st.Cluster, command.OrNone(st.Leader), st.Term)
	inv.Sayf("\nMasters")
	printMasters(inv, st)
	inv.Sayf("\nNodes")
	clustercmd.PrintNodes(inv, admin.NodesOf(st, gateways))
	inv.Sayf("\nDisks")
	clustercmd.PrintDisks(inv, st.Disks)
	inv.Sayf("\nPlacement groups: %s", clustercmd.GroupSummary(st.Groups))
	if groups {
		clustercmd.PrintGroups(inv, st.Groups)
	}
	inv.Sayf("\nPools")
	poolcmd.PrintPools(inv, st.Pools, st.Tiers)
	for _, p := range st.Pools {
		if p.Repair.Active() || p.Repair.Paused {
			inv.Sayf("%s in %s: %s", cmp.Or(p.Repair.Reason, report.RepairRestore), p.Name, clustercmd.RepairLine(p.Repair))
		}
	}
	if len(st.Tiers) > 0 {
		inv.Sayf("\nCold tiers")
		poolcmd.PrintTiers(inv, st.Tiers)
	}
	inv.Sayf("\nVolumes")
	volumecmd.PrintVolumes(inv, st.Volumes)
	for _, i := range st.Images {
		inv.Sayf("\nImages in %s: %d, with a provisioned size of %s including snapshots", i.Pool, i.Count, config.FormatSize(i.Bytes))
	}
	if n := len(r.Buckets); n > 0 {
		inv.Sayf("\nBuckets")
		s3cmd.PrintBuckets(inv, r.Buckets[:min(n, bucketsShown)])
		if n > bucketsShown {
			inv.Sayf("and %d more; run `ashlar bucket list` to see all", n-bucketsShown)
		}
	}
	if len(gateways) > 0 {
		inv.Sayf("\nGateways")
		gatewaycmd.PrintGateways(inv, gateways)
	}
	merging := ""
	if st.Merging > 0 {
		merging = fmt.Sprintf("; %d files waiting for a merge of their copy-on-write layers", st.Merging)
	}
	inv.Sayf("\nCapacity: %s free of %s (raw, on reachable disks); %d client sessions; %d deleted files to clean up%s",
		config.FormatSize(st.Free), config.FormatSize(st.Total), len(st.Sessions), st.Deleting, merging)
	for i := range st.Pools {
		poolcmd.PrintCapacity(inv, &st.Pools[i])
	}
}

func printMasters(inv *command.Invocation, st *report.Status) {
	t := table.New("name", "address", "role", "state", "behind")
	masters := slices.SortedFunc(slices.Values(st.Masters), func(a, b report.MasterStatus) int { return config.CompareNames(a.Name, b.Name) })
	for _, m := range masters {
		role := "follower"
		switch {
		case m.Leader:
			role = "leader"
		case m.Learner:
			role = "learner"
		}
		t.Add(table.Ref(table.Node, m.Name), m.Addr, role, upOrDown(m.Alive), entriesBehind(st.Committed, m.Match))
	}
	inv.PrintTable(t)
}

// entriesBehind returns the number of log entries that a master lacks.
func entriesBehind(committed, match uint64) uint64 {
	if match >= committed {
		return 0
	}
	return committed - match
}

func upOrDown(alive bool) table.Cell {
	if alive {
		return table.State(table.Good, "up")
	}
	return table.State(table.Bad, "DOWN")
}
