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

// newServeCmd returns `ashlar serve`. newRoot builds the commands that the node's console runs.
func newServeCmd(g *global, newRoot func(*global) *cobra.Command) *cobra.Command {
	var o serveOptions
	c := &cobra.Command{
		Use:   "serve",
		Short: "run a node (master, chunkserver, gateway, or a combination)",
		Long: `Runs a node with its configured roles, and as a master after "ashlar node add".
It logs to standard error. On SIGTERM or SIGINT, the node stops cleanly: it
hands over leadership and syncs its disks.

"ashlar install" creates the TOML configuration file. The node reads the file
only at startup. Environment variables (ASHLAR_NAME, ASHLAR_LISTEN and so on)
override the file, and flags override both. If a setting in the file is invalid
or unknown, the node names it and does not start.

` + settingsHelp() + exits(exitOK, exitFailed, exitUsage),
		Example: `  ashlar serve --config /etc/ashlar/ashlar.toml
  ASHLAR_RACK=r2 ashlar serve --pprof 127.0.0.1:6060`,
		Args: args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runServe(c.Context(), g, o, overrides(c), newRoot) },
	}
	c.Flags().StringVar(&o.config, "config", config.DefaultServeFile, "path of the configuration file")
	c.Flags().StringVar(&o.logLevel, "log-level", "info", "lowest level to log: debug, info, warn or error")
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

func runServe(ctx context.Context, g *global, o serveOptions, over []config.Override, newRoot func(*global) *cobra.Command) error {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return usagef("invalid --log-level %q: must be debug, info, warn or error", o.logLevel)
	}
	log := slog.New(slog.NewTextHandler(g.Err, &slog.HandlerOptions{Level: level}))
	if node.AwaitUnlocked(ctx, log, o.config, over) != nil {
		return nil // the node was stopped while it waited
	}
	c, err := config.LoadServe(o.config, over...)
	if err != nil {
		return err
	}
	return node.Run(ctx, node.Config{
		Serve:    c,
		Version:  thisVersion().Version,
		Logger:   log,
		Commands: func(n *node.Node) console.Commands { return newConsoleCommands(n, newRoot) },
	})
}
