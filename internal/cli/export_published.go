package cli

import (
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

func newExportPublishedCmd(g *global) *cobra.Command {
	return newNoun("published", "list and remove the NFS access to Kubernetes volumes",
		`The CSI driver publishes the directory of a shared volume to each node that uses
it, under a secret path. "ashlar export list" and showmount do not show these.`,
		`  ashlar export published list
  ashlar export published remove kubernetes:/csi/csi-web/data`,
		newExportPublishedListCmd(g), newExportPublishedRemoveCmd(g))
}

func newExportPublishedListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the published directories",
		Long: `Lists the published directories, their nodes, and the addresses from which the
nodes can use them. It does not show the secret paths.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar export published list
  ashlar export published list -json`,
		Args: args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			return g.admin(func(conn *admin.Conn) error {
				all, err := admin.ReadPublishedDirectories(c.Context(), conn)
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
				if g.json {
					return printJSON(g.Out, all)
				}
				g.printTable(t)
				return nil
			})
		},
	}
}

func newExportPublishedRemoveCmd(g *global) *cobra.Command {
	var node string
	c := &cobra.Command{
		Use: "remove VOLUME:/PATH", Short: "disconnect the nodes of a published directory",
		Long: `Ends the access to a published directory. No files are deleted. Use this command
if the Kubernetes cluster is gone. A pod that still uses the directory gets
"Stale file handle".

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar export published remove kubernetes:/csi/csi-web/data
  ashlar export published remove kubernetes:/csi/csi-web/data --node worker1`,
		Args: args(1, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, a []string) error {
			r, err := needRemote(a[0])
			if err != nil {
				return err
			}
			return g.admin(func(conn *admin.Conn) error {
				all, err := admin.ReadPublishedDirectories(c.Context(), conn)
				if err != nil {
					return err
				}
				if !slices.ContainsFunc(all, func(p admin.PublishedDirectory) bool {
					return p.Volume == r.volume && p.Path == path.Join("/", r.name) && (node == "" || node == p.Client)
				}) {
					return hintf(failf(ashlar.NotExist, "cannot unpublish %s: there is no such publication", a[0]), "`ashlar export published list` lists the published directories")
				}
				if err := admin.UnpublishDirectory(c.Context(), conn, r.volume, r.name, node); err != nil {
					return err
				}
				if err = conn.AwaitExports(c.Context()); err == nil {
					g.sayf("unpublished %s", a[0])
				}
				return err
			})
		},
	}
	c.Flags().StringVar(&node, "node", "", "disconnect only this node")
	return c
}
