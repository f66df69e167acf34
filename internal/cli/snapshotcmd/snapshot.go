package snapshotcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewSnapshot returns `ashlar snapshot`.
func NewSnapshot(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("snapshot", "take, restore and schedule snapshots of volumes",
		`Manages snapshots of volumes. A snapshot is a read-only view of a whole volume
at one instant, written as VOLUME@NAME. Taking one copies nothing. Users find
the snapshots in the directory /.snapshots of the volume, and only an
administrator can delete one.

For a writable copy of a file or tree, use "ashlar fs snapshot". For images, use
"ashlar image snapshot".`,
		`  ashlar snapshot create main@before-upgrade
  ashlar snapshot restore main@before-upgrade /projects/report
  ashlar snapshot schedule add hourly main:/ --every 1h --keep 2d`,
		newVolumeSnapshotCreateCmd(inv), newVolumeSnapshotListCmd(inv), newVolumeSnapshotDiffCmd(inv), newVolumeSnapshotRestoreCmd(inv),
		newVolumeSnapshotRollbackCmd(inv), newVolumeSnapshotDeleteCmd(inv), newScheduleCmd(inv))
}

// splitSnapshot splits VOLUME@NAME. It also accepts VOLUME:/ for the volume, and a directory name
// in /.snapshots, with its own @, for the name.
func splitSnapshot(arg string) (volume, name string) {
	volume, name, _ = strings.Cut(strings.TrimSpace(arg), "@")
	return strings.TrimSuffix(strings.TrimSuffix(volume, "/"), ":"), name
}

// warnOfTimeAsName warns of a name that looks like the directory of a snapshot from another time.
func warnOfTimeAsName(inv *command.Invocation, name string) {
	if _, err := time.Parse("GMT-2006.01.02-15.04.05", strings.TrimPrefix(name, "@")); err == nil {
		fmt.Fprintf(inv.Err, "ashlar: warning: users will take the name %s for the time of the snapshot; without a name, a snapshot is named after its real time\n", name)
	}
}

// onSnapshots runs fn with a volume. If the name belongs to an image, the error points to imageCommand.
func onSnapshots(ctx context.Context, inv *command.Invocation, volume, imageCommand string, fn func(*client.Volume) error) error {
	if strings.Contains(volume, ":") {
		return cmderr.Usagef("%q is a path, but a snapshot covers a whole volume; write VOLUME@NAME, or use `ashlar fs snapshot` to clone a tree", volume)
	}
	if volume == "" {
		return cmderr.Usagef("the volume name is missing; write VOLUME@NAME")
	}
	return inv.Session(ctx, func(cl *client.Client) error {
		v, err := cl.Volume(ctx, volume)
		if err == nil {
			return fn(v.WithContext(ctx))
		}
		if _, imageErr := cl.Image(ctx, volume); imageErr == nil {
			return cmderr.Hintf(command.Failf(ashlar.NotExist, "%s is an image, not a volume", volume), "use `ashlar %s`", imageCommand)
		}
		return cmderr.Hintf(err, "run `ashlar volume list` to see the volumes")
	})
}

// onSnapshot runs fn with the snapshot VOLUME@NAME.
func onSnapshot(ctx context.Context, inv *command.Invocation, arg, imageCommand string, fn func(*client.Volume, client.VolumeSnapshot) error) error {
	volume, name := splitSnapshot(arg)
	if name == "" {
		return cmderr.Usagef("%q names no snapshot; write VOLUME@NAME, as shown by `ashlar snapshot list`", arg)
	}
	return onSnapshots(ctx, inv, volume, imageCommand, func(v *client.Volume) error {
		s, err := FindSnapshot(v, name)
		if err != nil {
			return err
		}
		return fn(v, s)
	})
}

// FindSnapshot returns the snapshot of a volume with a name.
func FindSnapshot(v *client.Volume, name string) (client.VolumeSnapshot, error) {
	s, err := v.FindSnapshot(name)
	if errors.Is(err, ashlar.NotExist) {
		err = cmderr.Hintf(err, "run `ashlar snapshot list %s` to see the snapshots", v.Name())
	}
	return s, err
}

// volumeSnapshots calls each for every volume that has snapshots.
func volumeSnapshots(ctx context.Context, cl *client.Client, each func(*client.Volume, []client.VolumeSnapshot) error) error {
	st, err := cl.Admin().Status(ctx)
	if err != nil {
		return err
	}
	for _, info := range st.Volumes {
		if info.Snapshots == 0 {
			continue
		}
		v, err := cl.Volume(ctx, info.Name)
		if err != nil {
			return err
		}
		all, err := v.WithContext(ctx).Snapshots()
		if err == nil {
			err = each(v.WithContext(ctx), all)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// CompleteVolumeSnapshots offers the names of the volume snapshots.
func CompleteVolumeSnapshots(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		_ = inv.Session(ctx, func(cl *client.Client) error { // without an answer there is nothing to offer
			return volumeSnapshots(ctx, cl, func(_ *client.Volume, all []client.VolumeSnapshot) error {
				for _, s := range all {
					names = append(names, s.String())
				}
				return nil
			})
		})
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func newVolumeSnapshotCreateCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "create VOLUME[@NAME]", Short: "take a snapshot of a volume",
		Long: `Takes a snapshot of a whole volume. The snapshot has all earlier changes, except
unsynced mmap changes and writes that NFS and SMB clients still cache. All its
files show the same instant. Writers pause briefly. The snapshot is on stable
storage when the command returns.

The snapshot appears as /.snapshots/@GMT-TIME in the volume. If you give a NAME,
/.snapshots/NAME is a symbolic link to that directory.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot create main
  ashlar snapshot create main@before-upgrade`,
		Args: command.Args(1, 1), ValidArgsFunction: inv.CompleteVolumeNames,
		RunE: func(c *cobra.Command, a []string) error {
			volume, name := splitSnapshot(a[0])
			warnOfTimeAsName(inv, name)
			return onSnapshots(c.Context(), inv, volume, "image snapshot create", func(v *client.Volume) error {
				s, err := v.CreateSnapshot(client.SnapshotOptions{Name: name})
				switch {
				case errors.Is(err, ashlar.Exist):
					return cmderr.Hintf(err, "choose another name; `ashlar snapshot list %s` shows the snapshots", volume)
				case err != nil:
					return err
				case inv.JSON:
					return command.PrintJSON(inv.Out, s)
				}
				inv.Sayf("created snapshot %s; its files are in %s:/%s/%s", s, s.Volume, client.SnapshotsDir, s.Name)
				return nil
			})
		},
	}
}

// listedSnapshot is one snapshot in the JSON output of `snapshot list`.
type listedSnapshot struct {
	client.VolumeSnapshot
	FreesAtMost *uint64 `json:"frees_at_most_bytes,omitempty"`
}

func newVolumeSnapshotListCmd(inv *command.Invocation) *cobra.Command {
	var space bool
	c := &cobra.Command{
		Use: "list [VOLUME]", Short: "list the snapshots of volumes",
		Long: `Lists the snapshots of one volume or of each volume, oldest first. FILES and
SIZE are the usage of the volume when the snapshot was taken. TAKEN BY names the
schedule, backup or receive that took the snapshot. A snapshot that an
administrator has taken stays until you delete it.

With --space, the command also estimates how much space deleting each snapshot
alone would free, not counting replicas. The estimate omits old S3 versions. It
counts a partly changed file with its full size.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot list
  ashlar snapshot list main --space`,
		Args: command.Args(0, 1), ValidArgsFunction: inv.CompleteVolumeNames,
		RunE: func(c *cobra.Command, a []string) error { return listVolumeSnapshots(c.Context(), inv, a, space) },
	}
	c.Flags().BoolVar(&space, "space", false, "estimate the space that deleting each snapshot would free")
	return c
}

func listVolumeSnapshots(ctx context.Context, inv *command.Invocation, volumes []string, space bool) (err error) {
	list := []listedSnapshot{}
	add := func(v *client.Volume, all []client.VolumeSnapshot) (err error) {
		var sizes []uint64
		if space {
			if sizes, err = v.SnapshotSpace(all); err != nil {
				return err
			}
		}
		for n, s := range all {
			if list = append(list, listedSnapshot{VolumeSnapshot: s}); space {
				list[len(list)-1].FreesAtMost = &sizes[n]
			}
		}
		return nil
	}
	if len(volumes) == 0 {
		err = inv.Session(ctx, func(cl *client.Client) error { return volumeSnapshots(ctx, cl, add) })
	} else {
		volume, _ := splitSnapshot(volumes[0])
		err = onSnapshots(ctx, inv, volume, "image snapshot list", func(v *client.Volume) error {
			all, err := v.Snapshots()
			if err != nil {
				return err
			}
			return add(v, all)
		})
	}
	if err != nil {
		return err
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, list)
	}
	columns := []string{"snapshot", "created", "files", "size", "taken by"}
	if space {
		columns = append(columns, "frees at most")
	}
	t, schedules := table.New(columns...), scheduleOwners(ctx, inv, list)
	for _, s := range list {
		owner, isSchedule := schedules[s.Owner]
		if !isSchedule {
			owner = strings.Replace(s.Owner, "/", " ", 1)
		}
		row := []any{s.String(), field.FormatTime(s.Created), s.Files, table.Size(s.Bytes), cmp.Or(owner, "an administrator")}
		if space {
			row = append(row, table.Size(*s.FreesAtMost))
		}
		t.Add(row...)
	}
	inv.PrintTable(t)
	return nil
}

func newVolumeSnapshotDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "delete VOLUME@NAME...", Short: "delete snapshots of a volume",
		Long: `Deletes snapshots permanently. File versions that only these snapshots have are
lost, and their space is freed in the background. Programs that have files of a
deleted snapshot open get the error "stale file handle". Without --force,
the command deletes nothing.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot delete main@before-upgrade --force
  ashlar snapshot delete main@GMT-2026.12.25-06.00.00 main@monday --force`,
		Args: command.Args(1, -1), ValidArgsFunction: CompleteVolumeSnapshots(inv),
		RunE: func(c *cobra.Command, a []string) error {
			deleted := []client.VolumeSnapshot{}
			for _, arg := range a { // check all names first
				if err := onSnapshot(c.Context(), inv, arg, "image snapshot delete", func(_ *client.Volume, s client.VolumeSnapshot) error {
					if !slices.Contains(deleted, s) {
						deleted = append(deleted, s)
					}
					return nil
				}); err != nil {
					return err
				}
			}
			if !force {
				names := strings.Trim(fmt.Sprint(deleted), "[]")
				return cmderr.NeedsForce(command.Failf(ashlar.Conflict, "nothing was deleted: the file versions that exist only in %s would be lost permanently", names))
			}
			for _, s := range deleted {
				if err := onSnapshots(c.Context(), inv, s.Volume, "image snapshot delete", func(v *client.Volume) error { return v.DeleteSnapshot(s) }); err != nil {
					return err
				}
				if !inv.JSON {
					inv.Sayf("deleted snapshot %s", s)
				}
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, deleted)
			}
			return nil
		},
	}
	addSnapshotConsent(c, &force, "confirm the deletion")
	return c
}

// addSnapshotConsent adds --force, and its synonym --yes.
func addSnapshotConsent(c *cobra.Command, force *bool, usage string) {
	c.Flags().BoolVar(force, "force", false, usage)
	c.Flags().BoolVar(force, "yes", false, "same as --force")
}
