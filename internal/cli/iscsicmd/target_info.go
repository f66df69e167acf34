package iscsicmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/report"
)

func newTargetInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info TARGET", Short: "show a target with its LUNs, access rules and sessions",
		Long: `Shows an iSCSI target with its ACL, CHAP accounts, portals, LUNs and sessions.

WWID identifies a LUN on the initiator. multipath uses it, and it appears in
/dev/disk/by-id after "scsi-". The WWID is the same through every gateway, and
does not change if you rename the image.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target info iqn.2026-01.com.example:disk1
  ashlar target info 1 -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error { return runTargetInfo(c.Context(), inv, a[0]) },
	}
}

// unitInfo is a logical unit with its backing image or file.
type unitInfo struct {
	admin.LUN
	WWID    string `json:"wwid,omitempty"`
	Bytes   uint64 `json:"bytes"`
	Missing string `json:"missing,omitempty"` // why there is nothing behind it
	Gateway string `json:"gateway,omitempty"` // that has the image: the path through it is the shortest
}

// TargetInfo is a target as info shows it.
type TargetInfo struct {
	admin.Target
	Portals  []string               `json:"portals"` // where initiators find it
	Units    []unitInfo             `json:"luns"`
	Sessions []report.TargetSession `json:"sessions"`
}

func runTargetInfo(ctx context.Context, inv *command.Invocation, name string) error {
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		info, err := DescribeTarget(ctx, c, name)
		if err != nil {
			return err
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, info)
		}
		printTarget(inv, info)
		return nil
	})
}

// DescribeTarget collects the configuration and state of one target.
func DescribeTarget(ctx context.Context, c Targets, name string) (*TargetInfo, error) {
	all, err := c.Read(ctx)
	if err != nil {
		return nil, err
	}
	t, err := all.Find(name)
	if err != nil {
		return nil, err
	}
	owners, _, err := state.ImageOwners(ctx, c)
	if err != nil {
		return nil, err
	}
	info := &TargetInfo{Target: *t, Units: []unitInfo{}, Sessions: []report.TargetSession{}}
	for _, l := range t.LUNs {
		u := unitInfo{LUN: l}
		uuid := ""
		if l.Source != "" {
			s, err := c.Client.SourceInfo(ctx, l.Source)
			switch {
			case errors.Is(err, ashlar.NotExist):
				u.Missing = err.Error()
			case err != nil:
				return nil, err
			default:
				u.Bytes, uuid = s.Size, s.UUID
				if o := owners[uuid]; o.Session != 0 {
					u.Gateway = o.Gateway
				}
			}
		}
		if u.Missing == "" {
			u.WWID = admin.UnitWWID(&l, admin.UnitID(c.Client.Cluster(), t.UnitKey(&l, uuid)))
		}
		info.Units = append(info.Units, u)
	}
	if info.Portals, err = c.portals(ctx); err != nil {
		return nil, err
	}
	in, err := c.TargetSessions(ctx)
	for _, s := range in {
		if s.Target == t.Name {
			info.Sessions = append(info.Sessions, s)
		}
	}
	return info, err
}

func printTarget(inv *command.Invocation, t *TargetInfo) {
	inv.Sayf("target %d: %s\nstate: %s\nallowed: %s", t.ID, t.Name, stateOf(&t.Target).Text, DescribeACL(&t.ACL))
	accounts := "none (CHAP authentication is not required)"
	if len(t.Accounts) > 0 {
		accounts = strings.Join(t.Accounts, ", ")
	}
	if t.Outgoing != "" {
		accounts += "; outgoing (mutual CHAP): " + t.Outgoing
	}
	inv.Sayf("accounts: %s\nportals: %s", accounts, command.OrNone(strings.Join(t.Portals, ", ")))
	if t.SessionsMax > 0 {
		inv.Sayf("iSCSI sessions: at most %d on all gateways together", t.SessionsMax)
	}
	if t.Spread {
		inv.Sayf("logins: redirected to the gateway with the fewest iSCSI sessions")
	}
	list := table.New("lun", "source", "size", "gateway", "how", "wwid")
	for _, u := range t.Units {
		what := u.Source
		if u.Missing != "" {
			what += " (does not exist)"
		} else if what == "" {
			what = "(no medium)"
		}
		list.Add(u.Number, what, table.Size(u.Bytes), table.Ref(table.Gateway, u.Gateway), unitFlags(&u.LUN), u.WWID)
	}
	inv.Sayf("")
	inv.PrintTable(list)
	if len(t.Sessions) > 0 {
		inv.Sayf("")
		PrintSessions(inv, t.Sessions)
	}
}

// unitFlags lists the settings of a logical unit that differ from the defaults.
func unitFlags(l *admin.LUN) string {
	var out []string
	for _, f := range []struct {
		on   bool
		text string
	}{
		{l.WriteProtected(), "read-only"}, {l.Offline, "offline"}, {l.Removable, "removable"}, {l.WriteThrough, "write-through"},
		{l.BlockSize != 0, fmt.Sprintf("blocks of %d", l.BlockSize)},
		{l.Limits != (admin.IOLimits{}), "limited"}, {l.PerInitiator != (admin.IOLimits{}), "limited for each initiator"},
		{!l.ACL.Empty(), "for " + DescribeACL(&l.ACL)},
	} {
		if f.on {
			out = append(out, f.text)
		}
	}
	return strings.Join(out, ", ")
}

// PortalsOf returns all portals of a gateway. A portal that listens on all addresses has the node's address.
func PortalsOf(g *admin.Gateway) []string { return slices.Concat(g.Portals, g.NodePortals) }
