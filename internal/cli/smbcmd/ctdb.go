package smbcmd

import (
	"cmp"
	"context"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/ctdb"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewCTDB offers the commands of ctdb(1) for nodes and addresses.
func NewCTDB(inv *command.Invocation) *cobra.Command {
	none := command.Args(0, 0)
	c := command.NewGroup("ctdb", "manage gateways and floating addresses with ctdb-compatible commands",
		`Provides some node and address commands of ctdb(1), in its output format. They
work on Ashlar's gateways and floating addresses, and do not contact a CTDB
daemon.

Each gateway appears as a CTDB node. A gateway that serves SMB has the same node
number (PNN) as in the output of ctdb(1) on that gateway. Run "ashlar ctdb
status" to list the numbers.

Without -n, "disable", "enable", "nodestatus" and "pnn" apply to the gateway on
this machine.`,
		`  ashlar ctdb status
  ashlar ctdb ip all`,
		ctdbCmd(inv, "status", "show the state of all gateways",
			`Shows the node number, address and state of every gateway.`,
			"ashlar ctdb status", none, ctdbStatus),
		ctdbCmd(inv, "nodestatus [all|PNN,...]", "show the state of selected gateways, and exit with their state flags",
			`Shows the state of the given gateways, or of the gateway on this machine.

The exit status is 0 if all selected gateways are healthy and enabled. Otherwise
it is the bitwise OR of their CTDB state flags.`,
			"ashlar ctdb nodestatus all", command.Args(0, 1), ctdbNodeStatus),
		ctdbCmd(inv, "pnn", "show the node number (PNN) of the gateway on this machine",
			`Prints the node number of the gateway on this machine.`,
			"ashlar ctdb pnn", none, ctdbPNN),
		ctdbCmd(inv, "leader", "show the node number (PNN) of the leader",
			`Prints the node number of the gateway on the leading master's node, or else of
the first active gateway.`,
			"ashlar ctdb leader", none, ctdbLeader),
		ctdbCmd(inv, "ip [all]", "show which gateway holds each floating address",
			`Lists each floating address with its gateway's node number, or -1.`,
			"ashlar ctdb ip all", command.Args(0, 1), ctdbIP),
		ctdbCmd(inv, "listnodes", "list the fixed addresses of the gateways",
			`Lists the fixed address of each gateway.`,
			"ashlar ctdb listnodes", none, ctdbListNodes),
		ctdbCmd(inv, "ping", "check that the gateways respond",
			`Sends a request to every gateway, or to the gateway that you select with -n, and
reports the response time.`,
			"ashlar ctdb ping", none, ctdbPing),
		ctdbCmd(inv, "moveip ADDRESS PNN", "move a floating address to a gateway",
			`Moves a floating address to the gateway with the node number PNN, like "ashlar
address move".`,
			"ashlar ctdb moveip 192.0.2.100 1", command.Args(2, 2), ctdbMoveIP),
		ctdbCmd(inv, "disable [PNN]", "disable a gateway, so that it gives up its floating addresses",
			`Drains a gateway, like "ashlar gateway drain". If the gateway responds, the
command waits only for its floating addresses.`,
			"ashlar ctdb disable -n 1", command.Args(0, 1), ctdbDisable(true)),
		ctdbCmd(inv, "enable [PNN]", "enable a disabled gateway",
			`Returns a disabled gateway to service, like "ashlar gateway undrain".`,
			"ashlar ctdb enable -n 1", command.Args(0, 1), ctdbDisable(false)))
	f := c.PersistentFlags()
	f.StringP("node", "n", "", "node number (PNN) of the gateway to which the command applies")
	f.BoolP("machine-parsable", "X", false, "separate the output fields with |")
	f.BoolP("machine-readable", "Y", false, "separate the output fields with a colon")
	f.StringP("separator", "x", "", "separate the output fields with this string")
	f.BoolP("verbose", "v", false, "also show the network interface of each address")
	f.UintP("timelimit", "t", 0, "fail after this number of seconds")
	f.UintP("maxruntime", "T", 0, "same as --timelimit")
	f.StringP("debug", "d", "", "accepted for compatibility with ctdb; has no effect")
	return c
}

// ctdbFunc runs a subcommand of ctdb.
type ctdbFunc func(ctx context.Context, n *ctdb.Nodes, args []string) error

// CTDBHelp ends the description of every subcommand.
const CTDBHelp = `This command imitates the ctdb(1) command of the same name. Each gateway appears
as a CTDB node with a node number (PNN). No CTDB daemon is contacted.

`

func ctdbCmd(inv *command.Invocation, use, short, long, example string, count cobra.PositionalArgs, run ctdbFunc) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: count,
		Long:    long + "\n\n" + CTDBHelp + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: "  " + example + "\n  " + example + " -json",
		RunE: func(c *cobra.Command, a []string) error {
			ctx := c.Context()
			for _, name := range []string{"timelimit", "maxruntime"} {
				if seconds, _ := c.Flags().GetUint(name); seconds > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, time.Duration(min(seconds, math.MaxInt32))*time.Second)
					defer cancel()
				}
			}
			flag := func(name string) string { return c.Flag(name).Value.String() }
			o := ctdb.Options{Node: flag("node"), Separator: flag("separator"), Verbose: flag("verbose") == "true", JSON: inv.JSON, Out: inv.Out, Err: inv.Err}
			if flag("machine-parsable") == "true" {
				o.Separator = "|"
			} else if flag("machine-readable") == "true" {
				o.Separator = cmp.Or(o.Separator, ":") // as ctdb(1) says; ctdb 4.17 prints |
			}
			return inv.Session(ctx, func(s *client.Client) error {
				n, err := ctdb.Load(ctx, s.Admin(), o)
				if err != nil {
					return err
				}
				return run(ctx, n, a)
			})
		},
	}
}

func ctdbStatus(ctx context.Context, n *ctdb.Nodes, _ []string) error { return n.Status(ctx) }

func ctdbLeader(ctx context.Context, n *ctdb.Nodes, _ []string) error { return n.Leader(ctx) }

func ctdbPing(ctx context.Context, n *ctdb.Nodes, _ []string) error { return n.Ping(ctx) }

func ctdbPNN(_ context.Context, n *ctdb.Nodes, _ []string) error { return n.PNN() }

func ctdbListNodes(_ context.Context, n *ctdb.Nodes, _ []string) error { return n.ListNodes() }

func ctdbNodeStatus(ctx context.Context, n *ctdb.Nodes, a []string) error {
	flags, err := n.NodeStatus(ctx, strings.Join(a, ""))
	if err == nil && flags != 0 {
		return exit.Error{Code: flags, Err: command.ErrReported}
	}
	return err
}

func ctdbIP(ctx context.Context, n *ctdb.Nodes, a []string) error {
	if len(a) > 0 && a[0] != "all" {
		return cmderr.Usagef("invalid argument %q: give `all` or no argument", a[0])
	}
	return n.IP(ctx, len(a) > 0)
}

func ctdbMoveIP(ctx context.Context, n *ctdb.Nodes, a []string) error {
	addr, err := address.ParseAddr(a[0])
	if err != nil {
		return exit.Error{Code: exit.Usage, Err: err}
	}
	return gatewaycmd.AddressHint(n.MoveIP(ctx, addr, a[1]))
}

func ctdbDisable(disabled bool) ctdbFunc {
	return func(ctx context.Context, n *ctdb.Nodes, a []string) error {
		return n.SetDisabled(ctx, strings.Join(a, ""), disabled)
	}
}
