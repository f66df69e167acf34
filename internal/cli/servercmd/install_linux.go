package servercmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/clustercmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/install"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

// unitFile exists if Ashlar was installed as a package.
const unitFile = "/usr/lib/systemd/system/ashlar.service"

// NewInstall returns `ashlar install`.
func NewInstall(inv *command.Invocation) *cobra.Command {
	var o install.Config
	c := &cobra.Command{
		Use:   "install --name NAME --masters NAME=HOST:PORT,... --disk DIR",
		Short: "write the configuration files of a new node",
		Long: `Writes the files of a new node into a directory: ashlar.toml, client.toml and
the cluster secret. It neither starts the node nor overwrites an existing
ashlar.toml or secret.

Installing the first node creates the cluster. Start that node, and then create
a join token on it for each additional node:

  n1# ashlar install --name n1 --masters n1=10.0.0.1:9500,n2=10.0.0.2:9500,n3=10.0.0.3:9500 --disk /srv/ashlar
  n1# systemctl enable --now --no-block ashlar
  n1# ashlar node token
  n2# ashlar install --name n2 --disk /srv/ashlar --join ashlar1-...

Instead of a token, you can give --join a copy of an existing node's
client.toml, with the secret file in the same directory. This method works even
when no node is running. But a cluster retires its secret as soon as its running
nodes have certificates, unless you install the first node with --keep-secret.

--join refuses the name of a running node, but without a leader it knows only
the masters. The command checks the node's directories, ports and host names, as
"ashlar doctor" does. It prints a warning for each fault, such as a disk
directory on the root file system.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar install --name n1 --masters n1=10.0.0.1:9500 --disk /srv/ashlar
  ashlar install --name g1 --join ashlar1-... --addr 10.0.0.9:9500 --gateway
  ashlar install --name n4 --join ashlar1-... --addr 10.0.0.4:9500 --disk /srv/d1 --disk /srv/d2`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runInstall(c.Context(), inv, o) },
	}
	f := c.Flags()
	f.StringVar(&o.Name, "name", "", "name of this node")
	f.StringVar(&o.Addr, "addr", "", "host:port at which other machines reach this node (for a master, default: its address in --masters)")
	f.StringSliceVar(&o.Masters, "masters", nil, "all masters of a new cluster, as name=host:port, separated by commas")
	f.StringVar(&o.ClusterID, "cluster-id", "", "with --masters, the ID of a cluster that you restore from a metadata backup")
	f.StringVar(&o.Join, "join", "", "join token, - to read the token from standard input, or a node's client.toml")
	f.StringVar(&o.Dir, "dir", filepath.Dir(config.DefaultServeFile), "directory for the configuration files")
	f.StringVar(&o.Data, "data", config.DefaultDataDir, "data directory, which holds the node's identity and metadata")
	f.StringArrayVar(&o.Disks, "disk", nil, "directory in which to store file and image data, one per disk; may be repeated")
	f.StringVar(&o.Rack, "rack", "", "name of this node's rack, for pools with the failure domain rack")
	f.IntVar(&o.Replicas, "replicas", 0, "number of replicas in a new cluster (default: one for each node with a disk, up to 3)")
	f.BoolVar(&o.Gateway, "gateway", false, "make this node a gateway, which can serve iSCSI, NFS, SMB and S3")
	f.StringSliceVar(&o.Portals, "portal", nil, "host:port on which the gateway serves iSCSI; implies --gateway (default "+config.DefaultPortal+")")
	f.BoolVar(&o.KeepSecret, "keep-secret", false, "accept the cluster secret until you run \"ashlar trust retire-secret\", so that more nodes can join with it")
	f.StringVar(&o.Volume, "volume", "", "default volume to write into client.toml, unless that file exists")
	return c
}

func runInstall(ctx context.Context, inv *command.Invocation, o install.Config) error {
	if _, err := os.Stat(o.Join); err != nil && (o.Join == "-" || trust.IsToken(o.Join)) {
		if o.Joiner, err = clustercmd.ReadToken(ctx, inv, o.Join); err != nil {
			return err
		}
	}
	missing := slices.DeleteFunc(slices.Clone(o.Disks), func(dir string) bool {
		_, err := os.Stat(dir)
		return err == nil
	})
	r, err := install.Run(ctx, o)
	if err != nil {
		return err
	}
	for _, dir := range missing {
		fmt.Fprintf(inv.Err, "ashlar: created the disk directory %s, which did not exist\n", dir)
	}
	for _, w := range r.Warnings {
		fmt.Fprintf(inv.Err, "ashlar: warning: %s\n  next: %s\n", ashlar.Escaped(w.What), ashlar.Escaped(w.Next))
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, map[string]string{"config": r.ServeFile, "client": r.ClientFile, "secret": r.SecretFile, "cluster": r.Cluster.String()})
	}
	start := "ashlar serve --config " + r.ServeFile
	if _, err := os.Stat(unitFile); err == nil && r.ServeFile == config.DefaultServeFile {
		start = "systemctl enable --now --no-block ashlar"
	}
	written := slices.DeleteFunc([]string{r.ServeFile, r.ClientFile, r.SecretFile}, func(file string) bool { return slices.Contains(r.Kept, file) })
	inv.Sayf("cluster %s\nwritten: %s", r.Cluster, listFiles(written))
	if len(r.Kept) > 0 {
		inv.Sayf("kept unchanged: %s", listFiles(r.Kept))
	}
	inv.Sayf("next: %s", start)
	if o.Join == "" {
		inv.Sayf("to add another machine: run `ashlar node token` here, then `ashlar install --join TOKEN` on that machine")
	}
	return nil
}

// listFiles joins one or more names as "a, b and c".
func listFiles(names []string) string {
	last := len(names) - 1
	if last == 0 {
		return names[0]
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}
