package ctdb

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/state"
)

// The CTDB node flags that apply to a gateway.
const (
	flagDisconnected = 1 << iota
	flagUnhealthy
	flagDisabled
)

// flagsOf returns the flags of a gateway as a number and as text.
func flagsOf(o *admin.GatewayInfo, claims *state.AddressNode) (flags int, text string) {
	var words []string
	gone := o.Away || !o.Answers
	for _, f := range []struct {
		set  bool
		flag int
		word string
	}{
		{gone, flagDisconnected, "DISCONNECTED"}, {o.Drained, flagDisabled, "DISABLED"},
		{gone || claims.Failed != "" || claims.Ailing != "", flagUnhealthy, "UNHEALTHY"}, {gone, 0, "INACTIVE"},
	} {
		if f.set {
			flags, words = flags|f.flag, append(words, f.word)
		}
	}
	return flags, cmp.Or(strings.Join(words, "|"), "OK")
}

// print prints a line for each node, and returns the union of their flags.
func (n *Nodes) print(ctx context.Context, nodes []admin.GatewayInfo, count bool) (sum int, err error) {
	all, err := address.ReadTable(ctx, n.conn)
	if err != nil {
		return 0, err
	}
	if len(all.List) == 0 {
		all.Nodes = nil // without addresses no checks run, so the reports are stale
	}
	switch {
	case n.o.JSON:
		err = n.printJSON(nodes)
	case n.o.Separator != "":
		n.row("Node", "IP", "Disconnected", "Unknown", "Banned", "Disabled", "Unhealthy", "Stopped", "Inactive", "PartiallyOnline", "ThisNode")
	case count:
		n.printf("Number of nodes:%d", len(nodes))
	}
	for i := range nodes {
		o, claims, this, yes := &nodes[i], all.Nodes[nodes[i].Name], "", "N"
		if strconv.Itoa(n.pnn(o)) == n.node {
			this, yes = " (THIS NODE)", "Y"
		}
		flags, text := flagsOf(o, &claims)
		bit := func(flag int) int { return min(1, flags&flag) }
		switch sum |= flags; {
		case n.o.JSON:
		case n.o.Separator != "":
			n.row(n.pnn(o), host(o), bit(flagDisconnected), 0, 0, bit(flagDisabled), bit(flagUnhealthy), 0, bit(flagDisconnected), 0, yes)
		default:
			n.printf("pnn:%d %-16s %s%s", n.pnn(o), host(o), text, this)
		}
	}
	return sum, err
}

// active returns the nodes that respond.
func (n *Nodes) active() []admin.GatewayInfo {
	return slices.DeleteFunc(slices.Clone(n.all), func(o admin.GatewayInfo) bool { return o.Away || !o.Answers })
}

// leader returns the number of the leading master if it is an active gateway, or else of the first active
// gateway. Scripts use it to choose the one node that runs a job.
func (n *Nodes) leader(master string) (leader any) {
	leader = "UNKNOWN"
	for i, o := range n.active() {
		if i == 0 || o.Name == master {
			leader = n.pnn(&o)
		}
	}
	return leader
}

// Status prints the state of all nodes. The generation is the Raft term of the masters.
func (n *Nodes) Status(ctx context.Context) error {
	if _, err := n.print(ctx, n.all, true); err != nil || n.o.JSON || n.o.Separator != "" {
		return err
	}
	st, err := n.conn.Summary(ctx)
	if err != nil {
		return err
	}
	active := n.active()
	n.printf("Generation:%d\nSize:%d", st.Term, len(active))
	for i := range active {
		n.printf("hash:%d lmaster:%d", i, n.pnn(&active[i]))
	}
	n.printf("Recovery mode:NORMAL (0)\nLeader:%v", n.leader(st.Leader))
	return nil
}

// Leader prints the number of the leading node.
func (n *Nodes) Leader(ctx context.Context) error {
	st, err := n.conn.Summary(ctx)
	if err != nil {
		return err
	}
	return n.printWord(n.leader(st.Leader))
}

// printWord prints a result of one word.
func (n *Nodes) printWord(word any) error {
	if n.o.JSON {
		return n.printJSON(word)
	}
	n.printf("%v", word)
	return nil
}

// NodeStatus prints the state of "all" nodes, of a list of nodes, or of the current node for "". It returns
// the union of their flags, which is the exit status of ctdb.
func (n *Nodes) NodeStatus(ctx context.Context, list string) (flags int, err error) {
	nodes, err := n.some(list)
	if err != nil {
		return 0, err
	}
	return n.print(ctx, nodes, list == "all")
}

// PNN prints the number of the current node.
func (n *Nodes) PNN() error {
	o, err := n.find("")
	if err != nil {
		return err
	}
	return n.printWord(n.pnn(o))
}

// IP prints the node that holds each floating address. allNodes affects only the heading.
func (n *Nodes) IP(ctx context.Context, allNodes bool) error {
	all, err := address.List(ctx, n.conn)
	if err != nil {
		return err
	}
	on, head := "ALL nodes", []any{"Public IP", "Node"}
	if !allNodes && n.o.Node != "" && n.o.Node != "all" {
		on = "node " + n.o.Node // every node knows all addresses
	}
	if n.o.Verbose {
		head = append(head, "ActiveInterfaces", "AvailableInterfaces", "ConfiguredInterfaces")
	}
	switch {
	case n.o.JSON:
		return n.printJSON(all)
	case n.o.Separator != "":
		n.row(head...)
	default:
		n.printf("Public IPs on %s", on)
	}
	for _, s := range all {
		active := s.Interface
		if s.Gateway == "" {
			active = ""
		}
		fields := []any{s.Address.Addr(), n.number(s.Gateway), active, active, s.Interface}[:len(head)]
		switch {
		case n.o.Separator != "":
			n.row(fields...)
		case n.o.Verbose:
			n.printf("%s node[%d] active[%s] available[%s] configured[%s]", fields...)
		default:
			n.printf("%s %d", fields...)
		}
	}
	return nil
}
