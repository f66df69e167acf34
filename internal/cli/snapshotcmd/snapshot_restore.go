package snapshotcmd

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

var changeMarks = map[string]string{client.ChangeAdded: "+", client.ChangeRemoved: "-", client.ChangeModified: "M", client.ChangeRenamed: "R"}

func newVolumeSnapshotDiffCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "diff VOLUME@OLD [VOLUME@NEW]", Short: "list the files that changed since a snapshot",
		Long: `Lists the paths that differ between two snapshots, or between a snapshot and the
live volume. Its duration depends on the number of changes, not the volume's
size. Each line begins with a mark:

  +  The path was added.
  -  The path was removed.
  M  The data, owner, mode, extended attributes or a file's mtime changed.
  R  The path was renamed. The contents of a renamed directory are not listed.

Directories end with a slash. A modified file with several hard links is listed
under one of its names. A replaced file or S3 object is listed as removed and
added. Unmapped S3 objects are not listed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot diff main@monday
  ashlar snapshot diff main@monday main@tuesday -json`,
		Args: command.Args(1, 2), ValidArgsFunction: CompleteVolumeSnapshots(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return onSnapshot(c.Context(), inv, a[0], "image diff", func(v *client.Volume, from client.VolumeSnapshot) error {
				return diffVolumeSnapshots(inv, v, from, a[1:])
			})
		},
	}
}

func diffVolumeSnapshots(inv *command.Invocation, v *client.Volume, from client.VolumeSnapshot, newer []string) error {
	var to *client.VolumeSnapshot
	if len(newer) > 0 {
		volume, name := splitSnapshot(newer[0])
		if name == "" || cmp.Or(volume, from.Volume) != from.Volume {
			return cmderr.Usagef("%q is not a snapshot of volume %s; write %[2]s@NAME", newer[0], from.Volume)
		}
		s, err := FindSnapshot(v, name)
		if err != nil {
			return err
		}
		if to = &s; s.ID < from.ID {
			return cmderr.Usagef("give the older snapshot first: ashlar snapshot diff %s %s", s, from)
		}
	}
	b := command.NewBar(inv, "comparing", 0, false)
	all, err := v.DiffSnapshots(from, to)
	if b.Done(err); err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	for _, c := range all {
		show := func(p ashlar.Name) string {
			if c.Directory && p != "/" {
				p += "/"
			}
			return ashlar.Printable(string(p))
		}
		if c.OldPath != "" {
			inv.Sayf("%s %s -> %s", changeMarks[c.Change], show(c.OldPath), show(c.Path))
		} else {
			inv.Sayf("%s %s", changeMarks[c.Change], show(c.Path))
		}
	}
	return nil
}

// pathInVolume reads /PATH or VOLUME:/PATH.
func pathInVolume(volume, arg string) (string, error) {
	r, ok := command.ParseVolumePath(arg)
	if !ok || !strings.HasPrefix(arg, r.Volume+":/") {
		return client.Clean(arg), nil
	}
	if r.Volume != "" && r.Volume != volume {
		return "", cmderr.Usagef("%s is not in volume %s; to copy to another volume, use `ashlar fs cp -a %[2]s:/.snapshots/NAME/PATH %[1]s`", arg, volume)
	}
	return r.Name, nil
}

func newVolumeSnapshotRestoreCmd(inv *command.Invocation) *cobra.Command {
	var o client.RestoreOptions
	var force bool
	c := &cobra.Command{
		Use: "restore VOLUME@NAME PATH", Short: "restore a file or directory tree from a snapshot",
		Long: `Restores a file or a directory tree from a snapshot, to its original path or to
the path given by --to. Paths start at the root of the volume. No data is
copied. Modes, modification times and hard links within one quota are kept. Run
as root to keep all owners, ACLs and extended attributes.

If PATH is a file and --to ends with a slash, the file is restored into that
directory, which is created if necessary. Otherwise the parent of --to must
exist.

The destination must not exist, unless you add --overwrite. Each file, except an
unchanged original, is then replaced by its version in the snapshot. The
replaced file goes to the trash, or becomes an old S3 version. If the volume's
trash is off, --overwrite therefore needs --force. Files that the snapshot does
not have are kept. If a replaced file has a hard link that is not restored, that
link keeps the newer contents, and the command prints a warning.

--overwrite also restores the owners, modes and ACLs of files and directories.
If that would give any user more access than now, the command lists the paths
and changes nothing. Add --force to restore these permissions too, for example
after an unwanted chmod or chown.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot restore main@monday /projects/report
  ashlar snapshot restore main@monday /projects --to /projects.monday
  ashlar snapshot restore main@monday /projects --overwrite`,
		Args: command.Args(2, 2),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return CompleteVolumeSnapshots(inv)(c, a, word)
		},
		RunE: func(c *cobra.Command, a []string) error {
			if command.IsBlank(a[1]) {
				return cmderr.Usagef("the path is empty (is a shell variable unset?): write / to restore the whole volume")
			}
			return onSnapshot(c.Context(), inv, a[0], "image clone", func(v *client.Volume, s client.VolumeSnapshot) error {
				if o.Overwrite {
					name, err := pathInVolume(s.Volume, cmp.Or(o.To, a[1]))
					if err == nil {
						err = restore.ConfirmOverwrite(c.Context(), inv, command.NewVolumePath(s.Volume, name), force)
					}
					if err != nil {
						return err
					}
				}
				o.WidenAccess = force
				return restoreFromSnapshot(inv, v, s, a[1], o)
			})
		},
	}
	c.Flags().StringVar(&o.To, "to", "", "restore to this path in the volume instead of the original path")
	c.Flags().BoolVar(&o.Overwrite, "overwrite", false, "replace existing files with their versions in the snapshot")
	c.Flags().BoolVar(&force, "force", false, restore.OverwriteForceHelp)
	return c
}

// resolveRestoreTo converts the value of --to to a path in the volume. If the value ends with a slash
// and name is not a directory, the value is the directory that gets the file.
func resolveRestoreTo(v *client.Volume, s client.VolumeSnapshot, name string, o *client.RestoreOptions) (err error) {
	if o.To == "" {
		return nil
	}
	slash := strings.HasSuffix(o.To, "/")
	if o.To, err = pathInVolume(s.Volume, o.To); err != nil || !slash {
		return err
	}
	info, err := v.InSnapshot(s).Lstat(name)
	if errors.Is(err, ashlar.NotExist) {
		return nil // the restore reports it, with a hint
	}
	if err == nil && !info.IsDir() {
		o.To, o.MakeParents = path.Join(o.To, path.Base(name)), true
	}
	return err
}

func restoreFromSnapshot(inv *command.Invocation, v *client.Volume, s client.VolumeSnapshot, arg string, o client.RestoreOptions) error {
	name, err := pathInVolume(s.Volume, arg)
	if err != nil {
		return err
	}
	if err := resolveRestoreTo(v, s, name, &o); err != nil {
		return err
	}
	var count atomic.Uint64
	b := command.NewBar(inv, "files and directories", 0, false)
	o.Restored = func(string) {
		count.Add(1)
		b.Add(1)
	}
	var split, separated []ashlar.Name
	o.LinkSplit = func(name string) { split = append(split, ashlar.Name(s.Volume+":/"+name)) }
	o.QuotaSplit = func(name string) { separated = append(separated, ashlar.Name(s.Volume+":/"+name)) }
	if err = v.RestoreFrom(s, name, o); err == nil {
		err = v.Sync()
	}
	b.Done(err)
	relink := "link them again with `ln -f`"
	if name != "." && o.To != "." {
		relink += "; if the snapshot has all their links, you can instead restore a directory that contains them"
	}
	restore.WarnOfFiles(inv, split, "these files had hard links that were not restored; those links are now separate files with the newer contents", relink)
	restore.WarnOfFiles(inv, separated, "these files were restored as separate files, because their other hard links are under another quota",
		"if you need the links, remove the quota with `ashlar quota remove`, restore again, and set the quota again")
	if widening, ok := errors.AsType[*client.WideningError](err); ok {
		return restore.ExplainWidening(s.Volume, widening)
	}
	to := s.Volume + ":" + path.Join("/", cmp.Or(o.To, name))
	switch {
	case errors.Is(err, ashlar.Conflict) && o.To == "":
		return cmderr.Hintf(err, "restore to another path with --to PATH, or remove the link and run the command again")
	case errors.Is(err, ashlar.Exist):
		return cmderr.Hintf(err, "restore to another path with --to PATH, or add --overwrite to replace the current files")
	case errors.Is(err, ashlar.Quota) && o.Overwrite:
		return cmderr.Hintf(err, "--overwrite needs quota for a second copy of each changed file until it has replaced that file; "+
			"raise the limit with `ashlar quota set` (`ashlar quota get %s` shows it) or delete the changed files, then run the command again", ashlar.Printable(to))
	case errors.Is(err, ashlar.NotExist):
		return cmderr.Hintf(err, "paths start at the root of the volume; to browse the snapshot: ashlar fs ls %s:/%s/%s", s.Volume, client.SnapshotsDir, s.Name)
	case err != nil:
		return err
	case inv.JSON:
		return command.PrintJSON(inv.Out, map[string]any{"snapshot": s, "path": ashlar.Name(to), "files": count.Load(), "split_links": append([]ashlar.Name{}, slices.Concat(split, separated)...)})
	}
	inv.Sayf("restored %s from snapshot %s (files and directories: %d)", ashlar.Printable(to), s, count.Load())
	return nil
}
