package cli

import (
	"cmp"
	"context"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/ctdb"
)

// newCtdbCmd offers the commands of ctdb(1) for nodes and addresses.
func newCtdbCmd(g *global) *cobra.Command {
	none := args(0, 0)
	c := newNoun("ctdb", "gateways and floating addresses, in the words of ctdb",
		`Says of gateways what ctdb says of its nodes, as ctdb prints it. The number of a node (PNN) is
one below that of the gateway's port group, and stays the same. No real CTDB is asked.
Without -n a command is for the node on this machine; ip and ping are for all.`,
		`  ashlar ctdb status
  ashlar ctdb ip`,
		ctdbCmd(g, "status", "show the state of the nodes", "ashlar ctdb status", none, ctdbStatus),
		ctdbCmd(g, "nodestatus [all|PNN,...]", "show the state of some nodes, and exit with the sum of their flags", "ashlar ctdb nodestatus all", args(0, 1), ctdbNodeStatus),
		ctdbCmd(g, "pnn", "show the number of this node", "ashlar ctdb pnn", none, ctdbPNN),
		ctdbCmd(g, "leader", "show the number of the node that leads", "ashlar ctdb leader", none, ctdbLeader),
		ctdbCmd(g, "ip [all]", "show which node has which address", "ashlar ctdb ip all", args(0, 1), ctdbIP),
		ctdbCmd(g, "listnodes", "show the nodes' own addresses", "ashlar ctdb listnodes", none, ctdbListNodes),
		ctdbCmd(g, "ping", "ask every node for an answer", "ashlar ctdb ping", none, ctdbPing),
		ctdbCmd(g, "moveip ADDRESS PNN", "have an address be at a node", "ashlar ctdb moveip 192.0.2.100 1", args(2, 2), ctdbMoveIP),
		ctdbCmd(g, "disable [PNN]", "have a node serve nobody", "ashlar ctdb disable -n 1", args(0, 1), ctdbDisable(true)),
		ctdbCmd(g, "enable [PNN]", "have a node serve again", "ashlar ctdb enable -n 1", args(0, 1), ctdbDisable(false)))
	f := c.PersistentFlags()
	f.StringP("node", "n", "", "number of the node that is meant")
	f.BoolP("machine-parsable", "X", false, "print fields between |")
	f.BoolP("machine-readable", "Y", false, "print fields between :")
	f.StringP("separator", "x", "", "print fields between these")
	f.BoolP("verbose", "v", false, "show the interfaces of addresses")
	f.UintP("timelimit", "t", 0, "fail after so many seconds")
	f.UintP("maxruntime", "T", 0, "the same")
	f.StringP("debug", "d", "", "has no effect")
	return c
}

// ctdbFunc runs a subcommand of ctdb.
type ctdbFunc func(ctx context.Context, n *ctdb.Nodes, args []string) error

func ctdbCmd(g *global, use, short, example string, count cobra.PositionalArgs, run ctdbFunc) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: count,
		Long:    strings.ToUpper(short[:1]) + short[1:] + ", as ctdb does.\n\n" + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: "  " + example + "\n  ashlar gateway list",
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
			o := ctdb.Options{Node: flag("node"), Separator: flag("separator"), Verbose: flag("verbose") == "true", JSON: g.json, Out: g.Out, Err: g.Err}
			if flag("machine-parsable") == "true" {
				o.Separator = "|"
			} else if flag("machine-readable") == "true" {
				o.Separator = cmp.Or(o.Separator, ":") // as ctdb(1) says; ctdb 4.17 prints |
			}
			return g.session(ctx, func(s *client.Client) error {
				n, err := ctdb.Load(ctx, s.Admin(), o)
				if err != nil {
					return err
				}
				return run(ctx, n, a)
			})
		},
	}
}

func ctdbStatus(ctx context.Context, n *ctdb.Nodes, _ []string) error  { return n.Status(ctx) }
func ctdbLeader(ctx context.Context, n *ctdb.Nodes, _ []string) error  { return n.Leader(ctx) }
func ctdbPing(ctx context.Context, n *ctdb.Nodes, _ []string) error    { return n.Ping(ctx) }
func ctdbPNN(_ context.Context, n *ctdb.Nodes, _ []string) error       { return n.PNN() }
func ctdbListNodes(_ context.Context, n *ctdb.Nodes, _ []string) error { return n.ListNodes() }

func ctdbNodeStatus(ctx context.Context, n *ctdb.Nodes, a []string) error {
	flags, err := n.NodeStatus(ctx, strings.Join(a, ""))
	if err == nil && flags != 0 {
		return exitError{flags, errSaid}
	}
	return err
}

func ctdbIP(ctx context.Context, n *ctdb.Nodes, a []string) error {
	if len(a) > 0 && a[0] != "all" {
		return usagef("%q: want all, or nothing", a[0])
	}
	return n.IP(ctx, len(a) > 0)
}

func ctdbMoveIP(ctx context.Context, n *ctdb.Nodes, a []string) error {
	addr, err := address.ParseAddr(a[0])
	if err != nil {
		return exitError{exitUsage, err}
	}
	return addressHint(n.MoveIP(ctx, addr, a[1]))
}

func ctdbDisable(disabled bool) ctdbFunc {
	return func(ctx context.Context, n *ctdb.Nodes, a []string) error {
		return n.SetDisabled(ctx, strings.Join(a, ""), disabled)
	}
}
