package versioncmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/tools/upgradecheck"
	"github.com/ashlarfs/ashlar/report"
)

// NewUpgrade returns `ashlar upgrade`.
func NewUpgrade(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("upgrade", "prepare, follow and finish an upgrade",
		`You upgrade a cluster by installing the new release on all nodes and restarting
them together. You cannot downgrade. Run "ashlar upgrade status" of the new
release beforehand, to check that the cluster is ready. Afterwards, it tells you
if you must run "ashlar upgrade finish".`,
		"  ashlar upgrade status\n  ashlar upgrade finish", newUpgradeStatusCmd(inv), newUpgradeFinishCmd(inv))
}

func newUpgradeStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the releases of nodes and clients, and check a cluster before its upgrade",
		Long: `Shows the release of each node and each connected client, and whether the
upgrade is finished. For a stopped node, it shows the last known release. Only
administrators see all clients.

If the cluster still runs 0.15.0, the command also checks that it is ready for
the upgrade. That needs an administrator's key, and changes nothing. The command
lists each finding with its next step, and fails if you must resolve one first:

  - the cluster is degraded, at risk or unavailable
  - a client is older than 0.15.0
  - the source of a LUN or an NFS export is missing
  - a volume or image has an unfinished transfer or restore

No other command of this release works with such a cluster.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar upgrade status\n  ashlar upgrade status -json",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			err := inv.Admin(func(a *admin.Conn) error {
				st, err := a.Summary(c.Context())
				if err != nil {
					return err
				}
				return printUpgradeStatus(inv, st, nil)
			})
			if errors.Is(err, ashlar.Version) {
				return runUpgradeCheck(c.Context(), inv)
			}
			return err
		},
	}
}

// runUpgradeCheck is `ashlar upgrade status` after a node of an earlier release has answered.
func runUpgradeCheck(ctx context.Context, inv *command.Invocation) error {
	conf, _, err := inv.ClientConfig()
	if err != nil {
		return err
	}
	c, err := upgradecheck.Dial(ctx, conf)
	if err != nil {
		return err
	}
	defer inv.EndSession(c)
	st, check, err := upgradecheck.Run(ctx, c)
	if err != nil {
		return err
	}
	if err := printUpgradeStatus(inv, st, check); err != nil || check == nil || check.Ready {
		return err
	}
	return cmderr.Hintf(errors.New("the cluster is not ready for the upgrade"),
		"resolve the blocking findings with the `ashlar` command of release %s, and then repeat this check", st.Upgrade.Releases[st.Leader])
}

// printUpgradeStatus prints the releases and the next step. check is nil unless the leader runs the previous release.
func printUpgradeStatus(inv *command.Invocation, st *report.Status, check *upgradecheck.Result) error {
	u := st.Upgrade
	if inv.JSON {
		return command.PrintJSON(inv.Out, struct {
			*report.UpgradeStatus
			Clients []report.SessionState `json:"clients"`
			Check   *upgradecheck.Result  `json:"check,omitempty"`
		}{u, append([]report.SessionState{}, st.Sessions...), check})
	}
	t := table.New("kind", "name", "release")
	for _, name := range slices.SortedFunc(maps.Keys(u.Releases), config.CompareNames) {
		t.Add("node", table.Ref(table.Node, name), u.Releases[name])
	}
	for _, s := range st.Sessions {
		t.Add("client", s.Name, cmp.Or(s.Release, "unknown"))
	}
	inv.PrintTable(t)
	switch {
	case check != nil:
		printCheck(inv, check)
	case len(u.Outdated) > 0:
		inv.Sayf("next: upgrade and start %s", strings.Join(u.Outdated, ", "))
	case u.Finished:
		inv.Sayf("the upgrade is finished")
	default:
		inv.Sayf("next: run `ashlar upgrade finish`")
	}
	return nil
}

func printCheck(inv *command.Invocation, check *upgradecheck.Result) {
	for _, f := range check.Findings {
		label := "warning"
		if f.Blocking {
			label = "blocking"
		}
		inv.Sayf("%s: %s\n  next: %s", label, f.What, f.Next)
	}
	inv.Sayf("%s", check.Notice)
	if check.Ready {
		inv.Sayf("the cluster is ready\nnext: follow %s", upgradecheck.ManualURL)
	}
}

func newUpgradeFinishCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "finish", Short: "turn on the formats of the new release, permanently",
		Long: `Turns on the features and protections that need the new release on every node.
You cannot undo this: afterwards, the cluster refuses nodes whose release lacks
them. Running mounts and other clients keep working.

The command fails, and changes nothing, if a node still lacks them.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar upgrade finish\n  ashlar upgrade finish -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			if err := a.FinishUpgrade(ctx); err != nil {
				return err
			}
			return inv.PrintResult(map[string]bool{"finished": true}, "the upgrade is finished")
		}),
	}
}
