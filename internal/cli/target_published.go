package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// fenceTimeout limits the wait for the gateway of a published image.
const fenceTimeout = time.Minute

func newTargetPublishedCmd(g *global) *cobra.Command {
	return newNoun("published", "list and remove the targets of Kubernetes volumes",
		`The CSI driver publishes each attached image as a target for one initiator.
"ashlar target list" and iSCSI discovery do not show these targets.`,
		`  ashlar target published list
  ashlar target published remove default/disk1`,
		newTargetPublishedListCmd(g), newTargetPublishedRemoveCmd(g))
}

func newTargetPublishedListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list [POOL]", Short: "list the published images",
		Long: `Lists the published images and their initiators. The access "revoked" means
that a removal has not finished.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar target published list
  ashlar target published list default -json`,
		Args: args(0, 1), ValidArgsFunction: g.completePools,
		RunE: func(c *cobra.Command, a []string) error {
			return g.admin(func(conn *admin.Conn) error {
				all, err := conn.PublishedImages(c.Context(), append(a, "")[0])
				if err != nil {
					return err
				}
				if g.json {
					return printJSON(g.Out, all)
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
				g.printTable(t)
				return nil
			})
		},
	}
}

func newTargetPublishedRemoveCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "remove IMAGE", Short: "disconnect and fence the initiator of a published image",
		Long: `Removes the target of a published image, and waits until no gateway can apply
the initiator's writes. The image remains. Use this command if the Kubernetes
cluster is gone. A pod that still uses the image gets I/O errors.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar target published remove disk1
  ashlar target published remove fast/disk2`,
		Args: args(1, 1), ValidArgsFunction: g.completeImages,
		RunE: func(c *cobra.Command, a []string) error {
			src, err := admin.ParseSource(admin.FullSource(a[0]))
			if err != nil {
				return err
			}
			return g.admin(func(conn *admin.Conn) error {
				ctx, cancel := context.WithTimeout(c.Context(), fenceTimeout)
				defer cancel()
				all, err := conn.PublishedImages(ctx, src.Pool)
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(all, func(p admin.PublishedImage) bool { return p.Image == src.String() }) {
					return hintf(failf(ashlar.NotExist, "cannot unpublish %s: the image is not published", src), "`ashlar target published list` lists the published images")
				}
				if err := conn.UnpublishImage(ctx, src.String(), ""); err != nil {
					return err
				}
				g.sayf("unpublished %s and fenced its initiator", src)
				return nil
			})
		},
	}
}
