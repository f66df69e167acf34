package versioncmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/report"
)

// NewUpgrade returns `ashlar upgrade`.
func NewUpgrade(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("upgrade", "follow and finish an upgrade",
		`You upgrade a cluster by installing the new release on all nodes and restarting
them together. Then check the releases with "ashlar upgrade status", which also
tells you if you must run "ashlar upgrade finish". You cannot downgrade.`,
		"  ashlar upgrade status\n  ashlar upgrade finish", newUpgradeStatusCmd(inv), newUpgradeFinishCmd(inv))
}

func newUpgradeStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the releases of nodes and clients",
		Long: `Shows the release of each node and each connected client, and whether the
upgrade is finished. For a stopped node, it shows the last known release. Only
administrators see all clients.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar upgrade status\n  ashlar upgrade status -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			return runUpgradeStatus(ctx, inv, a)
		}),
	}
}

func runUpgradeStatus(ctx context.Context, inv *command.Invocation, a *admin.Conn) error {
	st, err := a.Summary(ctx)
	if err != nil {
		return err
	}
	u := st.Upgrade
	if inv.JSON {
		return command.PrintJSON(inv.Out, struct {
			*report.UpgradeStatus
			Clients []report.SessionState `json:"clients"`
		}{u, append([]report.SessionState{}, st.Sessions...)})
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
	case len(u.Outdated) > 0:
		inv.Sayf("next: upgrade and start %s", strings.Join(u.Outdated, ", "))
	case u.Finished:
		inv.Sayf("the upgrade is finished")
	default:
		inv.Sayf("next: run `ashlar upgrade finish`")
	}
	return nil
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
