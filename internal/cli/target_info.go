package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/state"
)

func newTargetInfoCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "info TARGET", Short: "show a target with its LUNs, access rules and sessions",
		Long: `Shows an iSCSI target with its ACL, CHAP accounts, portals, LUNs and sessions.

WWID identifies a LUN on the initiator. multipath uses it, and it appears in
/dev/disk/by-id after "scsi-". The WWID is the same through every gateway, and
does not change if you rename the image.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target info iqn.2026-01.com.example:disk1
  ashlar target info 1 -json`,
		Args: args(1, 1), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error { return runTargetInfo(c.Context(), g, a[0]) },
	}
}

// unitInfo is a logical unit with what is behind it.
type unitInfo struct {
	admin.LUN
	WWID    string `json:"wwid,omitempty"`
	Bytes   uint64 `json:"bytes"`
	Missing string `json:"missing,omitempty"` // why there is nothing behind it
	Gateway string `json:"gateway,omitempty"` // that has the image: the path through it is the shortest
}

// targetInfo is a target as info shows it.
type targetInfo struct {
	admin.Target
	Portals  []string               `json:"portals"` // where initiators find it
	Units    []unitInfo             `json:"luns"`
	Sessions []ashlar.TargetSession `json:"sessions"`
}

func runTargetInfo(ctx context.Context, g *global, name string) error {
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		info, err := describeTarget(ctx, c, name)
		if err != nil {
			return err
		}
		if g.json {
			return printJSON(g.Out, info)
		}
		printTarget(g, info)
		return nil
	})
}

func describeTarget(ctx context.Context, c configured, name string) (*targetInfo, error) {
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
	info := &targetInfo{Target: *t, Units: []unitInfo{}, Sessions: []ashlar.TargetSession{}}
	for _, l := range t.LUNs {
		u := unitInfo{LUN: l}
		uuid := ""
		if l.Source != "" {
			s, err := c.client.SourceInfo(ctx, l.Source)
			switch {
			case errors.Is(err, ashlar.NotExist):
				u.Missing = err.Error()
			case err != nil:
				return nil, err
			default:
				u.Bytes, uuid = s.Size, s.UUID
				if o := owners[uuid]; o.Life != 0 {
					u.Gateway = o.Gateway
				}
			}
		}
		if u.Missing == "" {
			u.WWID = admin.UnitWWID(&l, admin.UnitID(c.client.Cluster(), t.UnitKey(&l, uuid)))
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

func printTarget(g *global, t *targetInfo) {
	g.sayf("target %d: %s\nstate: %s\nallowed: %s", t.ID, t.Name, stateOf(&t.Target).Text, describeACL(&t.ACL))
	accounts := "none (CHAP authentication is not required)"
	if len(t.Accounts) > 0 {
		accounts = strings.Join(t.Accounts, ", ")
	}
	if t.Outgoing != "" {
		accounts += "; outgoing (mutual CHAP): " + t.Outgoing
	}
	g.sayf("accounts: %s\nportals: %s", accounts, orNone(strings.Join(t.Portals, ", ")))
	if t.SessionsMax > 0 {
		g.sayf("iSCSI sessions: at most %d on all gateways together", t.SessionsMax)
	}
	if t.Spread {
		g.sayf("logins: redirected to the gateway with the fewest iSCSI sessions")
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
	g.sayf("")
	g.printTable(list)
	if len(t.Sessions) > 0 {
		g.sayf("")
		printSessions(g, t.Sessions)
	}
}

// unitFlags says in words what is special about a unit.
func unitFlags(l *admin.LUN) string {
	var out []string
	for _, f := range []struct {
		on   bool
		text string
	}{
		{l.WriteProtected(), "read-only"}, {l.Offline, "offline"}, {l.Removable, "removable"}, {l.WriteThrough, "write-through"},
		{l.BlockSize != 0, fmt.Sprintf("blocks of %d", l.BlockSize)},
		{l.Limits != (admin.IOLimits{}), "limited"}, {l.PerInitiator != (admin.IOLimits{}), "limited for each initiator"},
		{!l.ACL.Empty(), "for " + describeACL(&l.ACL)},
	} {
		if f.on {
			out = append(out, f.text)
		}
	}
	return strings.Join(out, ", ")
}
