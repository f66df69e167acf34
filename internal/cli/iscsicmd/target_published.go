package iscsicmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// fenceTimeout limits the wait for the gateway of a published image.
const fenceTimeout = time.Minute

func newTargetPublishedCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("published", "list and remove the targets of Kubernetes volumes",
		`The CSI driver publishes each attached image as a target for one initiator.
"ashlar target list" and iSCSI discovery do not show these targets.`,
		`  ashlar target published list
  ashlar target published remove default/disk1`,
		newTargetPublishedListCmd(inv), newTargetPublishedRemoveCmd(inv))
}

func newTargetPublishedListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [POOL]", Short: "list the published images",
		Long: `Lists the published images and their initiators. The access "revoked" means
that a removal has not finished.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar target published list
  ashlar target published list default -json`,
		Args: command.Args(0, 1), ValidArgsFunction: inv.CompletePools,
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, a []string) error {
			all, err := conn.PublishedImages(ctx, append(a, "")[0])
			if err != nil {
				return err
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			t := table.New("image", "initiator", "access")
			for _, p := range all {
				access := "read-write"
				if p.Revoked {
					access = "revoked"
				} else if p.ReadOnly {
					access = "read-only"
				}
				t.Add(p.Image, p.Initiator, access)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newTargetPublishedRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove IMAGE", Short: "disconnect and fence the initiator of a published image",
		Long: `Removes the target of a published image, and waits until no gateway can apply
the initiator's writes. The image remains. Use this command if the Kubernetes
cluster is gone. A pod that still uses the image gets I/O errors.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar target published remove disk1
  ashlar target published remove fast/disk2`,
		Args: command.Args(1, 1), ValidArgsFunction: imagecmd.CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			src, err := admin.ParseSource(admin.FullSource(a[0]))
			if err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				ctx, cancel := context.WithTimeout(c.Context(), fenceTimeout)
				defer cancel()
				all, err := conn.PublishedImages(ctx, src.Pool)
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(all, func(p admin.PublishedImage) bool { return p.Image == src.String() }) {
					return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot unpublish %s: the image is not published", src), "`ashlar target published list` lists the published images")
				}
				if err := conn.UnpublishImage(ctx, src.String(), ""); err != nil {
					return err
				}
				inv.Sayf("unpublished %s and fenced its initiator", src)
				return nil
			})
		},
	}
}
