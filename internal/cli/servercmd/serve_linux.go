package servercmd

import (
	"context"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/forms"
	"github.com/ashlarfs/ashlar/internal/cli/versioncmd"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/node"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type serveOptions struct {
	config   string
	logLevel string
}

// NewServe returns `ashlar serve`. newRoot builds the commands that the node's console runs.
func NewServe(inv *command.Invocation, newRoot func(*command.Invocation) *cobra.Command) *cobra.Command {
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

` + SettingsHelp() + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: `  ashlar serve --config /etc/ashlar/ashlar.toml
  ASHLAR_RACK=r2 ashlar serve --pprof 127.0.0.1:6060`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error { return runServe(c.Context(), inv, o, overrides(c), newRoot) },
	}
	c.Flags().StringVar(&o.config, "config", config.DefaultServeFile, "path of the configuration file")
	c.Flags().StringVar(&o.logLevel, "log-level", "info", "lowest level to log: debug, info, warn or error")
	for _, s := range config.Settable {
		if s.Key != "cluster" { // --cluster names a cluster for clients
			c.Flags().String(FlagName(s.Key), "", s.Help)
		}
	}
	return c
}

// FlagName returns the flag of `ashlar serve` for a configuration key.
func FlagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// overrides returns the settings from the environment, followed by those from flags.
func overrides(c *cobra.Command) []config.Override {
	out := config.FromEnv(os.LookupEnv)
	for _, s := range config.Settable {
		name := FlagName(s.Key)
		if f := c.Flags().Lookup(name); f != nil && f.Changed && s.Key != "cluster" {
			out = append(out, config.Override{Key: s.Key, Value: f.Value.String(), Where: "flag --" + name})
		}
	}
	return out
}

func runServe(ctx context.Context, inv *command.Invocation, o serveOptions, over []config.Override, newRoot func(*command.Invocation) *cobra.Command) error {
	var level slog.Level
	if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
		return cmderr.Usagef("invalid --log-level %q: must be debug, info, warn or error", o.logLevel)
	}
	log := slog.New(slog.NewTextHandler(inv.Err, &slog.HandlerOptions{Level: level}))
	if node.AwaitUnlocked(ctx, log, o.config, over) != nil {
		return nil // the node was stopped while it waited
	}
	c, err := config.LoadServe(o.config, over...)
	if err != nil {
		return err
	}
	return node.Run(ctx, node.Config{
		Serve:    c,
		Version:  versioncmd.Current().Version,
		Logger:   log,
		Commands: func(n *node.Node) console.Commands { return forms.NewCommands(n, newRoot) },
	})
}

// SettingsHelp is the part of `serve --help` that lists the keys of ashlar.toml.
func SettingsHelp() string {
	var entries []command.HelpEntry
	for _, s := range config.NodeSettings {
		def := " Required."
		if s.Default != "" {
			def = " Default: " + s.Default + "."
		}
		entries = append(entries, command.HelpEntry{Term: s.Key + " (" + s.Type + ")", Doc: s.Doc + def})
	}
	return command.HelpList("Settings (timing.lease means the key lease in the section [timing]):", entries)
}
