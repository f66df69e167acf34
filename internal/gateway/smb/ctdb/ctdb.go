// Package ctdb emulates the commands of ctdb(1) for nodes and public addresses, so that existing scripts
// keep working. A CTDB node is a gateway, and a public address is a floating address. The package reads
// the state of the Ashlar cluster and does not talk to a real CTDB.
package ctdb

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// disableTimeout is how long a disabled node may take to release its addresses.
	disableTimeout = 15 * time.Second
	disablePoll    = 100 * time.Millisecond
)

// Options holds the global options of ctdb(1) and the output streams.
type Options struct {
	Node      string // -n: the number of the current node; empty for the node on this machine
	Separator string // between the fields of machine-readable output; empty for readable text
	Verbose   bool
	JSON      bool
	Out, Err  io.Writer
}

// Nodes is a snapshot of the gateways. Its methods are the commands of ctdb(1).
type Nodes struct {
	conn    *admin.Conn
	o       Options
	all     []admin.GatewayInfo // sorted by number
	numbers map[string]int      // by name
	node    string              // the number of the current node; empty if there is none
}

// Load reads the gateways of a cluster.
func Load(ctx context.Context, conn *admin.Conn, o Options) (*Nodes, error) {
	all, err := conn.GatewayInfos(ctx)
	if err != nil {
		return nil, err
	}
	nodes, err := state.ReadSMBNodes(ctx, conn)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b admin.GatewayInfo) int { return cmp.Compare(a.Port, b.Port) })
	n := &Nodes{conn: conn, o: o, all: all, numbers: numberGateways(ctx, all, nodes), node: o.Node}
	slices.SortFunc(all, func(a, b admin.GatewayInfo) int { return n.pnn(&a) - n.pnn(&b) })
	if n.node == "" {
		n.node = n.own(ctx)
	} else if _, err := n.some(""); err != nil {
		return nil, err
	}
	return n, nil
}

// printf prints a line of text, unless the output is JSON.
func (n *Nodes) printf(format string, a ...any) {
	if !n.o.JSON {
		fmt.Fprintf(n.o.Out, format+"\n", ashlar.PrintableArgs(a)...)
	}
}

func (n *Nodes) printJSON(v any) error {
	e := json.NewEncoder(n.o.Out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// pnn returns the physical node number of a gateway.
func (n *Nodes) pnn(o *admin.GatewayInfo) int { return n.numbers[o.Name] }

// find returns the node with a number, or the current node for "".
func (n *Nodes) find(number string) (*admin.GatewayInfo, error) {
	number = cmp.Or(number, n.node)
	for i := range n.all {
		if o := &n.all[i]; strconv.Itoa(n.pnn(o)) == number {
			return o, nil
		}
	}
	if number == "" {
		return nil, cmderr.Usagef("this machine is not a gateway: select one with -n PNN")
	}
	return nil, cmderr.Hintf(ashlar.E("node", ashlar.NotExist, number, nil), "run `ashlar ctdb status` to list the node numbers")
}

// some returns the nodes for "all", for a comma-separated list of numbers, or the current node for "".
func (n *Nodes) some(list string) (out []admin.GatewayInfo, err error) {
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

// number returns the number of a gateway, or -1.
func (n *Nodes) number(name string) int {
	if number, ok := n.numbers[name]; ok {
		return number
	}
	return -1
}

// row prints a line of machine-readable output.
func (n *Nodes) row(fields ...any) {
	for _, f := range fields {
		fmt.Fprintf(n.o.Out, "%s%v", n.o.Separator, f)
	}
	n.printf("%s", n.o.Separator)
}

// own returns the number of the first node on this machine, or "".
func (n *Nodes) own(ctx context.Context) string {
	own, _ := net.InterfaceAddrs() // after a failure no node counts as local
	for i := range n.all {
		addrs, _ := net.DefaultResolver.LookupHost(ctx, host(&n.all[i])) // the same
		for _, addr := range addrs {
			if slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), addr+"/") }) {
				return strconv.Itoa(n.pnn(&n.all[i]))
			}
		}
	}
	return ""
}

// host returns the address at which other nodes reach a node.
func host(o *admin.GatewayInfo) string {
	h, _, err := net.SplitHostPort(o.Addr)
	if err != nil {
		return o.Addr
	}
	return h
}

// ListNodes prints the address of each node.
func (n *Nodes) ListNodes() error {
	out := []string{}
	for i := range n.all {
		out = append(out, host(&n.all[i]))
	}
	if n.o.JSON {
		return n.printJSON(out)
	}
	for i, h := range out {
		if n.o.Separator != "" {
			n.row(n.pnn(&n.all[i]), h)
		} else {
			n.printf("%s", h)
		}
	}
	return nil
}

// Ping sends a request to the node that Options.Node names, or to all nodes.
func (n *Nodes) Ping(ctx context.Context) error {
	nodes, err := n.some(cmp.Or(n.o.Node, "all"))
	if err != nil {
		return err
	}
	type response struct {
		PNN     int     `json:"pnn"`
		Seconds float64 `json:"seconds"`
		Clients int     `json:"clients"`
	}
	responses := []response{}
	for i := range nodes {
		o, began := &nodes[i], time.Now()
		actx, cancel := context.WithTimeout(ctx, time.Second)
		var r wire.TargetSessions
		err := plumbing.Wire(n.conn).Ask(actx, o.Addr, &wire.ListTargetSessions{}, &r)
		cancel()
		if err != nil {
			fmt.Fprintf(n.o.Err, "Unable to get ping response from node %d\n", n.pnn(o))
			continue
		}
		got := response{n.pnn(o), time.Since(began).Seconds(), len(o.Sessions)}
		responses = append(responses, got)
		n.printf("response from %d time=%.6f sec  (%d clients)", got.PNN, got.Seconds, got.Clients)
	}
	if n.o.JSON {
		if err := n.printJSON(responses); err != nil {
			return err
		}
	}
	if silent := len(nodes) - len(responses); silent > 0 {
		return fmt.Errorf("%d SMB gateways did not respond", silent)
	}
	return nil
}

// MoveIP makes a node the preferred gateway of an address, and waits until the node holds it.
func (n *Nodes) MoveIP(ctx context.Context, addr netip.Addr, number string) error {
	o, err := n.find(number)
	if err != nil {
		return err
	}
	if err := n.conn.MoveAddress(ctx, addr, o.Name); err != nil {
		return err
	}
	_, err = address.Await(ctx, n.conn, addr, o.Name)
	return err
}

// hasAddress reports whether a gateway holds a floating address. It ignores stale claims of removed
// addresses.
func hasAddress(all *address.Table, gateway string) bool {
	for addr := range all.Nodes[gateway].Has {
		if all.Find(addr) != nil {
			return true
		}
	}
	return false
}

// SetDisabled drains a node or ends its drain. An empty number selects the current node. A drain returns
// when the node has released its floating addresses.
func (n *Nodes) SetDisabled(ctx context.Context, number string, disabled bool) error {
	o, err := n.find(number)
	if err != nil {
		return err
	}
	if o.Drained == disabled {
		fmt.Fprintf(n.o.Err, "Node %d is %s disabled\n", n.pnn(o), map[bool]string{true: "already", false: "not"}[disabled])
	}
	if err := n.conn.DrainGateway(ctx, o.Name, disabled); err != nil || !disabled {
		return err
	}
	if !o.Answers {
		return n.conn.WaitGatewayDrained(ctx, o.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, disableTimeout)
	defer cancel()
	for {
		all, err := address.ReadTable(ctx, n.conn)
		if err != nil || !hasAddress(all, o.Name) {
			return err
		}
		if !clock.Sleep(ctx, clock.Real, disablePoll) {
			return cmderr.Hintf(ashlar.E("disable", ashlar.Timeout, o.Name, errors.New("the gateway has not confirmed that it released its floating addresses")),
				"run `ashlar address list` to see which gateways hold them")
		}
	}
}
