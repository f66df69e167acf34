package smbcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/smbconf"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newShareImportCmd(inv *command.Invocation) *cobra.Command {
	var places []string
	c := &cobra.Command{
		Use: "import FILE", Short: "import SMB shares from an smb.conf file",
		Long: `Reads the smb.conf(5) of another Samba server, and shares the same directories
with the same users. Replacing a share that has other settings needs --force. An
invalid share other than [homes] stops the whole import. The cluster also adopts
the server's NetBIOS name and workgroup, unless it has joined a domain.

Copy the data into a volume first. If a directory in the file is not on a
mounted volume, use --map to give its new location. If a share uses the VFS
module glusterfs or ceph, its path refers to a GlusterFS or Ceph volume. Map
such a volume by its name, as in "--map staff:/=main:/staff".

The import fails on an unknown parameter, and on an unsupported setting or
module that may restrict access. It also fails if a share would newly contain
another imported share. The error explains what to do. "ashlar share add --help"
lists the supported parameters.

The [homes] section is imported only if its directories are in a volume. Without
a path, it refers to /home, so give --map /home=VOLUME:/PATH.

The import skips IPC$, printer, disabled, DFS proxy and pathless shares, and
unsupported parameters that do not affect access. It lists everything that it
skips.

A Time Machine share gets the mode durable-handles. So does a share with
"posix locking = no", unless it has "durable handles = no". Other than Time
Machine shares, none gets oplocks or durable handles until you run "ashlar share
set NAME --smb-only". smb.conf contains no passwords, so add the users with
"ashlar smb user add".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar share import /etc/samba/smb.conf --map /gluster/share=main:/share
  ashlar share import old-server.conf --map /data=data:/ --map /srv=main:/srv`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error { return runShareImport(c.Context(), inv, a[0], places) },
	}
	c.Flags().StringSliceVar(&places, "map", nil, "new location of a directory of the old server, as DIRECTORY=VOLUME:/PATH; may be repeated")
	return c
}

func runShareImport(ctx context.Context, inv *command.Invocation, file string, places []string) error {
	in, err := inv.Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	conf, err := smbconf.Read(in)
	for _, n := range conf.Notes {
		fmt.Fprintln(inv.Err, n)
	}
	server := admin.SMBServer{Name: conf.Name, Workgroup: conf.Workgroup}
	if err != nil {
		return errors.Join(err, server.Check())
	}
	if err = server.Check(); err == nil {
		err = importShares(ctx, inv, file, conf, places)
	}
	if len(conf.Commented) > 0 && (cmderr.IsUsage(err) || errors.Is(err, ashlar.Invalid) || errors.Is(err, ashlar.NotExist)) {
		return cmderr.Hintf(err, "the comment at the end of line %d may be the cause: move it to a line of its own", conf.Commented[0])
	}
	return err
}

func importShares(ctx context.Context, inv *command.Invocation, file string, conf smbconf.File, places []string) error {
	conf.Entries = slices.DeleteFunc(conf.Entries, func(e smbconf.Entry) bool {
		if !e.Share.IsHomes() {
			return false
		}
		err := checkHomes(ctx, inv, e, places)
		if err != nil {
			fmt.Fprintf(inv.Err, "line %d: [%s] is left out: %s\n", e.Line, e.Share.Name, ashlar.Printable(err.Error()))
		}
		return err != nil
	})
	if len(conf.Entries) == 0 {
		return cmderr.Hintf(command.Failf(ashlar.Invalid, "cannot import %s: the file defines no share that can be imported", file), "create a share with `ashlar share add`")
	}
	all, dirs, err := placeShares(inv, conf.Entries, places)
	if err != nil {
		return err
	}
	return inv.WithFiles(ctx, func(f *command.Files) (err error) {
		for _, r := range dirs {
			err = errors.Join(err, command.CheckExportable(ctx, f, r))
		}
		if err != nil {
			return err
		}
		if err := admin.AddShares(ctx, checkedShares(f.Client, func(was, now *admin.Share) error { return confirmImportedShare(inv, was, now) }), all...); err != nil {
			return err
		}
		for _, s := range all {
			inv.Sayf("%s is shared as %s", s.Source(), s.Name)
		}
		if err := importServer(ctx, inv, f.Client, &conf); err != nil {
			return err
		}
		inv.WarnOfNoGateway(ctx, f.Client, "SMB")
		if err := smbInForce(ctx, inv); err != nil || !inv.JSON {
			return err
		}
		return command.PrintJSON(inv.Out, all)
	})
}

// confirmImportedShare lets an import replace a share only with --force.
func confirmImportedShare(inv *command.Invocation, was, now *admin.Share) error {
	if err := inv.Confirm(weakening.Share(was, now)); err != nil || inv.Force {
		return err
	}
	err := command.ExistsError("share "+was.Name, command.ChangedSettings(ShareSettings(was), ShareSettings(now)), "share set")
	return cmderr.NeedsForcef(err, "the import would replace it; to edit it instead, use `ashlar share set`")
}

// checkHomes returns the reason why the section [homes] cannot be imported. Most distributions ship the section
// whether or not it is used, so it must not make the import fail.
func checkHomes(ctx context.Context, inv *command.Invocation, e smbconf.Entry, places []string) error {
	_, dirs, err := placeShares(inv, []smbconf.Entry{e}, places)
	if err != nil {
		return err
	}
	_ = inv.WithFiles(ctx, func(f *command.Files) error { // the import itself reports an unreachable cluster
		if missing := command.CheckExportable(ctx, f, dirs[0]); errors.Is(missing, ashlar.NotExist) || errors.Is(missing, ashlar.NotDir) {
			err = missing
		}
		return nil
	})
	return err
}

// placeShares finds the directories of another server's shares, and checks the shares.
func placeShares(inv *command.Invocation, entries []smbconf.Entry, places []string) (all []admin.Share, dirs []command.VolumePath, _ error) {
	var lost, wrong []error
	for _, e := range entries {
		r, err := inv.MapImportedPath(e.Volume, e.Dir, places)
		if err != nil {
			lost = append(lost, err)
			continue
		}
		e.Share.Volume, e.Share.Path = r.Volume, path.Join(r.Name, e.UserDir)
		if err := e.Share.Check(); err != nil {
			wrong = append(wrong, fmt.Errorf("line %d: %w", e.Line, err))
		}
		all, dirs = append(all, e.Share), append(dirs, r)
	}
	if len(lost) > 0 {
		return nil, nil, cmderr.Hintf(exit.Error{Code: exit.Usage, Err: errors.Join(lost...)}, "copy the files into a volume, and give their location, as in --map /srv=main:/srv")
	}
	if len(wrong) > 0 {
		return nil, nil, errors.Join(wrong...)
	}
	return all, dirs, checkSharesStayApart(inv, entries, all)
}

// checkSharesStayApart fails if a share would show files of another share that it did not show on the old server.
// placed has the share of each entry.
func checkSharesStayApart(inv *command.Invocation, entries []smbconf.Entry, placed []admin.Share) error {
	for i, outer := range entries {
		for k, inner := range entries {
			sameVolume := outer.Volume == inner.Volume && outer.Cluster == inner.Cluster
			_, was := command.CutDir(path.Join(inner.Dir, inner.UserDir), path.Join(outer.Dir, outer.UserDir))
			rest, is := command.CutDir(placed[k].Path, placed[i].Path)
			if outer.UserDir != "" && !is { // a user's directory may be that of another share
				fixed, _ := placed[i].SplitPath()
				_, was = command.CutDir(inner.Dir, outer.Dir)
				rest, is = command.CutDir(placed[k].Path, fixed)
			}
			switch {
			case !is || placed[i].Volume != placed[k].Volume || sameVolume && was:
			case sameVolume && rest == "": // only two --map flags with one destination do this
				fmt.Fprintf(inv.Err, "line %d: because of --map, share [%s] has the same directory as share [%s]\n", outer.Line, outer.Share.Name, inner.Share.Name)
			default:
				from := inner.Dir
				if inner.Volume != "" {
					from = inner.Volume + ":" + from
				}
				return cmderr.Usagef("share [%s] would expose the files of share [%s] at %s, which it did not on the old server: give them separate directories with --map %s=VOLUME:/PATH",
					outer.Share.Name, inner.Share.Name, placed[k].Source(), from)
			}
		}
	}
	return nil
}

// importServer gives the cluster the names that a file has.
func importServer(ctx context.Context, inv *command.Invocation, c *client.Client, conf *smbconf.File) error {
	err := admin.ChangeSMBServer(ctx, c, func(s *admin.SMBServer) {
		if s.Realm == "" {
			s.Name, s.Workgroup = cmp.Or(conf.Name, s.Name), cmp.Or(conf.Workgroup, s.Workgroup)
		}
	})
	if err != nil {
		return err
	}
	now, err := admin.ReadSMB(ctx, c)
	if err == nil {
		inv.Sayf("the SMB server name is %s, in workgroup %s", now.Server.Name, now.Server.Workgroup)
	}
	return err
}
