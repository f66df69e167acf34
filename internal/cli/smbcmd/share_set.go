package smbcmd

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type shareSetFlags struct {
	given     field.Changes
	path      string
	clear     []string
	skipCheck bool

	// share and parameters have the given values, and otherwise the defaults.
	share      *admin.Share
	parameters *schema.Parameters
}

func newShareSetCmd(inv *command.Invocation) *cobra.Command {
	o := shareSetFlags{given: field.Changes{}}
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
	inv.AddSetFlags(c, o.given, schema.Shares.Fields, schema.ShareParameters.Fields)
	c.Flags().BoolVar(&o.skipCheck, "skip-user-check", false, skipCheckHelp)
	c.Flags().StringVar(&o.path, "path", "", "share this directory instead, as `VOLUME:/PATH`")
	c.Flags().StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: users (allow all users, or in homes the owner), comment, or an smb.conf parameter; may be repeated")
	inv.CompleteFlag(c, "clear", cobra.FixedCompletions(append([]string{"users", "comment"}, admin.ShareOptions()...), cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *shareSetFlags) run(inv *command.Invocation, c *cobra.Command, name string) error {
	if !command.GivesFlag(c, "skip-user-check") {
		return command.NothingToSet(c, "--path", "--clear")
	}
	o.share, o.parameters = schema.Shares.New(o.given), schema.ShareParameters.New(o.given)
	o.share.Options = o.parameters.Options()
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
			if err := o.apply(s); err != nil {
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

func (o *shareSetFlags) apply(s *admin.Share) error {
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
	if o.path != "" {
		s.Volume, s.Path = o.share.Volume, o.share.Path
	}
	if schema.Shares.Apply(s, o.given); o.given.Has("users") {
		s.Users = o.share.Users // split into names
	}
	return o.applyOptions(s)
}

// applyOptions changes the smb.conf parameters. Some of them store an earlier --to, --squash or
// --encrypt, which another flag must not undo.
func (o *shareSetFlags) applyOptions(s *admin.Share) error {
	options, given, rule := map[string]string{}, o.share.Options, o.parameters.ShareRule
	maps.Copy(options, s.Options)
	o.dropReplacedOptions(options)
	switch deny := options["hosts deny"]; {
	case deny == "ALL" && given["hosts deny"] != "":
		return cmderr.Usagef("replacing `hosts deny = ALL` would admit all other clients; list the allowed clients with --to, or add --to ALL")
	case deny != "" && len(rule.To) > 0 && !slices.Contains(rule.To, admin.AllAddresses):
		return cmderr.Usagef("--to conflicts with the share's `hosts deny = %s`; to remove that, add --clear 'hosts deny'", deny)
	}
	if !o.given.Has("squash") && given["invalid users"]+given["admin users"]+given["force user"] != "" {
		rule.Squash = schema.TakeSquash(options)
	}
	maps.Copy(options, given)
	if o.share.Guest && options["server smb encrypt"] == "required" {
		rule.Encrypt = true // Confine explains the conflict
	}
	s.Options = options
	return s.Confine(rule)
}

// dropReplacedOptions removes the smb.conf parameters that stand for the given flags.
func (o *shareSetFlags) dropReplacedOptions(options map[string]string) {
	given := o.given.Has
	if given("to") {
		delete(options, "hosts allow")
		if options["hosts deny"] == "ALL" {
			delete(options, "hosts deny")
		}
	}
	if given("squash") {
		schema.TakeSquash(options)
	}
	if given("encrypt") {
		delete(options, "server smb encrypt")
	}
	if given("time-machine") && !o.parameters.TimeMachine {
		delete(options, admin.TimeMachineOption)
		delete(options, admin.TimeMachineSizeOption)
	}
}

// ShareSettings returns the settings of a share as text.
func ShareSettings(s *admin.Share) command.SettingValues {
	v := schema.Shares.Texts(s)
	v["path"], v["users"] = s.Source(), cmp.Or(strings.Join(s.Users, ", "), "all users")
	maps.Copy(v, s.Options)
	return v
}
