package imagecmd

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newImageSnapshotCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("snapshot", "manage snapshots of images",
		`Manages read-only snapshots of images, written as IMAGE@NAME. You can export and
clone them.`,
		`  ashlar image snapshot create disk1@monday
  ashlar image snapshot rollback disk1@monday --force`,
		newSnapshotCreateCmd(inv), newSnapshotListCmd(inv), newSnapshotDeleteCmd(inv), newSnapshotRollbackCmd(inv))
}

// CompleteSnapshots offers the names of the image snapshots for the first n arguments.
func CompleteSnapshots(inv *command.Invocation, n int) func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) >= n {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		var out []string
		_ = WithImages(ctx, inv, func(cl *client.Client) error { // without an answer there is nothing to offer
			all, err := cl.Images(ctx, "")
			for _, i := range all {
				for _, s := range i.Snapshots {
					out = append(out, i.Path()+"@"+s.Name)
				}
			}
			return err
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

func newSnapshotCreateCmd(inv *command.Invocation) *cobra.Command {
	var name string
	c := &cobra.Command{
		Use: "create IMAGE@NAME...", Short: "take a snapshot of one or more images",
		Long: `Takes a snapshot of IMAGE and names it NAME. This copies no data, and works
while the image is in use. The snapshot is crash-consistent: it contains every
acknowledged write, but no data that is still cached on the client. For a clean
file system, freeze it with fsfreeze first.

With several images, such as the disks of one virtual machine, all snapshots are
of the same instant. The command creates all of them or none. It takes up to 64
images, which may be in different pools.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image snapshot create disk1@monday
  ashlar image snapshot create fast/db@before-upgrade
  ashlar image snapshot create db-data@monday fast/db-log@monday
  ashlar image snapshot create db-data fast/db-log --name monday`,
		Args: command.Args(1, -1),
		ValidArgsFunction: func(c *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return CompleteImages(inv)(c, nil, prefix)
		},
		RunE: func(c *cobra.Command, a []string) error {
			if name != "" {
				a = slices.Clone(a)
				for i, image := range a {
					if strings.Contains(image, "@") {
						return cmderr.Usagef("%q already names a snapshot: give either IMAGE@NAME or --name", image)
					}
					a[i] += "@" + name
				}
			}
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				if err := cl.SnapshotImages(c.Context(), a...); err != nil {
					return err
				}
				for _, snapshot := range a {
					inv.Sayf("created snapshot %s", snapshot)
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&name, "name", "", "name of the snapshot of every image, instead of @NAME")
	return c
}

func newSnapshotListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list IMAGE", Short: "list the snapshots of an image",
		Long: "Lists the snapshots of an image with their size and creation time, oldest first.\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image snapshot list disk1
  ashlar image snapshot list disk1 -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				i, err := cl.Image(c.Context(), a[0])
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, append([]client.ImageSnapshot{}, i.Snapshots...))
				}
				t := table.New("snapshot", "size", "created")
				for _, s := range i.Snapshots {
					t.Add(i.Path()+"@"+s.Name, table.Size(s.Size), s.Created.Local().Format(time.DateTime))
				}
				inv.PrintTable(t)
				return nil
			})
		},
	}
}

func newSnapshotDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "delete IMAGE@NAME", Short: "delete a snapshot of an image",
		Long: `Deletes a snapshot of an image permanently, unless an iSCSI target serves it.
Without --force, the command only names the snapshot and fails. Its clones are
not affected. Space that no other snapshot or image uses is freed in the
background.

` +
			exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image snapshot delete disk1@monday --force
  ashlar image snapshot delete fast/db@before-upgrade --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteSnapshots(inv, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				if !force {
					i, s, err := findImageSnapshot(c.Context(), cl, a[0])
					if err != nil {
						return err
					}
					return cmderr.NeedsForce(cmderr.Usagef("this permanently deletes snapshot %s@%s, taken at %s; the trash does not keep snapshots", i.Path(), s.Name, s.Created.Local().Format(time.DateTime)))
				}
				if err := cl.DeleteImageSnapshot(c.Context(), a[0]); err != nil {
					return err
				}
				inv.Sayf("deleted snapshot %s", a[0])
				return nil
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "confirm the deletion")
	return c
}

// findImageSnapshot looks up IMAGE@NAME.
func findImageSnapshot(ctx context.Context, cl *client.Client, name string) (*client.ImageInfo, *client.ImageSnapshot, error) {
	_, snapshot, ok := strings.Cut(name, "@")
	if !ok {
		return nil, nil, cmderr.Usagef("invalid snapshot %q: expected [POOL/]IMAGE@NAME", name)
	}
	i, err := cl.Image(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	return i, i.Snapshot(snapshot), nil
}

func newSnapshotRollbackCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "rollback IMAGE@NAME", Short: "restore an image from one of its snapshots",
		Long: `Restores the size and contents that an image had when the snapshot was taken.
Without --force, the command only says what it would replace, and fails. The
image must not be open for writing. Log out its iSCSI initiators first.

All snapshots are kept. The replaced contents go to the trash of the pool as the
image IMAGE.before-rollback, unless that trash is off.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image snapshot rollback disk1@monday --force
  ashlar trash restore --image disk1.before-rollback`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteSnapshots(inv, 1),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error { return runImageRollback(c.Context(), inv, cl, a[0], force) })
		},
	}
	c.Flags().BoolVar(&force, "force", false, "confirm the rollback")
	return c
}

func runImageRollback(ctx context.Context, inv *command.Invocation, cl *client.Client, name string, force bool) error {
	i, s, err := findImageSnapshot(ctx, cl, name)
	if err != nil {
		return err
	}
	retention, err := imageTrashRetention(ctx, cl, i.Pool)
	if err != nil {
		return err
	}
	kept := "the trash of pool " + i.Pool + " is off, so it does not keep the replaced contents"
	if retention > 0 {
		kept = "the trash keeps the replaced contents for " + command.TrashRetentionText(retention) + ", unless the pool is short of space"
	}
	if !force {
		return cmderr.NeedsForce(cmderr.Usagef("this undoes all writes and resizes of image %s since %s; %s", i.Path(), s.Created.Local().Format(time.DateTime), kept))
	}
	if err := cl.RollbackImage(ctx, name); err != nil {
		return err
	}
	inv.Sayf("rolled the image back to %s", name)
	if retention > 0 {
		inv.Sayf("%s; to get them back: ashlar trash restore --image %s/%s", kept, i.Pool, client.BeforeRollback(i.Name))
	}
	return nil
}

func newImageCloneCmd(inv *command.Invocation) *cobra.Command {
	var template bool
	c := &cobra.Command{
		Use: "clone IMAGE[@SNAPSHOT] NEW", Short: "create a copy-on-write clone of an image or snapshot",
		Long: `Creates the image NEW as a writable clone of a snapshot, or of the current
contents of an image. NEW must be in the same pool. Cloning copies no data. You
can delete the snapshot afterwards.

One source can have about 1,000 clones, including those in the trash. For more,
clone an image with --template. The command then keeps a snapshot of the image,
whose name begins with "clones.", and replaces that snapshot when necessary.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image clone debian@installed web1
  ashlar image clone fast/db fast/db-test`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				clone := cl.CloneImage
				if template {
					clone = cl.CloneTemplate
				}
				i, err := clone(c.Context(), a[0], a[1])
				if err != nil {
					return err
				}
				return inv.PrintResult(i, "created image %s (%s) as a clone of %s", i.Path(), config.FormatSize(i.Size), i.Parent)
			})
		},
	}
	c.Flags().BoolVar(&template, "template", false, "clone through a snapshot of IMAGE, which allows many more clones")
	return c
}

func newImageFlattenCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "flatten IMAGE", Short: "make a clone independent of its parent",
		Long: `Rewrites all data of a clone, so that it shares none with its parent. The clone
must not be open for writing.

You do not have to flatten a clone before you delete its parent.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image flatten web1
  ashlar image flatten fast/db-test`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				i, err := cl.Image(c.Context(), a[0])
				if err != nil {
					return err
				}
				b := command.NewBar(inv, "copying", i.Size, true)
				err = cl.FlattenImage(c.Context(), a[0], func(done uint64) { b.Set(done, i.Size) })
				if b.Done(err); err == nil {
					inv.Sayf("flattened image %s", a[0])
				}
				return err
			})
		},
	}
}

// imageRange is a range that may differ.
type imageRange struct {
	Offset uint64 `json:"offset"`
	Length uint64 `json:"length"`
}

func newImageDiffCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "diff IMAGE@OLD IMAGE@NEW", Short: "list the ranges that changed between two snapshots",
		Long: `Lists the ranges of an image that may differ between two of its snapshots. Each
line has an offset and a length, in bytes. The last has the total. The command
does not read the image's data. To copy the changed data, use "ashlar image
export --since".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image diff disk1@monday disk1@tuesday
  ashlar image diff disk1@monday disk1@tuesday -json`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteSnapshots(inv, 2),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				all, sum := []imageRange{}, uint64(0)
				err := cl.DiffImage(c.Context(), a[0], a[1], func(start, end uint64) error {
					sum += end - start
					if inv.JSON {
						all = append(all, imageRange{start, end - start})
					} else {
						inv.Sayf("%d %d", start, end-start)
					}
					return nil
				})
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, all)
				}
				inv.Sayf("%s in total", config.FormatSize(sum))
				return nil
			})
		},
	}
}

// exportDiff writes the changes since an older snapshot to a file.
func exportDiff(ctx context.Context, inv *command.Invocation, since, name, file string) error {
	image, _, ok := strings.Cut(name, "@")
	if !ok || since == "" {
		return cmderr.Usagef("an incremental export needs two snapshots: ashlar image export IMAGE@NEW FILE --format diff --since OLD")
	}
	if file == pipe {
		return WithImages(ctx, inv, func(cl *client.Client) error { return cl.ExportImageDiff(ctx, image+"@"+since, name, inv.Out) })
	}
	if _, err := os.Lstat(file); err == nil {
		return command.Failf(ashlar.Exist, "cannot export to %s: the file already exists", file)
	}
	l, err := lockConverted(file + halfName)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := exportDiffFile(ctx, inv, image+"@"+since, name, file+halfName); err != nil {
		return err
	}
	if err := publish(file); err != nil {
		return err
	}
	inv.Sayf("exported the changes from %s@%s to %s into %s", image, since, name, file)
	return nil
}

// exportDiffFile writes changes to a file, which stays for the next time if it has some
// of them.
func exportDiffFile(ctx context.Context, inv *command.Invocation, from, to, file string) error {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	err = WithImages(ctx, inv, func(cl *client.Client) error {
		i, err := cl.Image(ctx, to)
		if err != nil {
			return err
		}
		b := command.NewBar(inv, "exporting", i.Size, true)
		err = cl.ExportImageDiffFile(ctx, from, to, f, func(done uint64) { b.Set(done, i.Size) })
		b.Done(err)
		return err
	})
	if err != nil {
		err = errors.Join(err, removeEmpty(file))
	}
	return errors.Join(err, f.Close())
}

// importDiff makes the changes of a file.
func importDiff(ctx context.Context, inv *command.Invocation, file, name string) error {
	in := inv.In
	if file != pipe {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	return WithImages(ctx, inv, func(cl *client.Client) error {
		d, err := cl.ImportImageDiff(ctx, in, name)
		if ashlar.KindOf(err) == ashlar.Conflict {
			err = cmderr.Hintf(err, "use `ashlar image snapshot rollback --force` to restore the image to the snapshot on which the changes are based")
		}
		if err != nil {
			return err
		}
		// The image need not equal its source, because the first base is compared only by samples.
		inv.Sayf("image %s now has the changes of %s from snapshot %s to %s, and the snapshot %[4]s", name, d.Image, d.From.Name, d.To.Name)
		return nil
	})
}
