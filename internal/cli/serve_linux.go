package cli

import (
	"context"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/node"
)

type serveOptions struct {
	config   string
	logLevel string
}

func newServeCmd(g *global) *cobra.Command {
	var o serveOptions
	c := &cobra.Command{
		Use:   "serve",
		Short: "run a node: a master, a chunkserver, a gateway, or several of them",
		Long: `Runs the roles that the configuration names until it gets SIGTERM or SIGINT,
then stops cleanly: leadership is handed over and disks are synced. Logs go to
standard error.

The configuration is a TOML file; environment variables ASHLAR_... and then
flags override it. A wrong or unknown setting is refused by line.

  cluster     = "UUID"              every node and file of a cluster names it
  secret_file = "/etc/ashlar/secret"  mode 0600, the same on every node
  name        = "n1"
  listen      = "0.0.0.0:9500"
  advertise   = "10.0.0.1:9500"     default: this node's address in masters
  data        = "/var/lib/ashlar"   identity, certificate and metadata
  rack        = ""                  for pools with failure domain rack
  roles       = ["master", "chunkserver", "gateway"]
  masters     = ["n1=10.0.0.1:9500", "n2=10.0.0.2:9500", "n3=10.0.0.3:9500"]
  pprof       = ""                  host:port of a profiling endpoint

  [[disk]]                          one for each disk
  path    = "/srv/ashlar"
  labels  = ["ssd"]
  reserve = "1GiB"                  kept free; default max(1 GiB, 2 %)

  [gateway]                         targets and exports: "ashlar target", "ashlar export"
  portals  = [":3260"]              where it listens
  announce = []                     what initiators are told of, if not that
  connections = 1  recovery = 0     most of an iSCSI session, highest level
  nfs      = ":2049"                where NFS is served while something is exported
  nfs3     = true                   NFS 3, too: also over UDP, and with portmap at port 111

  [smb]                             without it: as "ashlar smb enable" says
  enabled = true                    whether this gateway runs Samba

  [console]                         in a browser, and metrics: "ashlar console"
  listen    = ":9425"               or "off"; default: beside listen and portals
  read_only = false                 nothing is changed through this node
  certificate = ""  key = ""        PEM files; default: the node's certificate

  [timing]                          the same on every node
  lease = "3s"  renew = "500ms"  dead = "3.5s"  election = "800ms"
  witness = true                    take a process for dead as soon as that is
                                    proven; false where proxies or address
                                    translation stand between nodes

  [pool]                            of a new cluster
  replicas      = 2
  repair_after = "10m"             absence after which copies are made elsewhere

` + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar serve --config /etc/ashlar/ashlar.toml
  ASHLAR_RACK=r2 ashlar serve --pprof 127.0.0.1:6060`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runServe(c.Context(), g, o, overrides(c)) },
	}
	c.Flags().StringVar(&o.config, "config", config.DefaultServeFile, "configuration file")
	c.Flags().StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	for _, s := range config.Settable {
		if s.Key != "cluster" { // --cluster names a cluster for clients
			c.Flags().String(flagName(s.Key), "", s.Help)
		}
	}
	return c
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// overrides returns the settings from the environment, followed by those from flags.
func overrides(c *cobra.Command) []config.Override {
	out := config.FromEnv(os.LookupEnv)
	for _, s := range config.Settable {
		name := flagName(s.Key)
		if f := c.Flags().Lookup(name); f != nil && f.Changed && s.Key != "cluster" {
			out = append(out, config.Override{Key: s.Key, Value: f.Value.String(), Where: "flag --" + name})
		}
	}
	return out
}

func runServe(ctx context.Context, g *global, o serveOptions, over []config.Override) error {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return usagef("--log-level %q: want debug, info, warn or error", o.logLevel)
	}
	c, err := config.LoadServe(o.config, over...)
	if err != nil {
		return err
	}
	return node.Run(ctx, node.Config{
		Serve:    c,
		Version:  thisVersion().Version,
		Logger:   slog.New(slog.NewTextHandler(g.Err, &slog.HandlerOptions{Level: level})),
		Commands: func(n *node.Node) console.Commands { return consoleCommands{n} },
	})
}
