package cli

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
)

type shareSetFlags struct {
	shareFlags
	path  string
	clear []string
}

func newShareSetCmd(g *global) *cobra.Command {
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

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar share set payroll --comment Salaries
  ashlar share set projects --read-only=false --to ALL --force
  ashlar share set projects --clear users --clear 'veto files' --force`,
		Args: args(1, 1), ValidArgsFunction: g.completeSMB(shareNames),
		RunE: func(c *cobra.Command, a []string) error { return o.run(g, c, a[0]) },
	}
	o.addFlags(g, c)
	hideDefaults(c)
	c.Flags().StringVar(&o.path, "path", "", "share this directory instead, as `VOLUME:/PATH`")
	c.Flags().StringSliceVar(&o.clear, "clear", nil, "remove a `SETTING`: users (allow all users, or in homes the owner), comment, or an smb.conf parameter; may be repeated")
	g.completeFlag(c, "clear", cobra.FixedCompletions(append([]string{"users", "comment"}, admin.ShareOptions()...), cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *shareSetFlags) run(g *global, c *cobra.Command, name string) error {
	if !givesFlag(c, "skip-user-check") {
		return usagef("nothing to set; give a flag such as --comment or --users")
	}
	if err := o.parseOptions(); err != nil {
		return err
	}
	ctx := c.Context()
	if o.path != "" {
		dir, err := locateDirectory(g, o.path)
		if err != nil {
			return err
		}
		o.share.Volume, o.share.Path = dir.volume, "/"+dir.name
	}
	var was, now admin.Share
	err := g.files(ctx, func(f *files) error {
		accounts, err := g.smbAccounts(ctx, f.c.Admin())
		if err != nil {
			return err
		}
		typed := o.share.Users
		return admin.ChangeShare(ctx, f.c, name, func(s *admin.Share) error {
			was = *s
			was.Options = maps.Clone(s.Options)
			if o.share.Users, err = accounts.split(ctx, typed, s.Users); err != nil {
				return err
			}
			if err := o.apply(c, s); err != nil {
				return err
			}
			change := &shareChange{g: g, accounts: accounts, was: &was, now: s}
			if err := change.check(ctx, f, o.share.Team, o.skipCheck); err != nil {
				return err
			}
			now = *s
			if err := g.confirm(slices.Compact(slices.Concat(change.effects(), weakening.Share(&was, &now), lostAccess(&was, &now)))); err != nil {
				return err
			}
			return change.prepare(ctx)
		})
	})
	if err != nil {
		return err
	}
	g.warnOfIdleCaching(&now)
	return cmp.Or(g.printChangedSettings("share", name, shareSettings(&was), shareSettings(&now)), g.smbInForce(ctx, teamIsServed(&now)))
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
			return usagef("invalid --clear %q: must be users, comment, or a parameter that --option accepts", name)
		}
	}
	if o.share.TimeMachine() {
		s.Mode = admin.ShareDurable
	}
	setIfGiven(c, "path", &s.Volume, o.share.Volume)
	setIfGiven(c, "path", &s.Path, o.share.Path)
	setIfGiven(c, "users", &s.Users, o.share.Users)
	setIfGiven(c, "read-only", &s.ReadOnly, o.share.ReadOnly)
	setIfGiven(c, "guest", &s.Guest, o.share.Guest)
	setIfGiven(c, "team", &s.Team, o.share.Team)
	setIfGiven(c, "hidden", &s.Hidden, o.share.Hidden)
	setIfGiven(c, "comment", &s.Comment, o.share.Comment)
	setIfGiven(c, "smb-only", &s.SMBOnly, o.share.SMBOnly)
	setIfGiven(c, "mode", &s.Mode, o.share.Mode)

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
		return usagef("replacing `hosts deny = ALL` would admit all other clients; list the allowed clients with --to, or add --to ALL")
	case deny != "" && len(rule.To) > 0 && !slices.Contains(rule.To, admin.AllAddresses):
		return usagef("--to conflicts with the share's `hosts deny = %s`; to remove that, add --clear 'hosts deny'", deny)
	}
	if !c.Flags().Changed("squash") && given["invalid users"]+given["admin users"]+given["force user"] != "" {
		rule.Squash = takeSquash(options)
	}
	maps.Copy(options, given)
	if o.share.Guest && options["server smb encrypt"] == "required" {
		rule.Encrypt = true // Confine explains the conflict
	}
	s.Options = options
	return s.Confine(rule)
}

// takeSquash removes what --squash has added to the parameters, and returns the value of that flag.
func takeSquash(options map[string]string) admin.Squash {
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
		takeSquash(options)
	}
	if given("encrypt") {
		delete(options, "server smb encrypt")
	}
	if given("time-machine") && !o.timeMachine {
		delete(options, admin.TimeMachineOption)
		delete(options, admin.TimeMachineSizeOption)
	}
}

func shareSettings(s *admin.Share) settingValues {
	v := settingValues{
		"path": s.Source(), "users": cmp.Or(strings.Join(s.Users, ", "), "all users"), "comment": s.Comment, "mode": string(s.Mode),
		"read-only": strconv.FormatBool(s.ReadOnly), "guest": strconv.FormatBool(s.Guest), "hidden": strconv.FormatBool(s.Hidden),
		"smb-only": strconv.FormatBool(s.SMBOnly), "team": strconv.FormatBool(s.Team),
	}
	maps.Copy(v, s.Options)
	return v
}
