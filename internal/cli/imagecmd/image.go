package imagecmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/inuse"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewImage returns `ashlar image`.
func NewImage(inv *command.Invocation) *cobra.Command {
	c := command.NewGroup("image", "manage block device images",
		`Manages images, which are thinly provisioned block devices. Trimming
(discarding) blocks frees their unshared space. Serve an image with
"ashlar target" (iSCSI), "ashlar image attach" or "ashlar nbd".

Write an image name as POOL/NAME, or as NAME for the pool "default". You can
also serve, export or benchmark a file in a volume, written as VOLUME:/path.

Only one client at a time can write to an image.`,
		`  ashlar image create disk1 --size 10GiB
  ashlar image list`,
		newImageListCmd(inv), newImageInfoCmd(inv), newImageCreateCmd(inv), newImageResizeCmd(inv), newImageRenameCmd(inv),
		newImageDeleteCmd(inv), newImageSnapshotCmd(inv), newImageCloneCmd(inv), newImageFlattenCmd(inv), newImageDiffCmd(inv),
		newImageExportCmd(inv), newImageImportCmd(inv), newImageBenchCmd(inv), newImageOwnCmd(inv), newImageLimitCmd(inv))
	c.AddCommand(newImageAttachCmds(inv)...)
	return c
}

// WithImages runs fn with a session.
func WithImages(ctx context.Context, inv *command.Invocation, fn func(*client.Client) error) error {
	return imageHint(inv.Session(ctx, fn))
}

// imageHint adds advice to the error of an image command.
func imageHint(err error) error {
	if command.Advice(err) != "" {
		return err
	}
	switch ashlar.KindOf(err) {
	case ashlar.NotExist:
		if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Op == "pool" {
			return cmderr.Hintf(err, "run `ashlar pool list` to see the pools")
		}
		return cmderr.Hintf(err, "run `ashlar image list` to see the images")
	case ashlar.Busy:
		return cmderr.Hintf(err, "first stop the iSCSI target, NBD server or command that uses the image")
	}
	return err
}

// CompleteImages offers the names of the images for the first argument.
func CompleteImages(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(a) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		var out []string
		_ = WithImages(ctx, inv, func(c *client.Client) error { // without an answer there is nothing to offer
			all, err := c.Images(ctx, "")
			for _, i := range all {
				out = append(out, i.Path())
			}
			return err
		})
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

func newImageListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [POOL]", Short: "list the images",
		Long: `Lists the images of all pools, or of one pool. To show overcommitment, it
compares each pool's free space with the total size of its images and snapshots.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar image list
  ashlar image list fast -json`,
		Args: command.Args(0, 1),
		RunE: func(c *cobra.Command, a []string) error {
			pool := ""
			if len(a) > 0 {
				pool = a[0]
			}
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				all, err := cl.Images(c.Context(), pool)
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, all)
				}
				printImages(inv, all)
				return printImageSpace(c.Context(), inv, cl, all)
			})
		},
	}
}

func printImages(inv *command.Invocation, all []client.ImageInfo) {
	t := table.New("image", "size", "block", "snapshots", "created", "parent")
	for _, i := range all {
		t.Add(table.Ref(table.Image, i.Path()), table.Size(i.Size), i.BlockSize, len(i.Snapshots), i.Created.Local().Format(time.DateTime), i.Parent)
	}
	inv.PrintTable(t)
}

// printImageSpace reports for each pool whether it has enough free space to fill all its images.
func printImageSpace(ctx context.Context, inv *command.Invocation, cl *client.Client, all []client.ImageInfo) error {
	var pools []string
	for _, i := range all {
		if !slices.Contains(pools, i.Pool) {
			pools = append(pools, i.Pool)
		}
	}
	for _, p := range pools {
		s, err := cl.ImageSpace(ctx, p)
		if err != nil {
			return err
		}
		inv.Sayf("pool %s: %s free of %s; its images and snapshots can grow to %s", p, config.FormatSize(s.Free), config.FormatSize(s.Total), config.FormatSize(s.Size))
	}
	return nil
}

// imageInfo is the output of `image info`.
type imageInfo struct {
	client.ImageInfo
	// Used is how much of it holds data, snapshots not counted.
	Used uint64 `json:"used"`
	// Owner is the client that writes to the image, or empty.
	Owner string `json:"owner,omitempty"`
	// ParentDeleted reports that the snapshot of a clone was deleted. Parent is then its last name.
	ParentDeleted bool `json:"parent_deleted,omitempty"`
}

func newImageInfoCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "info IMAGE", Short: "show the size, used space, owner and snapshots of an image",
		Long: `Shows the size, used space and snapshots of an image, and its owner: the client
that has it open for writing. The command asks the chunkservers for the used
space, which can be slow for an image with much data.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image info disk1
  ashlar image info fast/disk1 -json`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				i, err := imageInfoOf(c.Context(), cl, a[0])
				if err != nil {
					return err
				}
				if inv.JSON {
					return command.PrintJSON(inv.Out, i)
				}
				printImageInfo(inv, i)
				return nil
			})
		},
	}
}

func imageInfoOf(ctx context.Context, cl *client.Client, name string) (*imageInfo, error) {
	img, err := cl.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	i := &imageInfo{ImageInfo: img.Info()}
	runs, err := img.Data(ctx, 0, img.Size())
	for _, r := range runs {
		i.Used += r[1] - r[0]
	}
	if err == nil {
		if i.Owner, err = cl.ImageOwner(ctx, i.UUID); errors.Is(err, ashlar.Permission) {
			i.Owner, err = "(visible only to administrators)", nil
		}
	}
	if err == nil && i.Parent != "" {
		var now string
		now, err = cl.ImageParent(ctx, &i.ImageInfo)
		if i.ParentDeleted = now == ""; now != "" {
			i.Parent = now
		}
	}
	return i, errors.Join(err, img.Close(ctx))
}

func printImageInfo(inv *command.Invocation, i *imageInfo) {
	name := i.Path()
	if strings.Contains(i.Name, ":") { // a file, whose name is VOLUME:/PATH
		name = i.Name
	}
	inv.Sayf("%s: %s in blocks of %d bytes, %s used", name, config.FormatSize(i.Size), i.BlockSize, config.FormatSize(i.Used))
	inv.Sayf("  uuid     %s", i.UUID)
	if !i.Created.IsZero() {
		inv.Sayf("  created  %s", i.Created.Local().Format(time.DateTime))
	}
	inv.Sayf("  owner    %s", command.OrNone(i.Owner))
	if i.Limits != (admin.IOLimits{}) {
		inv.Sayf("  limits   %s", ioLimitsText(i.Limits))
	}
	switch {
	case i.ParentDeleted:
		inv.Sayf("  cloned from %s, which has since been deleted", i.Parent)
	case i.Parent != "":
		inv.Sayf("  cloned from %s", i.Parent)
	}
	for _, s := range i.Snapshots {
		inv.Sayf("  snapshot %s, %s, %s", s.Name, config.FormatSize(s.Size), s.Created.Local().Format(time.DateTime))
	}
}

func newImageCreateCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "create IMAGE --size SIZE", Short: "create an image",
		Long: `Creates an empty image. SIZE must be a multiple of the block size.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image create disk1 --size 10GiB
  ashlar image create fast/db --size 2TiB --block-size 4096`,
		Args: command.Args(1, 1),
		RunE: func(c *cobra.Command, a []string) error {
			if !given.Has("size") {
				return cmderr.Usagef("--size is required: give the size of the image, such as 10GiB")
			}
			want := schema.Images.New(given)
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				i, err := cl.CreateImage(c.Context(), a[0], client.CreateImage{Size: want.Size, BlockSize: want.BlockSize})
				if err != nil {
					return err
				}
				return inv.PrintResult(i, "created image %s (%s)", i.Path(), config.FormatSize(i.Size))
			})
		},
	}
	inv.AddCreateFlags(c, given, schema.Images.Fields)
	return c
}

func newImageResizeCmd(inv *command.Invocation) *cobra.Command {
	var shrink bool
	c := &cobra.Command{
		Use: "resize IMAGE SIZE", Short: "change the size of an image",
		Long: `Changes the size of an image, even while it is in use. iSCSI initiators see the
new size after a rescan (on Linux, "iscsiadm -m session --rescan").

--shrink discards all data beyond the new size, so shrink the file system first.
Shrinking fails while Kubernetes has the image attached.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image resize disk1 20GiB
  ashlar image resize disk1 5GiB --shrink`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			n, err := config.ParseSize(a[1])
			if err != nil {
				return cmderr.Usagef("%v", err)
			}
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				if !shrink {
					if i, err := cl.Image(c.Context(), a[0]); err == nil && n < i.Size {
						return refuseShrink(c.Context(), inv, i, n)
					}
				}
				if err := cl.ResizeImage(c.Context(), a[0], n, shrink); err != nil {
					return err
				}
				inv.Sayf("resized image %s to %s", a[0], config.FormatSize(n))
				return nil
			})
		},
	}
	c.Flags().BoolVar(&shrink, "shrink", false, "allow a smaller size, and discard the data beyond it")
	return c
}

// refuseShrink returns the error that names the data and the hosts that a smaller size would affect.
func refuseShrink(ctx context.Context, inv *command.Invocation, i *client.ImageInfo, to uint64) error {
	hosts, _ := inuse.Effects(ctx, inv, inuse.Source(i.Path()), "becomes smaller") // the refusal stands without them
	return &cmderr.Unconfirmed{
		Err:    inuse.WithEffects(cmderr.Usagef("cannot resize %s: its size is %s, so the data beyond %s would be lost", i.Path(), config.FormatSize(i.Size), config.FormatSize(to)), hosts),
		Advice: "shrink the file system in the image first", Flags: []string{"shrink"},
	}
}

func newImageRenameCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "rename IMAGE NEW", Short: "rename an image",
		Long: `Renames an image within its pool, even while it is in use, unless Kubernetes has
it attached.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image rename disk1 mail
  ashlar image rename fast/db fast/db-old`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				if err := cl.RenameImage(c.Context(), a[0], a[1]); err != nil {
					return err
				}
				inv.Sayf("renamed image %s to %s", a[0], a[1])
				return nil
			})
		},
	}
}

func newImageDeleteCmd(inv *command.Invocation) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "delete IMAGE", Short: "delete an image",
		Long: `Deletes an image. The command fails while a target serves the image or its
snapshots, or a client has it open for writing. An image with snapshots needs
--force.

"ashlar trash restore --image" brings the image back until the retention of its
pool's trash ends, or the trash is purged for space. If that trash is off, the
deletion is permanent and needs --force. The space is freed in the background.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image delete disk1
  ashlar image delete fast/db --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return WithImages(c.Context(), inv, func(cl *client.Client) error {
				if !force {
					if err := checkImageIsKept(c.Context(), inv, cl, a[0]); err != nil {
						return err
					}
				}
				err := cl.DeleteImage(c.Context(), a[0], force)
				if ashlar.KindOf(err) == ashlar.NotEmpty {
					err = cmderr.NeedsForcef(err, "deleting the image also deletes its snapshots")
				}
				if err != nil {
					return err
				}
				inv.Sayf("deleted image %s", a[0])
				sayImageInTrash(c.Context(), inv, cl.Admin(), a[0])
				return nil
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "also delete the image's snapshots, or delete it although the trash is off")
	return c
}

// checkImageIsKept fails if the trash would not keep a deleted image.
func checkImageIsKept(ctx context.Context, inv *command.Invocation, cl *client.Client, name string) error {
	i, err := cl.Image(ctx, name)
	if errors.Is(err, ashlar.NotExist) { // the deletion reports it, and cleans up after an interrupted one
		return nil
	} else if err != nil {
		return err
	}
	if served, err := inuse.Effects(ctx, inv, inuse.Source(i.Path()), "serves it"); err != nil || len(served) > 0 { // --force would not help
		return cmp.Or(err, cmderr.Hintf(inuse.WithEffects(command.Failf(ashlar.Busy, "cannot delete image %s, because it is in use:", i.Path()), served), "remove the LUN first with `ashlar target lun remove`"))
	}
	switch retention, err := imageTrashRetention(ctx, cl, i.Pool); {
	case err != nil || retention > 0 && len(i.Snapshots) > 0: // the deletion asks about the snapshots
		return err
	case retention > 0:
		return inv.Noticef("image %s (%s) is deleted, and the trash keeps it for %s", i.Path(), config.FormatSize(i.Size), command.TrashRetentionText(retention))
	}
	return cmderr.NeedsForce(cmderr.Usagef("this permanently deletes image %s (%s, snapshots: %d), because the trash of its pool is off", i.Path(), config.FormatSize(i.Size), len(i.Snapshots)))
}

// imageTrashRetention returns how many seconds the trash of a pool keeps images.
func imageTrashRetention(ctx context.Context, cl *client.Client, pool string) (float64, error) {
	st, err := cl.Admin().Summary(ctx)
	if err != nil {
		return 0, err
	}
	for _, i := range st.Images {
		if i.Pool == pool {
			return i.Trash.Retention, nil
		}
	}
	return 0, nil
}

// sayImageInTrash is command.SayInTrash for the deleted image [POOL/]NAME, if its pool has a trash.
func sayImageInTrash(ctx context.Context, inv *command.Invocation, conn *admin.Conn, name string) {
	st, err := conn.Summary(ctx)
	if err != nil { // the deletion has succeeded even without this note
		return
	}
	pool, _, ok := strings.Cut(name, "/")
	if !ok {
		pool = state.DefaultPool
	}
	for _, i := range st.Images {
		if i.Pool == pool && i.Trash.Retention > 0 {
			command.SayInTrash(inv, i.Trash, "--image "+name)
		}
	}
}
