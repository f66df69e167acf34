package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// newCtdbCmd is the part of ctdb(1) that has to do with nodes and their addresses, for those
// who know it and scripts that read it.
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

// ctdbNodes are the gateways by their numbers.
type ctdbNodes struct {
	*client.Client
	all []client.GatewayInfo

	node      string // that -n names, or else that of this machine; "" if it is none
	named     string // that -n names, "" if it is not given
	separator string // of fields; "" is for people
	verbose   bool
}

// ctdbCmd makes a command that is given the nodes.
func ctdbCmd(g *global, use, short, example string, count cobra.PositionalArgs, f func(context.Context, *global, *ctdbNodes, []string) error) *cobra.Command {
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
			return g.session(ctx, func(s *client.Client) error {
				all, err := s.GatewayInfos(ctx)
				if err != nil {
					return err
				}
				slices.SortFunc(all, func(a, b client.GatewayInfo) int { return pnn(&a) - pnn(&b) })
				flag := func(name string) string { return c.Flag(name).Value.String() }
				n := &ctdbNodes{Client: s, all: all, node: flag("node"), separator: flag("separator"), verbose: flag("verbose") == "true"}
				if flag("machine-parsable") == "true" {
					n.separator = "|"
				} else if flag("machine-readable") == "true" {
					n.separator = cmp.Or(n.separator, ":") // as ctdb(1) says; ctdb 4.17 prints |
				}
				if n.named = n.node; n.node == "" {
					n.node = n.own(ctx)
				} else if _, err := n.some(""); err != nil {
					return err
				}
				return f(ctx, g, n, a)
			})
		},
	}
}

func pnn(o *client.GatewayInfo) int { return int(o.Port) - 1 }

// find returns the node of a number; for "" that which is meant.
func (n *ctdbNodes) find(number string) (*client.GatewayInfo, error) {
	number = cmp.Or(number, n.node)
	for i := range n.all {
		if o := &n.all[i]; strconv.Itoa(pnn(o)) == number {
			return o, nil
		}
	}
	if number == "" {
		return nil, usagef("this machine is no gateway: name one by -n PNN")
	}
	return nil, hintf(ashlar.E("node", ashlar.NotExist, number, nil), "`ashlar ctdb status` shows the numbers there are")
}

// some returns the nodes of a list as find takes them, or of the word all.
func (n *ctdbNodes) some(list string) (out []client.GatewayInfo, err error) {
	if list = cmp.Or(list, n.node); list == "all" {
		return n.all, nil
	}
	for number := range strings.SplitSeq(list, ",") {
		o, err := n.find(number)
		if err != nil {
			return nil, err
		}
		out = append(out, *o)
	}
	return out, nil
}

// number returns that of a gateway, -1 for none.
func (n *ctdbNodes) number(name string) int {
	if i := slices.IndexFunc(n.all, func(o client.GatewayInfo) bool { return o.Name == name }); i >= 0 {
		return pnn(&n.all[i])
	}
	return -1
}

// row prints fields for programs.
func (n *ctdbNodes) row(g *global, fields ...any) {
	for _, f := range fields {
		fmt.Fprintf(g.Out, "%s%v", n.separator, f)
	}
	g.sayf("%s", n.separator)
}

// own returns the number of the first node on this machine, "" if there is none.
func (n *ctdbNodes) own(ctx context.Context) string {
	own, _ := net.InterfaceAddrs() // without them none is
	for i := range n.all {
		addrs, _ := net.DefaultResolver.LookupHost(ctx, host(&n.all[i])) // likewise
		for _, addr := range addrs {
			if slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), addr+"/") }) {
				return strconv.Itoa(pnn(&n.all[i]))
			}
		}
	}
	return ""
}

// host returns the address that other nodes reach a node at.
func host(o *client.GatewayInfo) string {
	h, _, err := net.SplitHostPort(o.Addr)
	if err != nil {
		return o.Addr
	}
	return h
}

func ctdbListNodes(_ context.Context, g *global, n *ctdbNodes, _ []string) error {
	out := []string{}
	for i := range n.all {
		out = append(out, host(&n.all[i]))
	}
	if g.json {
		return printJSON(g.Out, out)
	}
	for i, h := range out {
		if n.separator != "" {
			n.row(g, pnn(&n.all[i]), h)
		} else {
			g.sayf("%s", h)
		}
	}
	return nil
}

func ctdbPing(ctx context.Context, g *global, n *ctdbNodes, _ []string) error {
	nodes, err := n.some(cmp.Or(n.named, "all"))
	if err != nil {
		return err
	}
	silent := 0
	for i := range nodes {
		o, began := &nodes[i], time.Now()
		actx, cancel := context.WithTimeout(ctx, time.Second)
		var r wire.TargetSessions
		err := n.Ask(actx, o.Addr, &wire.ListTargetSessions{}, &r)
		cancel()
		if err != nil {
			silent++
			fmt.Fprintf(g.Err, "Unable to get ping response from node %d\n", pnn(o))
			continue
		}
		g.sayf("response from %d time=%.6f sec  (%d clients)", pnn(o), time.Since(began).Seconds(), len(o.Sessions))
	}
	if silent > 0 {
		return exitError{exitFailed, fmt.Errorf("%d nodes do not answer", silent)}
	}
	return nil
}

func ctdbMoveIP(ctx context.Context, g *global, n *ctdbNodes, a []string) error {
	addr, err := address.ParseAddr(a[0])
	if err != nil {
		return exitError{exitUsage, err}
	}
	o, err := n.find(a[1])
	if err != nil {
		return err
	}
	if err := n.MoveAddress(ctx, addr, o.Name); err != nil {
		return addressHint(err)
	}
	quiet := *g // ctdb says nothing
	quiet.json = false
	quiet.Out = io.Discard
	return awaitAddress(ctx, &quiet, n.Admin(), addr, o.Name)
}

// hasAddress tells whether a gateway has one of the floating addresses there are. What it says
// of others is old.
func hasAddress(all *client.Addresses, gateway string) bool {
	for addr := range all.Nodes[gateway].Has {
		if all.Find(addr) != nil {
			return true
		}
	}
	return false
}

// ctdbDisable has a node have no address, and returns when that is so.
func ctdbDisable(disabled bool) func(context.Context, *global, *ctdbNodes, []string) error {
	return func(ctx context.Context, g *global, n *ctdbNodes, a []string) error {
		o, err := n.find(strings.Join(a, ""))
		if err != nil {
			return err
		}
		if o.Drained == disabled {
			fmt.Fprintf(g.Err, "Node %d is %s disabled\n", pnn(o), map[bool]string{true: "already", false: "not"}[disabled])
		}
		if err := n.DrainGateway(ctx, o.Name, disabled); err != nil || !disabled {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		for {
			all, err := client.ReadAddresses(ctx, n)
			if err != nil || !hasAddress(all, o.Name) || !o.Answers {
				return err
			}
			select {
			case <-time.After(drainLook):
			case <-ctx.Done():
				return hintf(ashlar.E("disable", ashlar.Timeout, o.Name, errors.New("it has not said that it gave its addresses up")),
					"`ashlar address list` shows who has them")
			}
		}
	}
}
