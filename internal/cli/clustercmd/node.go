package clustercmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewNode returns `ashlar node`.
func NewNode(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("node", "add, drain and remove nodes",
		`Manages the cluster's masters, chunkservers and gateways.

To add a node, create a token with "ashlar node token", and run "ashlar install
--join" on the new machine. A chunkserver or gateway joins when you start it.
To make a node an additional master, run "ashlar node add".`,
		`  ashlar node list
  ashlar node drain n3 --wait --timeout 1h`,
		newNodeListCmd(inv), newNodeInfoCmd(inv), newNodeTokenCmd(inv), newNodeJoinCmd(inv), newNodeAddCmd(inv), newNodeRemoveCmd(inv), newNodeDrainCmd(inv), newNodeUndrainCmd(inv),
		newNodeForceQuorumCmd(inv))
}

func newNodeListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the nodes",
		Long: `Lists the nodes with their address, roles, state, rack, number of disks and
release. A node that is only a gateway is omitted if it stopped cleanly, or is
drained and down. If a chunkserver is not responding, the SILENT column shows
how long ago the masters last heard from it. Only administrators see gateways.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar node list
  ashlar node list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return withNodes(c.Context(), inv, func(all []admin.Node) error {
				if inv.JSON {
					return command.PrintJSON(inv.Out, all)
				}
				PrintNodes(inv, all)
				return nil
			})
		},
	}
}

// withNodes runs fn on all nodes.
func withNodes(ctx context.Context, inv *command.Invocation, fn func([]admin.Node) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		st, err := a.Status(ctx)
		if err != nil {
			return err
		}
		return fn(admin.NodesOf(st, inv.Gateways(ctx, a)))
	})
}

func nodeRoles(n *admin.Node) string {
	var out []string
	if n.Master != nil {
		role := "master"
		if n.Master.Leader {
			role = "leader"
		} else if n.Master.Learner {
			role = "learner"
		}
		out = append(out, role)
	}
	if n.Chunkserver != nil {
		out = append(out, "chunkserver")
	}
	if n.Gateway != nil {
		out = append(out, "gateway")
	}
	return strings.Join(out, ", ")
}

// nodeState returns the state of the node's worst role. It names the role if the other role is in a better state.
func nodeState(n *admin.Node) table.Cell {
	m, c := n.Master, n.Chunkserver
	silent, down := table.State(table.Warning, "silent"), table.State(table.Bad, "DOWN")
	out := table.State(table.Good, "up")
	switch {
	case m == nil && c == nil && n.Gateway != nil && !n.GatewayAnswers:
		out = silent
	case m != nil && !m.Alive && (c == nil || c.State == "down"):
		out = down
	case m != nil && !m.Alive && c.State == "silent":
		out = silent
	case m != nil && !m.Alive:
		out = table.State(table.Bad, "master DOWN")
	case c != nil && c.State == "down" && m != nil:
		out = table.State(table.Bad, "chunkserver DOWN")
	case c != nil && c.State == "down":
		out = down
	case c != nil && c.State == "silent":
		out = silent
	}
	if c == nil || !c.Drain {
		return out
	}
	drain := ", drained"
	if slices.ContainsFunc(n.Disks, func(d report.DiskStatus) bool { return d.Groups+d.ShardSets > 0 }) {
		drain = ", draining"
	}
	return table.State(max(out.Severity, table.Busy), out.Text+drain)
}

// PrintNodes prints the table of nodes.
func PrintNodes(inv *command.Invocation, all []admin.Node) {
	t := table.New("name", "address", "roles", "state", "silent", "rack", "disks", "release")
	for _, n := range all {
		rack, silent := "", table.Cell{}
		if c := n.Chunkserver; c != nil {
			rack = c.Rack
			if c.State != "up" {
				silent = table.Seconds(c.Silent, command.Elapsed(c.Silent))
			}
		}
		t.Add(table.Ref(table.Node, n.Name), n.Addr, nodeRoles(&n), nodeState(&n), silent, rack, len(n.Disks), n.Release)
	}
	inv.PrintTable(t)
}

func newNodeInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info NODE", Short: "show a node and its disks",
		Long: "Shows the address, roles and state of a node, and lists its disks.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar node info n1
  ashlar node info n1 -json`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return withNodes(c.Context(), inv, func(all []admin.Node) error {
				n, err := admin.FindNode(all, a[0])
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, n)
				}
				inv.Sayf("%s at %s: %s, %s", n.Name, n.Addr, nodeRoles(n), nodeState(n).Text)
				if len(n.Disks) > 0 {
					PrintDisks(inv, n.Disks)
				}
				return nil
			})
		},
	}
}

func newNodeRemoveCmd(inv *command.Invocation) *cobra.Command {
	var roles []string
	var force bool
	c := &cobra.Command{
		Use: "remove NODE", Short: "remove a node from the cluster",
		Long: `Removes (decommissions) a node with all its roles. A chunkserver must be empty
and stopped: run "ashlar node drain", stop the node, and then remove it. Stop a
gateway too. A node that is only a master exits when you remove it.

"--role master" takes the master role from a running node, which continues to
store data. If fewer than three running masters would remain, you need --force.

When the node has no role left, its certificate is revoked. The machine then has
no access to the cluster, and needs a token to join again.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar node drain n3 --wait    # then stop n3
  ashlar node remove n3
  ashlar node remove n2 --role master`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runNodeRemove(c.Context(), inv, a[0], roles, force) },
	}
	c.Flags().BoolVar(&force, "force", false, "remove a running master although fewer than three would remain")
	c.Flags().StringSliceVar(&roles, "role", nil, "remove only this role: master, chunkserver or gateway; may be repeated (default: all roles)")
	inv.CompleteFlag(c, "role", cobra.FixedCompletions([]string{"master", "chunkserver", "gateway"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func runNodeRemove(ctx context.Context, inv *command.Invocation, name string, roleNames []string, force bool) error {
	all := roleNames == nil
	roles := admin.NodeRoles{Master: all, Chunkserver: all, Gateway: all}
	for _, r := range roleNames {
		switch strings.ToLower(strings.TrimSpace(r)) {
		case "master":
			roles.Master = true
		case "chunkserver":
			roles.Chunkserver = true
		case "gateway":
			roles.Gateway = true
		default:
			return cmderr.Usagef("invalid --role %q: must be master, chunkserver or gateway", r)
		}
	}
	if roles == (admin.NodeRoles{}) {
		return cmderr.Usagef("invalid --role: the value is empty (is a shell variable unset?)")
	}
	return inv.Admin(func(a *admin.Conn) error {
		remove := a.RemoveRoles
		if force {
			remove = a.ForceRemoveRoles
		}
		removed, err := remove(ctx, name, roles)
		if removed.Chunkserver {
			inv.Sayf("removed %s as a chunkserver", name)
		}
		if removed.Gateway {
			inv.Sayf("removed %s as a gateway", name)
		}
		if removed.Master {
			inv.Sayf("removed %s as a master", name)
		}
		if removed.Certificate {
			inv.Sayf("revoked the certificate of %s", name)
			if t, err := a.Trust(ctx); err == nil && !t.SecretRetired {
				inv.Sayf("the machine still has the cluster secret, which grants access: run `ashlar trust retire-secret`")
			}
			sayKeysCreatedBy(ctx, inv, a, name)
		}
		return err
	})
}

// sayKeysCreatedBy names the valid client keys that were created on a node, which may have kept copies.
func sayKeysCreatedBy(ctx context.Context, inv *command.Invocation, a *admin.Conn, node string) {
	keys, err := a.Keys(ctx)
	if err != nil { // as on the removed node itself
		inv.Sayf("cannot list the keys that were created on %s; run `ashlar key list` on another node", node)
	}
	for _, k := range keys {
		if k.By == "node:"+node && k.Revoked.IsZero() && !strings.HasPrefix(k.Name, "node:") {
			inv.Sayf("key %s was created on %s and is still valid; if the machine has a copy, run `ashlar key revoke %[1]s`", k.Name, node)
		}
	}
}

// DrainOptions are the flags of a command that can wait for data to move.
type DrainOptions struct {
	Wait    bool
	Timeout time.Duration
}

// AddFlags adds --wait and --timeout to a command.
func (o *DrainOptions) AddFlags(c *cobra.Command) {
	c.Flags().BoolVar(&o.Wait, "wait", false, "wait until all data has been moved")
	c.Flags().DurationVar(&o.Timeout, "timeout", 0, "with --wait: stop waiting for the data after this time (0 means no limit)")
}

func newNodeDrainCmd(inv *command.Invocation) *cobra.Command {
	var o DrainOptions
	c := &cobra.Command{
		Use: "drain NODE", Short: "move all data and clients off a node",
		Long: `Moves a node's data to other nodes in the background. Redundancy is never
reduced, and the node keeps serving its data until it is empty. For a running
node, the command fails if too few failure domains remain for all replicas.

If the node is a gateway, it is also drained as with "ashlar gateway drain". The
command therefore fails for the last gateway in service.

The node stays drained until you run "ashlar node undrain".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar node drain n3
  ashlar node drain n3 --wait --timeout 1h`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runNodeDrain(c.Context(), inv, o, a[0]) },
	}
	o.AddFlags(c)
	return c
}

func runNodeDrain(ctx context.Context, inv *command.Invocation, o DrainOptions, name string) error {
	return inv.Admin(func(a *admin.Conn) error {
		drained, err := a.DrainNode(ctx, name)
		switch {
		case err != nil || !drained.Gateway:
		case o.Wait:
			err = gatewaycmd.AwaitGatewayDrained(ctx, inv, a, name)
		default:
			inv.Sayf("gateway %s is moving its images and initiators to other gateways", name)
		}
		if err != nil || !drained.Chunkserver {
			return err
		}
		if !o.Wait {
			inv.Sayf("%s is draining; `ashlar status` shows the progress", name)
			return nil
		}
		return o.await(ctx, inv, a, admin.ExplainQuery{Node: name}, func(ctx context.Context, progress admin.DrainProgress) error {
			return a.WaitNodeDrained(ctx, name, progress)
		})
	})
}

// drainExplainEvery is how often a waiting command asks the leader whether the drain is blocked.
const drainExplainEvery = 2 * time.Second

// await calls wait with the timeout and a progress bar, and warns once of each obstacle. subject selects the node or disk.
func (o DrainOptions) await(ctx context.Context, inv *command.Invocation, a *admin.Conn, subject admin.ExplainQuery, wait func(context.Context, admin.DrainProgress) error) error {
	what := cmp.Or(subject.Node, fmt.Sprintf("disk %d", subject.Disk))
	if o.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.Timeout)
		defer cancel()
	}
	b := command.NewBar(inv, "draining "+what, 0, false)
	most, left := 0, 0
	var disks []report.DiskStatus
	var obstacles []string
	var asked time.Time
	warned := map[string]bool{}
	err := wait(ctx, func(st *report.Status, groups int) {
		most, left, disks = max(most, groups), groups, st.Disks
		b.SetTitle(drainingLine(what, st))
		b.Set(uint64(most-left), uint64(most))
		if left == 0 || time.Since(asked) < drainExplainEvery {
			return
		}
		if x, err := a.Explain(ctx, subject); err == nil { // a failed explanation must not end the wait
			obstacles = drainObstacles(x)
		}
		asked = time.Now()
		for _, text := range obstacles {
			if !warned[text] {
				warned[text] = true
				b.Warn(inv, fmt.Sprintf("cannot finish draining %s yet: %s", what, text))
			}
		}
	})
	b.Done(err)
	if errors.Is(err, context.DeadlineExceeded) {
		return cmderr.Hintf(command.Failf(ashlar.Timeout, "%s is still draining after %v: %d placement groups have not moved yet", what, o.Timeout, left),
			"%s", cmp.Or(strings.Join(obstacles, "; "), slowDrainHint(disks)))
	}
	if err == nil {
		inv.Sayf("%s is drained", what)
	}
	return err
}

// drainObstacles returns the distinct reasons why groups cannot move. Each includes its next step.
func drainObstacles(x *report.Explanation) (obstacles []string) {
	for _, group := range x.Groups {
		if group.State == "unavailable" {
			obstacles = append(obstacles, "some data has no reachable in-sync replica: "+slowDrainHint(inSyncDisks(&group, x.Disks)))
		}
		for _, m := range group.Moves {
			if m.Why == "room" || m.Why == "paused" {
				obstacles = append(obstacles, "pool "+group.Pool+": "+m.Text)
			}
		}
	}
	for _, t := range x.Tiers {
		if t.Sets.Unavailable > 0 {
			obstacles = append(obstacles, "some shard sets have too few reachable shards; `ashlar status` names the disks that they need")
		}
		for _, m := range t.Moves {
			if m.Why == "room" || m.Why == "paused" {
				obstacles = append(obstacles, "pool "+t.Pool+": "+m.Text)
			}
		}
	}
	slices.Sort(obstacles)
	return slices.Compact(obstacles)
}

// inSyncDisks returns the disks that have an in-sync replica of a group.
func inSyncDisks(group *report.GroupWhy, disks []report.DiskStatus) (out []report.DiskStatus) {
	for _, d := range disks {
		if slices.ContainsFunc(group.Members, func(m report.MemberStatus) bool { return m.Disk == d.ID && m.State == ashlar.InSync.String() }) {
			out = append(out, d)
		}
	}
	return out
}

// slowDrainHint names the likely cause of a drain that has not finished.
func slowDrainHint(disks []report.DiskStatus) string {
	for _, d := range disks {
		if d.Groups+d.ShardSets > 0 && slices.Contains([]string{"offline", "stalled", "failed"}, d.State) {
			return fmt.Sprintf("disk %d is out of service, and any data that only this disk has cannot move; do not erase it, and run `ashlar status` to see the cause; "+
				"to bring it back at another directory, mount it there, restart its node, and then run: ashlar disk add %s DIRECTORY", d.ID, d.Node)
		}
	}
	return "run `ashlar status` to see the cause; other nodes may lack free space, or there may be too few failure domains"
}

// drainingLine names the drained object, and estimates the time for all copying.
func drainingLine(what string, st *report.Status) string {
	line := "draining " + what
	for _, p := range st.Pools {
		if p.Repair.Active() {
			line += fmt.Sprintf(" (%s: %s left, done in: %s)", p.Name, config.FormatSize(p.Repair.Left), timeLeft(p.Repair).Text)
		}
	}
	return line
}

func newNodeUndrainCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "undrain NODE", Short: "stop draining a node",
		Long: `Cancels "ashlar node drain", also for the gateway role. Disks that were drained
individually stay drained.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar node undrain n3
  ashlar node undrain n3 && ashlar status`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return runNodeUndrain(c.Context(), inv, a[0])
		},
	}
}

func runNodeUndrain(ctx context.Context, inv *command.Invocation, name string) error {
	return inv.Admin(func(a *admin.Conn) error {
		undrained, err := a.UndrainNode(ctx, name)
		if undrained.Chunkserver {
			inv.Sayf("%s accepts data again", name)
		}
		if undrained.Gateway {
			inv.Sayf("gateway %s is back in service", name)
		}
		return err
	})
}
