package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newTargetCmd(g *global) *cobra.Command {
	return newNoun("target", "serve images over iSCSI: targets, logical units, who may use them",
		`A target is a name that iSCSI initiators log in to; its logical units (LUNs) are
images, or files of volumes. Targets are configured once for the whole cluster:
every node with the role "gateway" serves all of them, see "ashlar gateway".

Nobody may log in until "target acl allow" says who; with "target account" they
have to prove it, too (CHAP). A change holds at once, also for those logged in.

A target is named by its iSCSI name or by its number. Who knows tgt may use
"ashlar tgtadm", or a link to ashlar that is called tgtadm or tgt-admin.`,
		`  ashlar target create iqn.2026-01.com.example:disk1 --lun default/disk1 --allow 10.0.0.0/8
  ashlar target info iqn.2026-01.com.example:disk1`,
		newTargetCreateCmd(g), newTargetListCmd(g), newTargetClientConfigCmd(g), newTargetInfoCmd(g), newTargetSetCmd(g), newTargetDeleteCmd(g),
		newTargetLUNCmd(g), newTargetACLCmd(g), newTargetAccountCmd(g), newTargetSessionCmd(g), newTargetPortalCmd(g),
		newTargetDumpCmd(g), newTargetApplyCmd(g), newTargetImportCmd(g))
}

// configured is the configuration of targets, with a session to look up their images.
type configured struct {
	*admin.Conn
	*admin.TargetStore
	client *client.Client
}

func newConfigured(ctx context.Context, c *client.Client) (configured, error) {
	conn := c.Admin()
	store, err := conn.TargetStore(ctx)
	return configured{conn, store, c}, err
}

// Change changes the configuration and waits until it is served, if it soon is:
// the next command may be a login.
func (c configured) Change(ctx context.Context, edit func(*admin.Targets) error) error {
	if err := c.TargetStore.Change(ctx, whileFree(ctx, c.Conn, thatFits(ctx, c.client.SourceInfo, edit))); err != nil {
		return err
	}
	if all, err := c.Read(ctx); err == nil {
		_ = c.AwaitTargets(ctx, all) // the change is made, whoever serves it when
	}
	return nil
}

// onTargets runs fn with the configuration of the named cluster.
func (g *global) onTargets(ctx context.Context, fn func(context.Context, configured) error) error {
	return g.session(ctx, func(c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		s, err := newConfigured(ctx, c)
		if err != nil {
			return err
		}
		return targetHint(fn(ctx, s))
	})
}

// changeTargets changes the configuration and says so.
func (g *global) changeTargets(ctx context.Context, done string, edit func(*admin.Targets) error) error {
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		if err := c.Change(ctx, edit); err != nil {
			return err
		}
		g.sayf("%s", done)
		return nil
	})
}

// changeTarget changes one target and says so.
func (g *global) changeTarget(ctx context.Context, name, done string, edit func(*admin.Target) error) error {
	return g.changeTargets(ctx, done, func(all *admin.Targets) error {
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
		return hintf(err, "`ashlar target list` shows the targets there are")
	case e.Op == "account":
		return hintf(err, "`ashlar target account list` shows the accounts there are; `ashlar target account add` makes one")
	case strings.Contains(e.Subject, "LUN") || strings.HasPrefix(e.Op, "unbind"):
		return hintf(err, "`ashlar target info TARGET` shows what it has")
	case e.Op == "image":
		return hintf(err, "`ashlar image list` shows the images there are; `ashlar image create %s --size 10GiB` makes this one", e.Subject)
	}
	return err
}

// completeTargets offers the names of targets for the first argument.
func (g *global) completeTargets(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(a) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	var out []string
	_ = g.onTargets(ctx, func(ctx context.Context, c configured) error { // without an answer there is nothing to offer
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

// targetOptions are the values of a target that create and set have.
type targetOptions struct {
	id       uint32
	luns     []string
	allow    []string
	sessions uint32
	offline  bool
	spread   bool
	redirect string
}

func (o *targetOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.Uint32Var(&o.sessions, "sessions", 0, fmt.Sprintf("most iSCSI sessions at once, at all gateways together; each path is one (0: %d at each gateway)", admin.TargetSessionsMax))
	f.BoolVar(&o.offline, "offline", false, "refuse logins and commands; --offline=false serves again")
	f.BoolVar(&o.spread, "spread", false, "send whoever logs in to the gateway with the fewest iSCSI sessions; not for initiators with multipath, which want each portal that they log in to")
	f.StringVar(&o.redirect, "redirect", "", "send initiators to another portal, ADDR[:PORT]; none: serve them here")
}

// apply sets what was given.
func (o *targetOptions) apply(c *cobra.Command, t *admin.Target) error {
	given := c.Flags().Changed
	if given("sessions") {
		t.SessionsMax = o.sessions
	}
	if given("offline") {
		t.Offline = o.offline
	}
	if given("spread") {
		t.Spread = o.spread
	}
	if !given("redirect") {
		return nil
	}
	t.Redirect = nil
	if o.redirect == "none" || o.redirect == "" {
		return nil
	}
	addr, err := admin.ParsePortal(o.redirect)
	t.Redirect = &admin.TargetRedirect{Addr: addr}
	return err
}

func newTargetCreateCmd(g *global) *cobra.Command {
	var o targetOptions
	c := &cobra.Command{
		Use: "create NAME", Short: "make a target",
		Long: `Makes a target. NAME is an iSCSI name: "iqn.", year and month in which you owned
a domain, the domain backwards, and after a colon what you like.

Without --allow nobody may log in yet; "target acl allow" says who may.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target create iqn.2026-01.com.example:disk1 --lun default/disk1 --allow 10.0.0.0/8
  ashlar target create iqn.2026-01.com.example:backup --lun default/disk1@monday --lun main:/old.img --allow ALL`,
		Args: args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			t := admin.Target{Name: a[0], ID: o.id}
			if err := errors.Join(o.apply(c, &t), allow(&t.ACL, o.allow)); err != nil {
				return err
			}
			return runTargetCreate(c.Context(), g, t, o.luns)
		},
	}
	o.addFlags(c)
	c.Flags().Uint32Var(&o.id, "id", 0, "number that tgtadm knows it by (default: the lowest that is free)")
	c.Flags().StringArrayVar(&o.luns, "lun", nil, "image [POOL/]IMAGE or file VOLUME:/path of a logical unit, from LUN 1 on; repeat for more")
	c.Flags().StringSliceVar(&o.allow, "allow", nil, "who may log in: addresses, ranges, ALL, or initiator names; see target acl")
	return c
}

func runTargetCreate(ctx context.Context, g *global, t admin.Target, sources []string) error {
	for i, s := range sources {
		sources[i] = admin.FullSource(s)
		if err := t.AddLUN(admin.LUN{Number: uint8(i + 1), Source: sources[i]}); err != nil {
			return err
		}
	}
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		for _, s := range sources {
			if _, err := c.client.SourceInfo(ctx, s); err != nil {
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
			return hintf(err, "`ashlar target info %s` shows it, and `ashlar target set` changes it", t.Name)
		}
		if err != nil {
			return err
		}
		if g.json {
			return printJSON(g.Out, made)
		}
		g.sayf("target %d is made: %s", made.ID, made.Name)
		if made.ACL.Empty() {
			g.sayf("nobody may log in yet: `ashlar target acl allow %s ADDRESS` says who may", made.Name)
		}
		return nil
	})
}

func newTargetListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the targets",
		Long: "Lists the targets, with how many initiators are logged in.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar target list
  ashlar target list -json`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runTargetList(c.Context(), g) },
	}
}

func runTargetList(ctx context.Context, g *global) error {
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		all, err := c.Read(ctx)
		if err != nil {
			return err
		}
		if g.json {
			return printJSON(g.Out, append([]*admin.Target{}, all.List...))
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
			list.Add(t.ID, table.Ref(table.Target, t.Name), stateOf(t), len(t.LUNs), used[t.Name], describeACL(&t.ACL))
		}
		g.printTable(list)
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

func describeACL(a *admin.ACL) string {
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

func newTargetSetCmd(g *global) *cobra.Command {
	var o targetOptions
	c := &cobra.Command{
		Use: "set TARGET", Short: "change a target",
		Long: "Changes what is given and leaves the rest.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target set iqn.2026-01.com.example:disk1 --offline
  ashlar target set 1 --sessions 2 --offline=false`,
		Args: args(1, 1), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error {
			if c.Flags().NFlag() == 0 {
				return usagef("nothing to set; give --sessions, --offline, --spread or --redirect")
			}
			return g.changeTarget(c.Context(), a[0], "target "+a[0]+" is changed", func(t *admin.Target) error { return o.apply(c, t) })
		},
	}
	o.addFlags(c)
	return c
}

func newTargetDeleteCmd(g *global) *cobra.Command {
	force := false
	c := &cobra.Command{
		Use: "delete TARGET", Short: "delete a target",
		Long: `Deletes a target. Images and files behind it stay. While somebody is logged in it
is refused; with --force they are logged out.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target delete iqn.2026-01.com.example:disk1
  ashlar target delete 1 --force`,
		Args: args(1, 1), ValidArgsFunction: g.completeTargets,
		RunE: func(c *cobra.Command, a []string) error { return runTargetDelete(c.Context(), g, a[0], force) },
	}
	c.Flags().BoolVar(&force, "force", false, "also while initiators use it")
	return c
}

func runTargetDelete(ctx context.Context, g *global, name string, force bool) error {
	return g.onTargets(ctx, func(ctx context.Context, c configured) error {
		all, err := c.Read(ctx)
		if err != nil {
			return err
		}
		t, err := all.Find(name)
		if err != nil {
			return err
		}
		if !force {
			in, err := c.TargetSessions(ctx)
			if err != nil {
				return err
			}
			for _, s := range in {
				if s.Target == t.Name {
					return hintf(ashlar.E("delete target", ashlar.Busy, t.Name, errors.New(s.Initiator+" is logged in")),
						"log out there, or delete it with --force")
				}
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
			g.sayf("target %s is deleted; what was behind it stays", t.Name)
		}
		return err
	})
}
