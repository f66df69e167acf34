package smbcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewShare returns `ashlar share`.
func NewShare(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("share", "share directories over SMB with Windows and macOS clients",
		`Manages SMB shares. Every SMB gateway serves every share. To start the SMB
service and to manage its users, see "ashlar smb".`,
		`  ashlar share add projects main:/projects --users @staff
  ashlar share list`,
		inv.WithForceFlag(newShareAddCmd(inv)), inv.WithForceFlag(newShareSetCmd(inv)), newShareListCmd(inv), newShareRemoveCmd(inv), inv.WithForceFlag(newShareImportCmd(inv)))
}

const skipCheckHelp = "accept users who do not exist or cannot write to the directory"

func newShareAddCmd(inv *command.Invocation) *cobra.Command {
	var skipCheck bool
	given := field.Changes{}
	c := &cobra.Command{
		Use: "add NAME PATH", Short: "create an SMB share",
		Long: `Shares a directory, including all its subdirectories, over SMB. PATH is
VOLUME:/PATH or a path on a mounted volume. File owners and permissions apply in
addition to the restrictions of the share.

With --team, everyone whom the share admits can work on all its files. The
command creates a missing directory, or else adds the share's own group to the
ACLs of the directory and all its files. That group may also pass through the
parent directories. Users have the group only while they use this share.

The command fails if a named user does not exist, or if the permissions keep a
named user or the guests from writing, or from reading a read-only share. While
SMB is disabled, it only warns in a terminal.

If a share named NAME exists with other settings, the command fails. To change
a share, use "ashlar share set".

The share named homes serves home directories. Each user opens it under the
user's own name, and gets the subdirectory of PATH with that name. Only that
user may open it, unless you give --users. In any other share, put %U in PATH to
give each user a separate directory. A missing directory is created when its
user first connects. A change of homes can disconnect all SMB clients.

SMB clients get no oplocks or leases by default, so they and all other clients
see each other's writes at once. With --smb-only they cache files, which is
faster. They then miss changes made by other means, such as mounts, NFS, S3 or a
restore, and others miss their cached writes.

A share can have either shared locks or durable handles, because Samba cannot
combine them. Choose one with --mode:

  shared-locks     Byte-range locks also apply to NFS clients and mounts.
  durable-handles  Files stay open when a floating address moves or the network
                   fails briefly, but not when the gateway fails. Without
                   --smb-only, this mode works like shared-locks.

` + command.Wrap("--option accepts these parameters of smb.conf(5): "+strings.Join(admin.ShareOptions(), ", ")+".", "") + `
` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar share add projects main:/projects --team --users alice,bob
  ashlar share add pub /mnt/main/pub --guest --read-only --to 10.0.0.0/24
  ashlar share add homes main:/home --smb-only --mode durable-handles
  ashlar share add backups main:/backups/%U --time-machine --time-machine-size 1TiB`,
		Args: command.Args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			s, parameters := schema.Shares.New(given), schema.ShareParameters.New(given)
			s.Name, s.Options = a[0], parameters.Options()
			if s.TimeMachine() && !given.Has("mode") {
				s.Mode = admin.ShareDurable
			}
			if len(s.Users) == 0 {
				s.Users = defaultShareUsers(s)
			}
			s.Hidden = s.Hidden || s.IsHomes() // users still see the share that has their own name
			return runShareAdd(c.Context(), inv, s, parameters.ShareRule, a[1], skipCheck)
		},
	}
	inv.AddCreateFlags(c, given, schema.Shares.Fields, schema.ShareParameters.Fields)
	c.Flags().BoolVar(&skipCheck, "skip-user-check", false, skipCheckHelp)
	return c
}

// defaultShareUsers returns the users of a share without --users.
func defaultShareUsers(s *admin.Share) []string {
	if s.IsHomes() {
		return []string{"%S", "%D%w%S"} // the local or domain user after whom the share is named
	}
	return nil
}

func runShareAdd(ctx context.Context, inv *command.Invocation, s *admin.Share, rule admin.ShareRule, arg string, skipCheck bool) error {
	r, err := command.LocateDirectory(inv, arg)
	if err != nil {
		return err
	}
	s.Volume, s.Path = r.Volume, r.Name
	return inv.WithFiles(ctx, func(f *command.Files) error {
		accounts, err := ReadAccounts(ctx, inv, f.Client.Admin())
		if err != nil {
			return err
		}
		if s.Users, err = accounts.Split(ctx, s.Users, nil); err != nil {
			return err
		}
		if err := s.Confine(rule); err != nil {
			return err
		}
		if err := storeShare(ctx, f, &shareChange{inv: inv, accounts: accounts, now: s}, skipCheck); err != nil {
			return err
		}
		inv.Sayf("%s is shared as %s", s.Source(), s.Name)
		warnOfIdleCaching(inv, s)
		inv.WarnOfNoGateway(ctx, f.Client, "SMB")
		return smbInForce(ctx, inv, teamIsServed(s))
	})
}

// storeShare adds a share, unless it exists with the same settings. It changes no permissions if the name is taken.
func storeShare(ctx context.Context, f *command.Files, change *shareChange, skipCheck bool) error {
	s := change.now
	taken := func(was *admin.Share) error {
		if changes := command.ChangedSettings(ShareSettings(was), ShareSettings(s)); len(changes) > 0 {
			return command.ExistsError("share "+s.Name, changes, "share set "+command.ShellQuoted(was.Name))
		}
		return nil
	}
	old := FindShare(change.accounts.Shares, s.Name)
	if old != nil && taken(old) != nil {
		return taken(old)
	} else if old != nil {
		s.TeamGID = old.TeamGID
	}
	if err := change.check(ctx, f, false, skipCheck || old != nil); err != nil {
		return err
	}
	if err := change.inv.Confirm(change.effects()); err != nil {
		return err
	}
	if err := change.prepare(ctx); err != nil {
		return err
	}
	err := admin.AddShares(ctx, command.CheckedStore(f.Client, admin.ReadShares, func(was, _ []admin.Share) error {
		if old = FindShare(was, s.Name); old != nil {
			return taken(old)
		}
		return nil
	}), *s)
	if err == nil && old == nil {
		change.inv.OnUndo("share remove", []string{s.Name})
	}
	return err
}

// FindShare returns the share with a name, or nil.
func FindShare(all []admin.Share, name string) *admin.Share {
	if i := slices.IndexFunc(all, func(s admin.Share) bool { return s.HasName(name) }); i >= 0 {
		return &all[i]
	}
	return nil
}

// checkedShares returns a store that calls check for each existing share that a write would change.
func checkedShares(docs ashlar.DocumentStore, check func(was, now *admin.Share) error) ashlar.DocumentStore {
	return command.CheckedStore(docs, admin.ReadShares, func(was, now []admin.Share) (err error) {
		for i := range was {
			k := slices.IndexFunc(now, func(s admin.Share) bool { return s.HasName(was[i].Name) })
			if k >= 0 && len(command.ChangedSettings(ShareSettings(&was[i]), ShareSettings(&now[k]))) > 0 {
				err = errors.Join(err, check(&was[i], &now[k]))
			}
		}
		return err
	})
}

// warnOfIdleCaching says if a share asks for a feature that only an SMB-only share gets.
func warnOfIdleCaching(inv *command.Invocation, s *admin.Share) {
	oplocks := slices.Contains([]string{"yes", "true", "on", "1"}, strings.ToLower(s.Options["oplocks"]))
	if !s.ClientsCache() && (oplocks || s.Mode == admin.ShareDurable) {
		fmt.Fprintf(inv.Err, "warning: share %s grants no oplocks or durable handles; if only SMB clients use its files, run `ashlar share set '%[1]s' --smb-only`\n", ashlar.Printable(s.Name))
	}
}

// shareMode describes a share's mode and whether its clients cache files.
func shareMode(s *admin.Share) string {
	switch {
	case s.SMBOnly:
		return string(s.Mode) + ", smb-only"
	case s.Mode == admin.ShareDurable && !s.Durable():
		return string(s.Mode) + " (off without --smb-only)"
	}
	return string(s.Mode)
}

func newShareListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the SMB shares",
		Long: `Lists the SMB shares with their directories, allowed users and settings. The
flags --to, --squash, --encrypt and --time-machine of "ashlar share add" appear
in the OPTIONS column, as the smb.conf parameters that they set.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar share list\n  ashlar share list -json",
		Args:    command.Args(0, 0),
		RunE: inv.RunAdmin(func(ctx context.Context, a *admin.Conn, _ []string) error {
			all, err := admin.ReadShares(ctx, a)
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			printShares(inv, all)
			return nil
		}),
	}
}

func printShares(inv *command.Invocation, all []admin.Share) {
	t := table.New("name", "directory", "users", "access", "mode", "comment", "options")
	for _, s := range all {
		access, everybody := "read and write", "all"
		if s.ReadOnly {
			access = "read"
		}
		if s.Team {
			access += ", team"
		}
		if s.Guest {
			everybody = "all, and guests"
		}
		var options []string
		for _, name := range slices.Sorted(maps.Keys(s.Options)) {
			options = append(options, name+" = "+s.Options[name])
		}
		t.Add(s.Name, s.Source(), cmp.Or(strings.Join(s.Users, ", "), everybody), access, shareMode(&s), s.Comment, strings.Join(options, "; "))
	}
	inv.PrintTable(t)
}

func newShareRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove an SMB share",
		Long: `Removes an SMB share. Connected clients lose access to it. No files are deleted.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example:           "  ashlar share remove projects\n  ashlar share remove 'Old Scans'",
		Args:              command.Args(1, 1),
		ValidArgsFunction: Complete(inv, ShareNames),
		RunE: inv.RunAdmin(func(ctx context.Context, s *admin.Conn, a []string) error {
			err := admin.RemoveShare(ctx, s, a[0])
			if errors.Is(err, ashlar.NotExist) {
				return cmderr.Hintf(err, "run `ashlar share list` to see the shares")
			}
			if err != nil {
				return err
			}
			inv.Sayf("removed share %s", a[0])
			return smbInForce(ctx, inv)
		}),
	}
}

// ShareNames returns the names of the shares.
func ShareNames(all *admin.SMB) (names []string) {
	for _, s := range all.Shares {
		names = append(names, s.Name)
	}
	return names
}
