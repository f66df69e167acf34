package nfscmd

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newExportPublishedCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("published", "list and remove the NFS access to Kubernetes volumes",
		`The CSI driver publishes the directory of a shared volume to each node that uses
it, under a secret path. "ashlar export list" and showmount do not show these.`,
		`  ashlar export published list
  ashlar export published remove kubernetes:/csi/csi-web/data`,
		newExportPublishedListCmd(inv), newExportPublishedRemoveCmd(inv))
}

func newExportPublishedListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the published directories",
		Long: `Lists the published directories, their nodes, and the addresses from which the
nodes can use them. It does not show the secret paths.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar export published list
  ashlar export published list -json`,
		Args: command.Args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: inv.RunAdmin(func(ctx context.Context, conn *admin.Conn, _ []string) error {
			all, err := admin.ReadPublishedDirectories(ctx, conn)
			if err != nil {
				return err
			}
			t := table.New("directory", "node", "access", "from")
			for i, p := range all {
				all[i].Secret = ""
				access, from := "read-only", []string(nil)
				for _, r := range p.Rules {
					if from = append(from, r.To); !r.ReadOnly {
						access = "read-write"
					}
				}
				t.Add(p.Volume+":"+p.Path, p.Client, access, strings.Join(from, ","))
			}
			if inv.JSON {
				return command.PrintJSON(inv.Out, all)
			}
			inv.PrintTable(t)
			return nil
		}),
	}
}

func newExportPublishedRemoveCmd(inv *command.Invocation) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use: "remove VOLUME:/PATH", Short: "disconnect the nodes of a published directory",
		Long: `Ends the access to a published directory. No files are deleted. Use this command
if the Kubernetes cluster is gone. A pod that still uses the directory gets
"Stale file handle".

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar export published remove kubernetes:/csi/csi-web/data
  ashlar export published remove kubernetes:/csi/csi-web/data --node worker1`,
		Args: command.Args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, a []string) error {
			r, err := command.NeedVolumePath(a[0])
			if err != nil {
				return err
			}
			return inv.Admin(func(conn *admin.Conn) error {
				all, err := admin.ReadPublishedDirectories(c.Context(), conn)
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(all, func(p admin.PublishedDirectory) bool {
					return p.Volume == r.Volume && p.Path == path.Join("/", r.Name) && (node == "" || node == p.Client)
				}) {
					return cmderr.Hintf(command.Failf(ashlar.NotExist, "cannot unpublish %s: there is no such publication", a[0]), "`ashlar export published list` lists the published directories")
				}
				if err := admin.UnpublishDirectory(c.Context(), conn, r.Volume, r.Name, node); err != nil {
					return err
				}
				if err = conn.AwaitExports(c.Context()); err == nil {
					inv.Sayf("unpublished %s", a[0])
				}
				return err
			})
		},
	}
	c.Flags().StringVar(&node, "node", "", "disconnect only this node")
	return c
}
