package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/top"
)

type topOptions struct {
	screen   top.Screen
	interval time.Duration
	once     bool
}

func newTopCmd(g *global) *cobra.Command {
	var o topOptions
	c := &cobra.Command{
		Use: "top [" + strings.Join(top.Views, "|") + "]", Short: "watch what is wrong, and what nodes, disks and clients do",
		Long: `Shows problems first, then what nodes, clients and disks have done in the last two
seconds; the bars are the last five minutes. It goes on while nodes and leaders
come and go. Without a terminal, and with -json, it prints once.

  a p n d c e      all; only problems, nodes, disks, clients or events
  j k, arrows      scroll in one of those
  s                sort by something else
  space            hold the picture
  q                end

A gateway is a client, too: what it does for initiators and clients of NFS is
shown for them and for it. With NO_COLOR set there are no colours.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar top
  ashlar top disks --sort latency
  ashlar top -json`,
		Args: args(0, 1), ValidArgs: top.Views,
		RunE: func(c *cobra.Command, a []string) error {
			o.screen.View, o.screen.Colour = append(a, "all")[0], os.Getenv("NO_COLOR") == ""
			switch {
			case !slices.Contains(top.Views, o.screen.View):
				return usagef("%q: want one of %s", o.screen.View, strings.Join(top.Views, ", "))
			case !slices.Contains(top.Orders, o.screen.Order):
				return usagef("--sort %q: want one of %s", o.screen.Order, strings.Join(top.Orders, ", "))
			case o.interval < time.Second:
				return usagef("--interval %v: want 1s or more", o.interval)
			}
			return g.admin(func(a *admin.Conn) error { return runTop(c.Context(), g, &top.Watcher{Conn: a}, o) })
		},
	}
	c.Flags().StringVar(&o.screen.Order, "sort", top.Orders[0], "by "+strings.Join(top.Orders, ", "))
	c.Flags().DurationVar(&o.interval, "interval", activity.Window, "how often the cluster is asked")
	c.Flags().BoolVar(&o.once, "once", false, "print once, on a terminal too")
	g.completeFlag(c, "sort", cobra.FixedCompletions(top.Orders, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func runTop(ctx context.Context, g *global, w *top.Watcher, o topOptions) error {
	f, err := w.Look(ctx)
	switch in, out := terminalOf(g.In), terminalOf(g.Out); {
	case err != nil:
	case g.json:
		err = printJSON(g.Out, f)
	case o.once || in == nil || out == nil || os.Getenv("TERM") == "dumb":
		_, err = io.WriteString(g.Out, o.screen.Text(f))
	default:
		return o.screen.Run(ctx, in, out, f, o.interval, w.Look)
	}
	if err == nil && f.Leader == "" {
		return exitError{exitUnavailable, errors.New("")}
	}
	return err
}

// terminalOf returns a stream that is a terminal, nil for any other.
func terminalOf(stream any) *os.File {
	if f, ok := stream.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}
