package smbcmd

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type shareSetFlags struct {
	shareFlags
	path  string
	clear []string
}

func newShareSetCmd(inv *command.Invocation) *cobra.Command {
	var o shareSetFlags
	c := &cobra.Command{
		Use: "set NAME", Short: "change some settings of an SMB share",
		Long: `Changes the given settings of a share, and keeps all others. --users and --to
replace the whole list. To turn a setting off, write it as --read-only=false.
"ashlar share add --help" explains the settings. A change that weakens a
restriction, or shares another directory, needs --force.

The command fails if a new user does not exist, or if the change would leave a
user without access to the directory. --team gives the users access to all
files. Repeat it after you have moved files into the directory by other means.

Users who lose access are disconnected from the share, and their open files are
closed. All users are disconnected if the share becomes read-only, stops
allowing guests or stops being SMB-only, or if its directory, mode, options or
--team change. --to, --squash, --encrypt and --time-machine count as options.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar share set payroll --comment Salaries
  ashlar share set projects --read-only=false --to ALL --force
  ashlar share set projects --clear users --clear 'veto files' --force`,
		Args: command.Args(1, 1), ValidArgsFunction: Complete(inv, ShareNames),
		RunE: func(c *cobra.Command, a []string) error { return o.run(inv, c, a[0]) },
	}
	o.addFlags(inv, c)
	command.HideDefaults(c)
	c.Flags().StringVar(&o.path, "path", "", "share this directory instead, as `VOLUME:/PATH`")
	c.Flags().StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: users (allow all users, or in homes the owner), comment, or an smb.conf parameter; may be repeated")
	inv.CompleteFlag(c, "clear", cobra.FixedCompletions(append([]string{"users", "comment"}, admin.ShareOptions()...), cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *shareSetFlags) run(inv *command.Invocation, c *cobra.Command, name string) error {
	if !command.GivesFlag(c, "skip-user-check") {
		return cmderr.Usagef("nothing to set; give a flag such as --comment or --users")
	}
	if err := o.parseOptions(); err != nil {
		return err
	}
	ctx := c.Context()
	if o.path != "" {
		dir, err := command.LocateDirectory(inv, o.path)
		if err != nil {
			return err
		}
		o.share.Volume, o.share.Path = dir.Volume, "/"+dir.Name
	}
	var was, now admin.Share
	err := inv.WithFiles(ctx, func(f *command.Files) error {
		accounts, err := ReadAccounts(ctx, inv, f.Client.Admin())
		if err != nil {
			return err
		}
		typed := o.share.Users
		return admin.ChangeShare(ctx, f.Client, name, func(s *admin.Share) error {
			was = *s
			was.Options = maps.Clone(s.Options)
			if o.share.Users, err = accounts.Split(ctx, typed, s.Users); err != nil {
				return err
			}
			if err := o.apply(c, s); err != nil {
				return err
			}
			change := &shareChange{inv: inv, accounts: accounts, was: &was, now: s}
			if err := change.check(ctx, f, o.share.Team, o.skipCheck); err != nil {
				return err
			}
			now = *s
			if err := inv.Confirm(slices.Compact(slices.Concat(change.effects(), weakening.Share(&was, &now), lostAccess(&was, &now)))); err != nil {
				return err
			}
			return change.prepare(ctx)
		})
	})
	if err != nil {
		return err
	}
	warnOfIdleCaching(inv, &now)
	return cmp.Or(inv.PrintChangedSettings("share", name, ShareSettings(&was), ShareSettings(&now)), smbInForce(ctx, inv, teamIsServed(&now)))
}

// lostAccess returns a notice for the users whom a change of a share removes.
func lostAccess(was, now *admin.Share) (e weakening.Effects) {
	lost := slices.DeleteFunc(slices.Clone(was.Users), func(name string) bool { return len(now.Users) == 0 || containsFold(now.Users, name) })
	if len(was.Users) == 0 && len(now.Users) > 0 {
		lost = append(lost, "users other than "+strings.Join(now.Users, ", "))
	}
	if was.Guest && !now.Guest {
		lost = append(lost, "guests")
	}
	if len(lost) > 0 {
		e.Noticef("share %s no longer admits %s, and closes their open files", was.Name, strings.Join(lost, ", "))
	}
	if now.ReadOnly && !was.ReadOnly {
		e.Noticef("the users of share %s can no longer write to it", was.Name)
	}
	return e
}

func (o *shareSetFlags) apply(c *cobra.Command, s *admin.Share) error {
	for _, name := range o.clear {
		switch option, known := admin.ShareOption(name); {
		case known:
			delete(s.Options, option)
		case name == "users":
			s.Users = defaultShareUsers(s)
		case name == "comment":
			s.Comment = ""
		default:
			return cmderr.Usagef("invalid --clear %q: must be users, comment, or a parameter that --option accepts", name)
		}
	}
	if o.share.TimeMachine() {
		s.Mode = admin.ShareDurable
	}
	command.SetIfGiven(c, "path", &s.Volume, o.share.Volume)
	command.SetIfGiven(c, "path", &s.Path, o.share.Path)
	command.SetIfGiven(c, "users", &s.Users, o.share.Users)
	command.SetIfGiven(c, "read-only", &s.ReadOnly, o.share.ReadOnly)
	command.SetIfGiven(c, "guest", &s.Guest, o.share.Guest)
	command.SetIfGiven(c, "team", &s.Team, o.share.Team)
	command.SetIfGiven(c, "hidden", &s.Hidden, o.share.Hidden)
	command.SetIfGiven(c, "comment", &s.Comment, o.share.Comment)
	command.SetIfGiven(c, "smb-only", &s.SMBOnly, o.share.SMBOnly)
	command.SetIfGiven(c, "mode", &s.Mode, o.share.Mode)

	return o.applyOptions(c, s)
}

// applyOptions changes the smb.conf parameters. Some of them store an earlier --to, --squash or
// --encrypt, which another flag must not undo.
func (o *shareSetFlags) applyOptions(c *cobra.Command, s *admin.Share) error {
	options, given, rule := map[string]string{}, o.share.Options, o.rule
	maps.Copy(options, s.Options)
	o.dropReplacedOptions(c, options)
	switch deny := options["hosts deny"]; {
	case deny == "ALL" && given["hosts deny"] != "":
		return cmderr.Usagef("replacing `hosts deny = ALL` would admit all other clients; list the allowed clients with --to, or add --to ALL")
	case deny != "" && len(rule.To) > 0 && !slices.Contains(rule.To, admin.AllAddresses):
		return cmderr.Usagef("--to conflicts with the share's `hosts deny = %s`; to remove that, add --clear 'hosts deny'", deny)
	}
	if !c.Flags().Changed("squash") && given["invalid users"]+given["admin users"]+given["force user"] != "" {
		rule.Squash = TakeSquash(options)
	}
	maps.Copy(options, given)
	if o.share.Guest && options["server smb encrypt"] == "required" {
		rule.Encrypt = true // Confine explains the conflict
	}
	s.Options = options
	return s.Confine(rule)
}

// TakeSquash removes what --squash has added to the parameters, and returns the value of that flag.
func TakeSquash(options map[string]string) admin.Squash {
	switch first, others, _ := strings.Cut(options["invalid users"], " "); {
	case options["force user"] == "nobody":
		delete(options, "force user")
		return admin.SquashAll
	case first != "root":
		return admin.SquashNone
	case others == "":
		delete(options, "invalid users")
	default:
		options["invalid users"] = others
	}
	return admin.SquashRoot
}

// dropReplacedOptions removes the smb.conf parameters that stand for the given flags.
func (o *shareSetFlags) dropReplacedOptions(c *cobra.Command, options map[string]string) {
	given := c.Flags().Changed
	if given("to") {
		delete(options, "hosts allow")
		if options["hosts deny"] == "ALL" {
			delete(options, "hosts deny")
		}
	}
	if given("squash") {
		TakeSquash(options)
	}
	if given("encrypt") {
		delete(options, "server smb encrypt")
	}
	if given("time-machine") && !o.timeMachine {
		delete(options, admin.TimeMachineOption)
		delete(options, admin.TimeMachineSizeOption)
	}
}

// ShareSettings returns the settings of a share as text.
func ShareSettings(s *admin.Share) command.SettingValues {
	v := command.SettingValues{
		"path": s.Source(), "users": cmp.Or(strings.Join(s.Users, ", "), "all users"), "comment": s.Comment, "mode": string(s.Mode),
		"read-only": strconv.FormatBool(s.ReadOnly), "guest": strconv.FormatBool(s.Guest), "hidden": strconv.FormatBool(s.Hidden),
		"smb-only": strconv.FormatBool(s.SMBOnly), "team": strconv.FormatBool(s.Team),
	}
	maps.Copy(v, s.Options)
	return v
}
