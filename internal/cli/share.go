package cli

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newShareCmd(g *global) *cobra.Command {
	return newNoun("share", "serve directories over SMB, to Windows and Macs",
		`A shared directory is served by every gateway that serves SMB: see "ashlar smb".`,
		`  ashlar share add projects main:/projects --users @staff
  ashlar share list`,
		newShareAddCmd(g), newShareListCmd(g), newShareRemoveCmd(g), newShareImportCmd(g))
}

func newShareAddCmd(g *global) *cobra.Command {
	var s admin.Share
	var rule admin.ShareRule
	var options []string
	c := &cobra.Command{
		Use: "add NAME PATH", Short: "share a directory, or otherwise",
		Long: `Shares a directory with all that is below it, in the place of a share of that name. Owners
and modes of files hold too. Who may connect no more has the share closed, with the files in
it; everybody has if it becomes read-only, or gets another directory, mode or options.

Samba lets a share have one of two things, --mode:

  shared-locks     locks of byte ranges hold against NFS and mounts too
  durable-handles  files stay open when their address is moved or the network fails for a moment,
                   but not when their gateway dies

` + text.WrapSoft("--option takes these parameters of smb.conf(5): "+strings.Join(admin.ShareOptions(), ", ")+".", 90) + `

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar share add projects main:/projects --users @staff --mode durable-handles
  ashlar share add pub /mnt/main/pub --guest --read-only --to 10.0.0.0/24`,
		Args: args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			s.Name, s.Options = a[0], map[string]string{}
			for _, o := range options {
				name, value, ok := strings.Cut(o, "=")
				if !ok {
					return usagef("--option %q: want NAME=VALUE", o)
				}
				if strings.Trim(value, " \t,;\"") == "" { // Samba reads each of these as an empty list
					return usagef("--option %q: the value is empty (is a shell variable unset?)", o)
				}
				name, _ = admin.ShareOption(name)
				if _, twice := s.Options[name]; twice { // the second list would replace the first
					return usagef("--option %q is given twice: put all its values in one flag", name)
				}
				s.Options[name] = value
			}
			return runShareAdd(c.Context(), g, &s, rule, a[1])
		},
	}
	f := c.Flags()
	f.StringSliceVar(&s.Users, "users", nil, "only these users and @groups may connect")
	f.BoolVar(&s.ReadOnly, "read-only", false, "refuse every change")
	f.StringSliceVar(&rule.To, "to", nil, "only from this address or range; may be repeated (default ALL)")
	f.StringVar((*string)(&rule.Squash), "squash", string(admin.SquashNone), "root: keep root out; all: everybody acts as nobody; or none")
	f.BoolVar(&rule.Encrypt, "encrypt", false, "encrypt names and contents, and refuse clients that can not")
	f.BoolVar(&s.Guest, "guest", false, "let in who has no account, as nobody")
	f.BoolVar(&s.Hidden, "hidden", false, "do not show it to who browses")
	f.StringVar(&s.Comment, "comment", "", "what who browses is told")
	f.StringVar((*string)(&s.Mode), "mode", string(admin.ShareLocks), "shared-locks or durable-handles")
	f.StringArrayVar(&options, "option", nil, "`NAME=VALUE` of smb.conf; may be repeated")
	modes := []string{string(admin.ShareLocks), string(admin.ShareDurable)}
	g.completeFlag(c, "mode", cobra.FixedCompletions(modes, cobra.ShellCompDirectiveNoFileComp))
	squashes := []string{string(admin.SquashRoot), string(admin.SquashAll), string(admin.SquashNone)}
	g.completeFlag(c, "squash", cobra.FixedCompletions(squashes, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func runShareAdd(ctx context.Context, g *global, s *admin.Share, rule admin.ShareRule, arg string) error {
	where, err := g.locate(arg, exportUsage)
	if err != nil {
		return err
	}
	r, err := needRemote(where)
	if err != nil {
		return err
	}
	s.Volume, s.Path = r.volume, r.name
	if err := s.Confine(rule); err != nil {
		return err
	}
	return g.files(ctx, func(f *files) error {
		if err := exportable(ctx, f, r); err != nil {
			return err
		}
		if err := admin.AddShares(ctx, f.c, *s); err != nil {
			return err
		}
		g.sayf("%s is shared as %s", s.Source(), s.Name)
		return g.smbInForce(ctx)
	})
}

func newShareListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list shared directories",
		Long:    "Lists the shares. --to, --squash and --encrypt of `share add` show as the options that they set.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: "  ashlar share list\n  ashlar share list -json",
		Args:    args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(a *admin.Conn) error {
				all, err := admin.ReadShares(c.Context(), a)
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, all)
				}
				printShares(g, all)
				return nil
			})
		},
	}
}

func printShares(g *global, all []admin.Share) {
	t := table.New("name", "directory", "users", "access", "mode", "comment", "options")
	for _, s := range all {
		access, everybody := "read and write", "all"
		if s.ReadOnly {
			access = "read"
		}
		if s.Guest {
			everybody = "all, and guests"
		}
		var options []string
		for _, name := range slices.Sorted(maps.Keys(s.Options)) {
			options = append(options, name+" = "+s.Options[name])
		}
		t.Add(s.Name, s.Source(), cmp.Or(strings.Join(s.Users, ", "), everybody), access, s.Mode, s.Comment, strings.Join(options, "; "))
	}
	g.printTable(t)
}

func newShareRemoveCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "share a directory no more",
		Long:    "Takes a share away, also from who is connected. Files stay.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  ashlar share remove projects\n  ashlar share remove 'Old Scans'",
		Args:    args(1, 1),
		ValidArgsFunction: g.completeSMB(func(all *admin.SMB) (names []string) {
			for _, s := range all.Shares {
				names = append(names, s.Name)
			}
			return names
		}),
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(s *admin.Conn) error {
				err := admin.RemoveShare(c.Context(), s, a[0])
				if errors.Is(err, ashlar.NotExist) {
					return hintf(err, "`ashlar share list` shows the shares there are")
				}
				if err != nil {
					return err
				}
				g.sayf("%s is not shared any more", a[0])
				return g.smbInForce(c.Context())
			})
		},
	}
}
