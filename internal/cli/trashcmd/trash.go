package trashcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/restore"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/report"
)

// NewTrash returns `ashlar trash`.
func NewTrash(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("trash", "list and restore deleted files, images and volumes",
		`Manages the trash. It keeps deleted files and directories of all protocols,
files that a rename or an unversioned S3 upload has replaced, and deleted images
and volumes.

A new volume keeps them for one day. The trash counts towards no quota. When a
pool or disk runs short of space, or the trash reaches its entry limit, the
oldest entries are deleted early. These commands, except status, need the
cluster secret or an administrator key.`,
		`  ashlar trash list main:/projects
  ashlar trash restore main:/projects --since 1h
  ashlar trash set main --keep 7d`,
		newTrashStatusCmd(inv), newTrashListCmd(inv), newTrashRestoreCmd(inv), newTrashEmptyCmd(inv), newTrashSetCmd(inv))
}

// trashSelection holds the flags that say what a command applies to.
type trashSelection struct {
	since, until  string
	image, volume string
	id            uint64

	sinceTime, untilTime time.Time // set by parseTimes
}

func (s *trashSelection) addTimeFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&s.since, "since", "", `only files that were deleted after an age (30m, 12h, 7d) or a time ("2026-12-24 18:00")`)
	f.StringVar(&s.until, "until", "", "only files that were deleted before an age or a time")
}

// check refuses anything but one path, one image or one volume. It also refuses --id 0, which would select every ID.
func (s *trashSelection) check(c *cobra.Command, a []string) error {
	given := len(a)
	for _, name := range []string{s.image, s.volume} {
		if name != "" {
			given++
		}
	}
	switch {
	case given != 1:
		return cmderr.Usagef("give exactly one of VOLUME:/PATH, --image and --volume")
	case len(a) == 0 && s.since+s.until != "":
		return cmderr.Usagef("--since and --until apply only to files")
	case s.id == 0 && c.Flags().Changed("id"):
		return cmderr.Usagef("invalid --id 0: IDs start at 1; `ashlar trash list -json` shows them")
	}
	return s.parseTimes()
}

// filter returns the filter for VOLUME or VOLUME:/PATH.
func (s *trashSelection) filter(arg string) (f admin.TrashFilter, err error) {
	if f.Volume, f.Path, _ = strings.Cut(arg, ":"); f.Volume == "" || strings.Contains(f.Volume, "/") {
		return f, cmderr.Usagef("invalid path %q: expected VOLUME or VOLUME:/PATH, for example main:/projects", arg)
	}
	f.Since, f.Until, f.ID = s.sinceTime, s.untilTime, s.id
	return f, nil
}

func (s *trashSelection) parseTimes() (err error) {
	now := time.Now()
	if s.since != "" {
		if s.sinceTime, err = command.ParseSince(s.since, now); err != nil {
			return err
		}
	}
	if s.until != "" {
		if s.untilTime, err = command.ParseSince(s.until, now); err != nil {
			return cmderr.Usagef(`invalid --until %q: use an age such as 30m, 12h or 7d, or a time such as "2026-12-24 18:00"`, s.until)
		}
	}
	return nil
}

// completeTrashVolumes completes the name of a volume.
func completeTrashVolumes(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if len(a) == 0 {
			_ = inv.WithStatus(c.Context(), func(st *report.Status) error { // without a cluster there is nothing to offer
				for _, v := range st.Volumes {
					names = append(names, v.Name)
				}
				return nil
			})
		}
		return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

func newTrashRestoreCmd(inv *command.Invocation) *cobra.Command {
	var s trashSelection
	var to string
	var all, overwrite, force bool
	c := &cobra.Command{
		Use: "restore [VOLUME:/PATH]", Short: "restore deleted files, an image or a volume",
		Long: `Restores the deleted files at or below a path, with their owners, modes, times,
extended attributes, ACLs, hard links and quotas. Deleted directories above the
path are restored too.

A deleted directory returns as it was when it was deleted. Files that were
deleted or replaced earlier stay in the trash, and the command lists them. Add
--all to restore them too. In a directory that still exists, all deleted files
return except old lock files and SQLite journals. Use --since to leave out older
deletions.

If a path is in use, its entry stays in the trash, unless it is an S3 version,
and the command fails. Use --to to choose another path, or --overwrite to
replace one current file. If --to ends with a slash, a file is restored into
that directory. The command also fails if entries were purged or have lost data.
Of several entries for one path, the newest is restored. To get an older file,
image or volume, add --id with the ID that "ashlar trash list -json" shows.

If a restore is interrupted, run the command again. If it had --to, give the new
path as the argument instead.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar trash restore main:/projects --since 1h
  ashlar trash restore main:/report.odt --to /report.old.odt
  ashlar trash restore --image disk1
  ashlar trash restore --volume projects --to projects-old`,
		Args: command.Args(0, 1), ValidArgsFunction: completeTrashVolumes(inv),
		RunE: func(c *cobra.Command, a []string) error {
			err := s.check(c, a)
			switch {
			case err != nil:
			case all && len(a) == 0:
				return cmderr.Usagef("--all applies only to files")
			case overwrite && (len(a) == 0 || all || to != ""):
				return cmderr.Usagef("--overwrite puts one file back at its own path, so it excludes --all, --to, --image and --volume")
			case overwrite:
				err = restoreDeletedOver(c.Context(), inv, &s, a[0], force)
			case s.image != "":
				err = restoreDeletedImage(c.Context(), inv, s.image, s.id, to)
			case s.volume != "":
				if err = inv.Admin(func(conn *admin.Conn) error {
					return volumecmd.RestoreDeletedVolume(c.Context(), inv, conn, s.volume, s.id, to)
				}); err == nil {
					inv.Sayf("restored volume %s", cmp.Or(to, s.volume))
				}
			default:
				err = restoreDeletedFiles(c.Context(), inv, &s, a[0], to, all)
			}
			if ashlar.KindOf(err) == ashlar.Exist && len(a) == 0 {
				err = cmderr.Hintf(err, "a restore never overwrites; give a free name with --to")
			}
			return err
		},
	}
	s.addTimeFlags(c)
	f := c.Flags()
	f.StringVar(&s.image, "image", "", "restore the deleted image [POOL/]NAME with its snapshots")
	f.StringVar(&s.volume, "volume", "", "restore the deleted volume of this name with its snapshots")
	f.Uint64Var(&s.id, "id", 0, "restore the entry with this ID instead of the newest of its name")
	f.BoolVar(&all, "all", false, "also restore files that were deleted before their directory, and old lock files and journals")
	f.StringVar(&to, "to", "", "new path in the same volume, or new name of the image or volume")
	f.BoolVar(&overwrite, "overwrite", false, restore.OverwriteHelp)
	f.BoolVar(&force, "force", false, restore.OverwriteForceHelp)
	return c
}

func restoreDeletedImage(ctx context.Context, inv *command.Invocation, name string, id uint64, to string) error {
	return imagecmd.WithImages(ctx, inv, func(cl *client.Client) error {
		info, err := cl.RestoreImageByID(ctx, name, id, to)
		if err != nil {
			return err
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, info)
		}
		inv.Sayf("restored image %s (snapshots: %d)", info.Path(), len(info.Snapshots))
		return nil
	})
}

func newTrashEmptyCmd(inv *command.Invocation) *cobra.Command {
	var s trashSelection
	var force bool
	c := &cobra.Command{
		Use: "empty [VOLUME:/PATH]", Short: "permanently delete entries of the trash",
		Long: `Permanently deletes the trash entries at or below a path, or all deleted images
or volumes of one name. The command requires --force. The space is freed in the
background.

If all hard links of a file are in the trash, deleting the newest of these
entries also deletes the others, even outside the path. The command lists them.
To keep such a file, restore one of its links first.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar trash empty main --force
  ashlar trash empty main:/tmp --until 1h --force
  ashlar trash empty --image disk1 --force`,
		Args: command.Args(0, 1), ValidArgsFunction: completeTrashVolumes(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if err := s.check(c, a); err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				if !force {
					return refuseTrashEmpty(c.Context(), conn, &s, a)
				}
				return runTrashEmpty(c.Context(), inv, conn, &s, a)
			})
		},
	}
	s.addTimeFlags(c)
	f := c.Flags()
	f.StringVar(&s.image, "image", "", "permanently delete the deleted image [POOL/]NAME")
	f.StringVar(&s.volume, "volume", "", "permanently delete the deleted volume of this name")
	f.Uint64Var(&s.id, "id", 0, "delete only the entry with this ID, including a directory's contents")
	f.BoolVar(&force, "force", false, "confirm the permanent deletion")
	return c
}

// refuseTrashEmpty returns an error that says what emptying the trash would delete.
func refuseTrashEmpty(ctx context.Context, conn *admin.Conn, s *trashSelection, a []string) error {
	refusal := func(what, listed string) error {
		return cmderr.NeedsForcef(cmderr.Usagef("nothing was deleted: emptying the trash permanently deletes %s", what), "check with `ashlar trash list %s`", listed)
	}
	switch {
	case s.volume != "":
		return refusal("the deleted volume "+s.volume+" with its files and snapshots", "--volumes")
	case s.image != "":
		return refusal("the deleted image "+s.image+" with its snapshots", "--images")
	}
	f, err := s.filter(a[0])
	if err != nil {
		return err
	}
	f.ID = 0
	list, err := conn.Trash(ctx, f, 0)
	if err != nil {
		return err
	}
	var size uint64
	for _, e := range list {
		size += e.Size
	}
	what := fmt.Sprintf("%s with %s at or below %s", entriesText(uint64(len(list))), table.Size(size).Text, f)
	if s.id != 0 {
		what = fmt.Sprintf("the entry %d and its contents, out of %s", s.id, what)
	}
	return refusal(what+", and can also delete their hard links elsewhere in the trash", command.ShellQuoted(f.String()))
}

func runTrashEmpty(ctx context.Context, inv *command.Invocation, conn *admin.Conn, s *trashSelection, a []string) (err error) {
	what := "volume " + s.volume
	switch {
	case s.volume != "":
		err = conn.EraseDeletedVolumeByID(ctx, s.volume, s.id)
	case s.image != "":
		what, err = "image "+s.image, conn.EraseDeletedImageByID(ctx, s.image, s.id)
	default:
		f, err := s.filter(a[0])
		if err != nil {
			return err
		}
		b := command.NewBar(inv, "deleting", 0, false)
		n, links, err := conn.EmptyTrashAndLinks(ctx, f, b.Set)
		if b.Done(err); err != nil {
			return err
		}
		var names []ashlar.Name
		for _, path := range links {
			names = append(names, ashlar.Name(f.Volume+":"+path))
		}
		restore.WarnOfFiles(inv, names, "these entries were also deleted permanently, because they were hard links of the deleted files",
			"if you need them, restore them from a snapshot or a backup")
		if what = entriesText(n); inv.JSON {
			return command.PrintJSON(inv.Out, struct {
				Deleted uint64        `json:"deleted"`
				Links   []ashlar.Name `json:"deleted_links,omitempty"`
			}{n, names})
		}
	}
	if err == nil {
		inv.Sayf("permanently deleted %s", what)
	}
	return err
}

func newTrashSetCmd(inv *command.Invocation) *cobra.Command {
	var pool string
	var force bool
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set [VOLUME]", Short: "set how long the trash keeps deleted files or images",
		Long: `Sets the retention of a volume's trash. It also applies if the volume itself is
deleted. With --images, the command sets the retention of a pool's deleted
images instead. "ashlar trash status" shows the volumes and pools whose trash is
off.

A shorter retention permanently deletes older entries. If the trash is not
empty, shortening it therefore requires --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar trash set main --keep 7d
  ashlar trash set scratch --keep off --force
  ashlar trash set --images default --keep 3d`,
		Args: command.Args(0, 1), ValidArgsFunction: completeTrashVolumes(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if (len(a) == 1) == (pool != "") {
				return cmderr.Usagef("give either a volume or --images POOL")
			}
			if !given.Has("keep") {
				return cmderr.Usagef(`--keep is required: give a duration such as 12h or 7d, or "off"`)
			}
			retention := schema.Trashes.New(given).Keep
			target := trashRow{Pool: pool}
			if pool == "" {
				target.Volume = a[0]
			}
			return inv.Admin(func(conn *admin.Conn) error { return runTrashSet(c.Context(), inv, conn, target, retention, force) })
		},
	}
	inv.AddSetFlags(c, given, schema.Trashes.Fields)
	f := c.Flags()
	f.StringVar(&pool, "images", "", "set the retention of the deleted images in this pool")
	f.BoolVar(&force, "force", false, "shorten the retention although the trash has entries")
	return c
}

func runTrashSet(ctx context.Context, inv *command.Invocation, conn *admin.Conn, target trashRow, retention time.Duration, force bool) error {
	st, err := conn.Summary(ctx)
	if err != nil {
		return err
	}
	for _, r := range TrashRows(st) {
		if r.name() == target.name() && r.Entries > 0 && retention.Seconds() < r.Retention && !force {
			return cmderr.NeedsForce(cmderr.Usagef("the trash of %s has %s, and a shorter retention deletes the older ones permanently", r.name(), entriesText(r.Entries)))
		}
	}
	if target.Volume != "" {
		err = conn.SetTrashRetention(ctx, target.Volume, retention)
	} else {
		err = conn.SetImageTrashRetention(ctx, target.Pool, retention)
	}
	if err == nil {
		inv.Sayf("set the trash retention of %s to %s", target.name(), command.TrashRetentionText(retention.Seconds()))
	}
	return err
}
