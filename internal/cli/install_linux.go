package cli

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/install"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

// unitFile exists if Ashlar was installed as a package.
const unitFile = "/usr/lib/systemd/system/ashlar.service"

func newInstallCmd(g *global) *cobra.Command {
	var o install.Config
	c := &cobra.Command{
		Use:   "install --name NAME --masters NAME=HOST:PORT,... --disk DIR",
		Short: "write the configuration of a node",
		Long: `Writes ashlar.toml, client.toml and the cluster's secret into a directory.
Nothing is started and no configuration that is there is overwritten.

The first node makes the cluster. Start it; every other node joins by a token:

  n1# ashlar install --name n1 --masters n1=10.0.0.1:9500,n2=10.0.0.2:9500,n3=10.0.0.3:9500 --disk /srv/ashlar
  n1# systemctl enable --now --no-block ashlar
  n1# ashlar node token
  n2# ashlar install --name n2 --disk /srv/ashlar --join ashlar1-...

Until the secret is retired, --join also takes a copy of a node's client.toml
with the secret beside it. No node has to run for that.

` + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar install --name n1 --masters n1=10.0.0.1:9500 --disk /srv/ashlar
  ashlar install --name g1 --join ashlar1-... --addr 10.0.0.9:9500 --gateway
  ashlar install --name n4 --join ashlar1-... --addr 10.0.0.4:9500 --disk /srv/d1 --disk /srv/d2`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runInstall(c.Context(), g, o) },
	}
	f := c.Flags()
	f.StringVar(&o.Name, "name", "", "name of this node")
	f.StringVar(&o.Addr, "addr", "", "host:port others reach this node at (a master: as in --masters)")
	f.StringSliceVar(&o.Masters, "masters", nil, "every master, name=host:port")
	f.StringVar(&o.Join, "join", "", "token of the cluster to join, - to read it; or a node's client.toml")
	f.StringVar(&o.Dir, "dir", filepath.Dir(config.DefaultServeFile), "where to write")
	f.StringVar(&o.Data, "data", "/var/lib/ashlar", "directory of the node's identity and metadata")
	f.StringArrayVar(&o.Disks, "disk", nil, "directory on a disk; repeat for more")
	f.StringVar(&o.Rack, "rack", "", "rack label")
	f.IntVar(&o.Replicas, "replicas", 0, "copies in a new cluster (default 2, or 1 with a single master)")
	f.BoolVar(&o.Gateway, "gateway", false, "also serve iSCSI targets")
	f.StringSliceVar(&o.Portals, "portal", nil, "host:port to serve them at (default "+config.DefaultPortal+")")
	f.StringVar(&o.Volume, "volume", "", "default volume in client.toml")
	return c
}

func runInstall(ctx context.Context, g *global, o install.Config) error {
	if _, err := os.Stat(o.Join); err != nil && (o.Join == "-" || trust.IsToken(o.Join)) {
		if o.Guest, err = g.guest(ctx, o.Join); err != nil {
			return err
		}
	}
	r, err := install.Run(ctx, o)
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, map[string]string{"config": r.ServeFile, "client": r.ClientFile, "secret": r.SecretFile, "cluster": r.Cluster.String()})
	}
	start := "ashlar serve --config " + r.ServeFile
	if _, err := os.Stat(unitFile); err == nil && r.ServeFile == config.DefaultServeFile {
		start = "systemctl enable --now --no-block ashlar"
	}
	g.sayf("cluster %s\nwritten: %s, %s and %s\nnext: %s", r.Cluster, r.ServeFile, r.ClientFile, r.SecretFile, start)
	if o.Join == "" {
		g.sayf("then, for each other machine: `ashlar node token` here, and `ashlar install --join TOKEN` there")
	}
	return nil
}
