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
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewTarget returns `ashlar target`.
func NewTarget(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("target", "serve images over iSCSI",
		`Manages iSCSI targets. Initiators log in to a target and use its logical units
(LUNs). Each LUN is backed by an image, or by a file in a volume. You configure
a target once for the whole cluster, and every gateway serves it (see "ashlar
gateway").

"ashlar target acl" controls which initiators can log in. To require CHAP
authentication as well, use "ashlar target account". Changes to ACLs and LUNs
also apply to initiators that are logged in.

TARGET is the target's iSCSI name (IQN) or its number.`,
		`  ashlar target create iqn.2026-01.com.example:disk1 --lun default/disk1 --allow 10.0.0.0/8
  ashlar target info iqn.2026-01.com.example:disk1`,
		newTargetCreateCmd(inv), newTargetListCmd(inv), newTargetClientConfigCmd(inv), newTargetInfoCmd(inv), newTargetSetCmd(inv), newTargetDeleteCmd(inv),
		newTargetLUNCmd(inv), newTargetACLCmd(inv), newTargetAccountCmd(inv), newTargetSessionCmd(inv), newTargetPortalCmd(inv),
		newTargetDumpCmd(inv), inv.WithForceFlag(newTargetApplyCmd(inv)), inv.WithForceFlag(newTargetImportCmd(inv)), newTargetPublishedCmd(inv))
}

// Targets is the configuration of targets, with a session to look up their images.
type Targets struct {
	*admin.Conn
	*admin.TargetStore
	Client *client.Client
	// confirm can refuse a change that weakens a restriction. It is nil for tgtadm and tgt-admin, which must act like tgt.
	confirm func(weakening.Effects, weakening.Disruptions) error
}

func newConfigured(ctx context.Context, c *client.Client) (Targets, error) {
	conn := c.Admin()
	store, err := conn.TargetStore(ctx)
	return Targets{Conn: conn, TargetStore: store, Client: c}, err
}

// Change changes the configuration, and waits until no gateway serves the old one.
func (c Targets) Change(ctx context.Context, edit func(*admin.Targets) error) error {
	if err := c.TargetStore.Change(ctx, units.Guard(ctx, c.Client, c.Conn, c.confirmed(edit))); err != nil {
		return err
	}
	return c.await(ctx)
}

// confirmed returns an edit that passes its effects to c.confirm.
func (c Targets) confirmed(edit func(*admin.Targets) error) func(*admin.Targets) error {
	if c.confirm == nil {
		return edit
	}
	return func(all *admin.Targets) error {
		effects := weakening.WatchTargets(all)
		if err := edit(all); err != nil {
			return err
		}
		if err := all.Check(); err != nil {
			return err
		}
		return c.confirm(effects())
	}
}

// granting returns c for a command whose only purpose is to grant access.
func (c Targets) granting() Targets {
	confirm := c.confirm
	c.confirm = func(e weakening.Effects, d weakening.Disruptions) error { return confirm(e.WithoutGrants(), d) }
	return c
}

// await waits until no gateway serves an older configuration than the stored one.
func (c Targets) await(ctx context.Context) error {
	all, err := c.Read(ctx)
	if err != nil {
		return fmt.Errorf("the change is stored, but the gateways have not confirmed it: %w", err)
	}
	if err := c.AwaitTargets(ctx, all); !errors.Is(err, admin.ErrNoGateway) {
		return err
	}
	return nil
}

// AllSessions returns the iSCSI sessions of all gateways.
func (c Targets) AllSessions(ctx context.Context) ([]report.TargetSession, error) {
	return c.AllTargetSessions(ctx)
}

// OnTargets runs fn with the configuration of the named cluster.
func OnTargets(ctx context.Context, inv *command.Invocation, fn func(context.Context, Targets) error) error {
	return inv.Session(ctx, func(c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
		defer cancel()
		s, err := newConfigured(ctx, c)
		if err != nil {
			return err
		}
		s.confirm = func(e weakening.Effects, d weakening.Disruptions) error {
			if inv.Force {
				return nil
			}
			if !inv.Asks() { // a command that fences a host must not wait for the gateways
				d = d.WithoutNotices()
			}
			return inv.Confirm(append(e, d.Effects(func() ([]report.TargetSession, error) { return s.AllSessions(ctx) })...))
		}
		return targetHint(fn(ctx, s))
	})
}

// changeTargets changes the configuration and says so.
func changeTargets(ctx context.Context, inv *command.Invocation, done string, edit func(*admin.Targets) error) error {
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		if err := c.Change(ctx, edit); err != nil {
			return err
		}
		inv.Sayf("%s", done)
		return nil
	})
}

// changeTarget changes one target and says so.
func changeTarget(ctx context.Context, inv *command.Invocation, name, done string, edit func(*admin.Target) error) error {
	return changeTargets(ctx, inv, done, func(all *admin.Targets) error {
		t, err := all.Find(name)
		if err != nil {
			return err
		}
		return edit(t)
	})
}

// targetHint adds the command that would help to a refusal.
func targetHint(err error) error {
	var e *ashlar.Error
	if !errors.As(err, &e) || cmderr.Hint(err) != "" || !errors.Is(err, ashlar.NotExist) {
		return err
	}
	switch {
	case e.Op == "target":
		return cmderr.Hintf(err, "run `ashlar target list` to see the targets")
	case e.Op == "account":
		return cmderr.Hintf(err, "run `ashlar target account list` to see the accounts, or create one with `ashlar target account add`")
	case strings.Contains(e.Subject, "LUN") || strings.HasPrefix(e.Op, "unbind"):
		return cmderr.Hintf(err, "run `ashlar target info TARGET` to see the target's LUNs and accounts")
	case e.Op == "image":
		return cmderr.Hintf(err, "run `ashlar image list` to see the images, or create this image with `ashlar image create %s --size 10GiB`", e.Subject)
	}
	return err
}

// CompleteTargets offers the names of targets for the first argument.
func CompleteTargets(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		var out []string
		_ = OnTargets(ctx, inv, func(ctx context.Context, c Targets) error { // without an answer there is nothing to offer
			all, err := c.Read(ctx)
			if err != nil {
				return err
			}
			for _, t := range all.List {
				out = append(out, t.Name)
			}
			return nil
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

func newTargetCreateCmd(inv *command.Invocation) *cobra.Command {
	var luns []string
	given := field.Changes{}
	c := &cobra.Command{
		Use: "create NAME", Short: "create an iSCSI target",
		Long: `Creates an iSCSI target. NAME is an iSCSI qualified name (IQN), such as
iqn.2026-01.com.example:disk1. It consists of "iqn.", a year and month in which
you owned a domain, the reversed domain name, a colon, and a name of your
choice. Names in the eui. and naa. formats also work.

No initiator can log in until you allow it with --allow or "ashlar target acl
allow".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target create iqn.2026-01.com.example:disk1 --lun default/disk1 --allow 10.0.0.0/8
  ashlar target create iqn.2026-01.com.example:backup --lun default/disk1@monday --lun main:/old.img --allow ALL`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			t := schema.Targets.New(given)
			t.Name = a[0]
			return runTargetCreate(c.Context(), inv, *t, luns)
		},
	}
	inv.AddCreateFlags(c, given, schema.Targets.Fields)
	c.Flags().StringArrayVar(&luns, "lun", nil, "add a LUN backed by an image ([POOL/]IMAGE[@SNAPSHOT]) or a file (VOLUME:/path), numbered from 1; may be repeated")
	return c
}

func runTargetCreate(ctx context.Context, inv *command.Invocation, t admin.Target, sources []string) error {
	for i, s := range sources {
		sources[i] = admin.FullSource(s)
		if err := t.AddLUN(admin.LUN{Number: uint8(i + 1), Source: sources[i]}); err != nil {
			return err
		}
	}
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		for _, s := range sources {
			if _, err := c.Client.SourceInfo(ctx, s); err != nil {
				return err
			}
		}
		var made admin.Target
		err := c.Change(ctx, func(all *admin.Targets) error {
			x, err := all.Add(t)
			if err == nil {
				made = *x
			}
			return err
		})
		if errors.Is(err, ashlar.Exist) {
			return cmderr.Hintf(err, "show the existing target with `ashlar target info %s`, or change it with `ashlar target set`", t.Name)
		}
		if err != nil {
			return err
		}
		inv.WarnOfNoGateway(ctx, c.Conn, "iSCSI")
		if inv.JSON {
			return command.PrintJSON(inv.Out, made)
		}
		inv.Sayf("created target %d: %s", made.ID, made.Name)
		if made.ACL.Empty() {
			inv.Sayf("no initiator can log in yet: allow one with `ashlar target acl allow %s ADDRESS`", made.Name)
		}
		return nil
	})
}

func newTargetListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the iSCSI targets",
		Long: `Lists the iSCSI targets with their state, their numbers of LUNs and sessions,
and the initiators that are allowed to log in.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar target list
  ashlar target list -json`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runTargetList(c.Context(), inv) },
	}
}

func runTargetList(ctx context.Context, inv *command.Invocation) error {
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		all, err := c.Read(ctx)
		if err != nil {
			return err
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, append([]*admin.Target{}, all.List...))
		}
		in, err := c.TargetSessions(ctx)
		if err != nil {
			return err
		}
		used := map[string]int{}
		for _, s := range in {
			used[s.Target]++
		}
		list := table.New("id", "target", "state", "luns", "sessions", "allowed")
		for _, t := range all.List {
			list.Add(t.ID, table.Ref(table.Target, t.Name), stateOf(t), len(t.LUNs), used[t.Name], DescribeACL(&t.ACL))
		}
		inv.PrintTable(list)
		return nil
	})
}

func stateOf(t *admin.Target) table.Cell {
	switch {
	case t.Offline:
		return table.State(table.Bad, "offline")
	case t.Redirect != nil:
		return table.State(table.Neutral, "at "+t.Redirect.Addr)
	}
	return table.State(table.Good, "ready")
}

// DescribeACL formats the rules of an ACL for a table.
func DescribeACL(a *admin.ACL) string {
	if a.Empty() {
		return "nobody"
	}
	var parts []string
	if len(a.Initiators) > 0 {
		parts = append(parts, strings.Join(a.Initiators, ", "))
	}
	if len(a.Addresses) > 0 {
		parts = append(parts, "from "+strings.Join(a.Addresses, ", "))
	}
	return strings.Join(parts, " ")
}

func newTargetSetCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set TARGET", Short: "change the settings of a target",
		Long: `Changes the settings of an iSCSI target. Settings that you do not give stay
unchanged. The change applies immediately on all gateways, but closes no
session.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target set iqn.2026-01.com.example:disk1 --offline
  ashlar target set 1 --sessions 2 --offline=false`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			return changeTarget(c.Context(), inv, a[0], "changed target "+a[0], func(t *admin.Target) error {
				schema.Targets.Apply(t, given)
				return nil
			})
		},
	}
	inv.AddSetFlags(c, given, schema.Targets.Fields)
	return c
}

func newTargetDeleteCmd(inv *command.Invocation) *cobra.Command {
	force := false
	c := &cobra.Command{
		Use: "delete TARGET", Short: "delete a target",
		Long: `Deletes an iSCSI target. The images and files behind its LUNs are kept. The
command fails while an initiator is logged in or a running gateway does not
respond, unless you add --force, which logs the initiators out.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target delete iqn.2026-01.com.example:disk1
  ashlar target delete 1 --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteTargets(inv),
		RunE: func(c *cobra.Command, a []string) error { return runTargetDelete(c.Context(), inv, a[0], force) },
	}
	c.Flags().BoolVar(&force, "force", false, "delete the target even if initiators are logged in")
	return c
}

func runTargetDelete(ctx context.Context, inv *command.Invocation, name string, force bool) error {
	return OnTargets(ctx, inv, func(ctx context.Context, c Targets) error {
		all, err := c.Read(ctx)
		if err != nil {
			return err
		}
		t, err := all.Find(name)
		if err != nil {
			return err
		}
		if !force {
			in, err := c.AllSessions(ctx)
			if err != nil {
				return err
			}
			var hosts []string
			for _, s := range in {
				if s.Target == t.Name && !slices.Contains(hosts, s.Initiator) {
					hosts = append(hosts, s.Initiator)
				}
			}
			if len(hosts) > 0 {
				return cmderr.NeedsForcef(command.Failf(ashlar.Busy, "cannot delete target %s: the initiator %s is logged in", t.Name, strings.Join(hosts, " is logged in, and ")),
					"log each initiator out first")
			}
			if err := inv.Noticef("target %s is deleted with its rules, and no host can use its %s", t.Name, command.Count(len(t.LUNs), "LUN")); err != nil {
				return err
			}
		}
		err = c.Change(ctx, func(all *admin.Targets) error {
			x, err := all.Find(t.Name)
			if err == nil {
				all.Remove(x)
			}
			return err
		})
		if err == nil {
			inv.Sayf("deleted target %s; its images and files were kept", t.Name)
		}
		return err
	})
}
