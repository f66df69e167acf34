package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// statusTimeout is how long status waits for a leader: an election, and
// another if the first fails.
const statusTimeout = 8 * time.Second

// firstGroupsTimeout is how long status --wait waits for the first placement groups. The wait is
// limited, because a cluster that has only masters looks like one whose disks are about to register.
const firstGroupsTimeout = 15 * time.Second

type statusOptions struct {
	wait    bool
	timeout time.Duration
	groups  bool
}

func newStatusCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable, exitAtRisk),
		Example: `  ashlar status
  ashlar status --wait --timeout 5m && echo fully replicated`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runStatus(c.Context(), g, o) },
	}
	f := c.Flags()
	f.BoolVar(&o.wait, "wait", false, "wait until all data is fully replicated")
	f.DurationVar(&o.timeout, "timeout", 0, "how long to wait (default: 8s, or no limit with --wait)")
	f.BoolVar(&o.groups, "groups", false, "list every placement group")
	return c
}

func runStatus(ctx context.Context, g *global, o statusOptions) error {
	return g.admin(func(a *admin.Conn) error {
		st, err := statusOrWait(ctx, g, a, o)
		if err != nil && !o.wait && exitOf(err) == exitUnavailable && ctx.Err() == nil {
			return leaderless(ctx, g, a, err)
		}
		if err != nil {
			return err
		}
		if r := health.Complete(ctx, a, st); g.json {
			err = printJSON(g.Out, r)
		} else {
			printStatus(g, r, o.groups)
		}
		if err == nil && (st.Health == "at risk" || st.Health == "unavailable") {
			return exitError{exitAtRisk, errors.New("")}
		}
		return err
	})
}

// statusOrWait gets the status, after waiting for full redundancy if asked.
func statusOrWait(ctx context.Context, g *global, a *admin.Conn, o statusOptions) (*ashlar.Status, error) {
	if !o.wait {
		limit := statusTimeout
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
	b := newBar(g, "replicating", 0, true)
	var most uint64
	groupsDue := firstGroupsWait(o.timeout)
	st, err := a.WaitStatus(ctx, func(st *ashlar.Status) (bool, error) {
		left, groups := toSync(st)
		work := ashlar.Repair{Groups: groups}
		for _, t := range st.Tiers {
			left, work.ShardSets = left+t.RebuildBytes, work.ShardSets+t.Sets.Rebuilding
		}
		most = max(most, left)
		b.say("replicating (" + work.Subject() + ")")
		b.set(most-left, most)
		// A leader that has just been elected counts copies before it has heard
		// from every node: all must be alive, too.
		return st.Redundant && (st.Health == "ok" || st.Settled) && (len(st.Groups) > 0 || groupsDue(time.Now())), nil
	})
	b.done(err)
	if errors.Is(err, context.DeadlineExceeded) {
		err = ashlar.E("status --wait", ashlar.Timeout, "", fmt.Errorf("after %v %s", o.timeout, awaited(st)))
		if st != nil && len(st.Groups) > 0 { // a leader has responded
			err = hintf(err, "`ashlar status` shows the problems, and `ashlar repair status` shows the progress of the repair")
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

// awaited says what keeps redundancy from being full; st is nil if nobody said.
func awaited(st *ashlar.Status) string {
	if st == nil {
		return "no leader has responded"
	}
	if left, groups := toSync(st); groups > 0 {
		return fmt.Sprintf("%d placement groups are still missing a replica, with about %s left to copy", groups, size(left))
	}
	if len(st.Problems) > 0 { // the worst is first
		return st.Problems[0].What
	}
	return "some nodes have not reported to the leader yet"
}

// toSync tells how many bytes and groups lack a copy.
func toSync(st *ashlar.Status) (left uint64, groups int) {
	for _, gr := range st.Groups {
		whole := true
		for _, m := range gr.Members {
			left += m.Left
			whole = whole && m.State == ashlar.InSync.String()
		}
		if !whole || gr.State != "ok" {
			groups++
		}
	}
	return left, groups
}

// leaderless says what can be said without a leader, and fails with the exit
// status of an unreachable cluster.
func leaderless(ctx context.Context, g *global, a *admin.Conn, cause error) error {
	s := health.WithoutLeader(ctx, a, cause).Leaderless
	if g.json {
		if err := printJSON(g.Out, s); err != nil {
			return err
		}
		return exitError{exitUnavailable, errors.New("")}
	}
	g.sayf("health: %s", s.Health)
	for _, p := range health.CausesFirst(s.Problems) {
		g.sayf("  %s: %s\n    %s", p.Severity, p.What, p.Next)
	}
	g.sayf("\nMasters")
	t := table.New("name", "address", "follows", "state")
	for _, m := range s.Masters {
		state, leader := table.State(table.Bad, "no answer: "+m.Error), ""
		if m.Answers {
			state, leader = table.State(table.Good, fmt.Sprintf("answers, term %d", m.Term)), orWord(m.Leader, "nobody")
		}
		t.Add(orWord(m.Name, "?"), m.Addr, leader, state)
	}
	g.printTable(t)
	return exitError{exitUnavailable, errors.New("")}
}

// bucketsShown is the most buckets that status lists.
const bucketsShown = 20

func printStatus(g *global, r *health.Report, groups bool) {
	st, gateways := r.Status, r.Gateways
	g.sayf("health: %s", st.Headline())
	for _, p := range health.Incidents(st.Problems) {
		g.sayf("  %s: %s", p.Severity, p.What)
		if p.Next != "" {
			g.sayf("    %s", p.Next)
		}
		for _, c := range p.Consequences {
			g.sayf("    as a result, %s: %s", c.Severity, c.What)
		}
	}
	g.sayf("cluster %s, leader %s, term %d", st.Cluster, orNone(st.Leader), st.Term)
	g.sayf("\nMasters")
	printMasters(g, st)
	g.sayf("\nNodes")
	printNodes(g, admin.NodesOf(st, gateways))
	g.sayf("\nDisks")
	printDisks(g, st.Disks)
	g.sayf("\nPlacement groups: %s", summary(st.Groups))
	if groups {
		printGroups(g, st.Groups)
	}
	g.sayf("\nPools")
	printPools(g, st.Pools, st.Tiers)
	for _, p := range st.Pools {
		if p.Repair.Active() || p.Repair.Paused {
			g.sayf("%s in %s: %s", cmp.Or(p.Repair.Reason, ashlar.RepairRestore), p.Name, repairLine(p.Repair))
		}
	}
	if len(st.Tiers) > 0 {
		g.sayf("\nCold tiers")
		printTiers(g, st.Tiers)
	}
	g.sayf("\nVolumes")
	printVolumes(g, st.Volumes)
	for _, i := range st.Images {
		g.sayf("\nImages in %s: %d, with a provisioned size of %s including snapshots", i.Pool, i.Count, size(i.Bytes))
	}
	if n := len(r.Buckets); n > 0 {
		g.sayf("\nBuckets")
		printBuckets(g, r.Buckets[:min(n, bucketsShown)])
		if n > bucketsShown {
			g.sayf("and %d more; run `ashlar bucket list` to see all", n-bucketsShown)
		}
	}
	if len(gateways) > 0 {
		g.sayf("\nGateways")
		printGateways(g, gateways)
	}
	merging := ""
	if st.Merging > 0 {
		merging = fmt.Sprintf("; %d files waiting for a merge of their copy-on-write layers", st.Merging)
	}
	g.sayf("\nCapacity: %s free of %s (raw, on reachable disks); %d client sessions; %d deleted files to clean up%s",
		size(st.Free), size(st.Total), len(st.Sessions), st.Deleting, merging)
	for i := range st.Pools {
		printCapacity(g, &st.Pools[i])
	}
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}

// summary counts groups by state: "48 ok, 3 degraded".
func summary(gs []ashlar.GroupStatus) string {
	count := map[string]int{}
	for _, g := range gs {
		count[g.State]++
	}
	var out []string
	for _, s := range slices.Backward(stateOrder) {
		if count[s] > 0 {
			out = append(out, fmt.Sprintf("%d %s", count[s], s))
		}
	}
	if len(out) == 0 {
		return "none"
	}
	return strings.Join(out, ", ")
}

func printMasters(g *global, st *ashlar.Status) {
	t := table.New("name", "address", "role", "state", "behind")
	masters := slices.SortedFunc(slices.Values(st.Masters), func(a, b ashlar.MasterStatus) int { return config.CompareNames(a.Name, b.Name) })
	for _, m := range masters {
		role := "follower"
		switch {
		case m.Leader:
			role = "leader"
		case m.Learner:
			role = "learner"
		}
		t.Add(table.Ref(table.Node, m.Name), m.Addr, role, upOrDown(m.Alive), behind(st.Committed, m.Match))
	}
	g.printTable(t)
}

// behind tells how many log entries a master lacks.
func behind(committed, match uint64) uint64 {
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

func printGroups(g *global, gs []ashlar.GroupStatus) {
	t := table.New("group", "pool", "epoch", "state", "members")
	for _, gr := range gs {
		t.Add(table.Ref(table.Group, gr.ID), table.Ref(table.Pool, gr.Pool), gr.Epoch, table.StateOf(gr.State), memberList(gr.Members))
	}
	g.printTable(t)
}

// memberList writes the members of a group: "n1/1* n2/3 n3/5 (syncing)".
func memberList(ms []ashlar.MemberStatus) string {
	var out []string
	for _, m := range ms {
		s := fmt.Sprintf("%s/%d", m.Node, m.Disk)
		if m.Primary {
			s += "*"
		}
		if m.State != ashlar.InSync.String() || !m.Alive {
			s += " (" + m.State
			if m.State == ashlar.InSync.String() {
				s += ", unreachable"
			}
			if m.Left > 0 {
				s += ", " + size(m.Left) + " left"
			}
			s += ")"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}
