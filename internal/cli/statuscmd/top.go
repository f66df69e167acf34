package statuscmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/top"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type topOptions struct {
	screen   top.Screen
	interval time.Duration
	once     bool
}

// NewTop returns `ashlar top`.
func NewTop(inv *command.Invocation) *cobra.Command {
	var o topOptions
	c := &cobra.Command{
		Use: "top [" + strings.Join(top.Views, "|") + "]", Short: "watch problems and the load of nodes, disks and clients",
		Long: `Shows a live view of the cluster: first its problems, then the load of nodes,
clients and disks over the last two seconds. The bar graphs cover the last five
minutes. The view keeps running through node failures and leader elections. With
-json, TERM=dumb, or redirected input or output, the command prints one sample
and exits. -json ignores the section and --sort. The load and the events need
administrator rights.

Keys:

  a                show all sections
  p n d c e        show only problems, nodes, disks, clients or events
  j k, arrows      scroll within a single section
  s                change the sort order
  space            pause or resume the display
  q                quit

A gateway is itself a client of the cluster. iSCSI, NFS and S3 traffic therefore appears
twice: under the initiator, NFS client or S3 key, and under the gateway. Set NO_COLOR to turn
colours off.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar top
  ashlar top disks --sort latency
  ashlar top -json`,
		Args: command.Args(0, 1), ValidArgs: top.Views,
		RunE: func(c *cobra.Command, a []string) error {
			o.screen.View, o.screen.Colour = append(a, "all")[0], os.Getenv("NO_COLOR") == ""
			switch {
			case !slices.Contains(top.Views, o.screen.View):
				return cmderr.Usagef("unknown view %q: use one of %s", o.screen.View, strings.Join(top.Views, ", "))
			case !slices.Contains(top.Orders, o.screen.Order):
				return cmderr.Usagef("invalid --sort %q: use one of %s", o.screen.Order, strings.Join(top.Orders, ", "))
			case o.interval < time.Second:
				return cmderr.Usagef("invalid --interval %v: the minimum is 1s", o.interval)
			}
			return inv.Admin(func(a *admin.Conn) error { return runTop(c.Context(), inv, &top.Watcher{Conn: a}, o) })
		},
	}
	c.Flags().StringVar(&o.screen.Order, "sort", top.Orders[0], "sort order: "+strings.Join(top.Orders, ", "))
	c.Flags().DurationVar(&o.interval, "interval", activity.Window, "time between updates")
	c.Flags().BoolVar(&o.once, "once", false, "print one sample and exit, even on a terminal")
	inv.CompleteFlag(c, "sort", cobra.FixedCompletions(top.Orders, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func runTop(ctx context.Context, inv *command.Invocation, w *top.Watcher, o topOptions) error {
	f, err := w.Look(ctx)
	switch in, out := terminalOf(inv.In), terminalOf(inv.Out); {
	case err != nil:
	case inv.JSON:
		err = command.PrintJSON(inv.Out, f)
	case o.once || in == nil || out == nil || os.Getenv("TERM") == "dumb":
		_, err = io.WriteString(inv.Out, o.screen.Text(f))
	default:
		return o.screen.Run(ctx, in, out, f, o.interval, w.Look)
	}
	if err == nil && f.Leader == "" {
		return exit.Error{Code: exit.Unavailable, Err: errors.New("")}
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
