package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
)

// The flags of a node in CTDB that a gateway can have.
const (
	ctdbDisconnected = 1 << iota
	ctdbUnhealthy
	ctdbDisabled
)

// ctdbFlags returns the flags of a gateway, and their words.
func ctdbFlags(o *client.GatewayInfo, says *client.AddressNode) (flags int, text string) {
	var words []string
	gone := o.Away || !o.Answers
	for _, f := range []struct {
		set  bool
		flag int
		word string
	}{
		{gone, ctdbDisconnected, "DISCONNECTED"}, {o.Drained, ctdbDisabled, "DISABLED"},
		{gone || says.Failed != "" || says.Ailing != "", ctdbUnhealthy, "UNHEALTHY"}, {gone, 0, "INACTIVE"},
	} {
		if f.set {
			flags, words = flags|f.flag, append(words, f.word)
		}
	}
	return flags, cmp.Or(strings.Join(words, "|"), "OK")
}

// print prints a line for each of some nodes, and returns the flags that any has.
func (n *ctdbNodes) print(ctx context.Context, g *global, nodes []client.GatewayInfo, count bool) (sum int, err error) {
	all, err := client.ReadAddresses(ctx, n)
	if err != nil {
		return 0, err
	}
	if len(all.List) == 0 {
		all.Nodes = nil // nothing is checked, and what they have said is old
	}
	switch {
	case g.json:
		err = printJSON(g.Out, nodes)
	case n.separator != "":
		n.row(g, "Node", "IP", "Disconnected", "Unknown", "Banned", "Disabled", "Unhealthy", "Stopped", "Inactive", "PartiallyOnline", "ThisNode")
	case count:
		g.sayf("Number of nodes:%d", len(nodes))
	}
	for i := range nodes {
		o, says, this, yes := &nodes[i], all.Nodes[nodes[i].Name], "", "N"
		if strconv.Itoa(pnn(o)) == n.node {
			this, yes = " (THIS NODE)", "Y"
		}
		flags, text := ctdbFlags(o, &says)
		bit := func(flag int) int { return min(1, flags&flag) }
		switch sum |= flags; {
		case g.json:
		case n.separator != "":
			n.row(g, pnn(o), host(o), bit(ctdbDisconnected), 0, 0, bit(ctdbDisabled), bit(ctdbUnhealthy), 0, bit(ctdbDisconnected), 0, yes)
		default:
			g.sayf("pnn:%d %-16s %s%s", pnn(o), host(o), text, this)
		}
	}
	return sum, err
}

// active returns the nodes that answer.
func (n *ctdbNodes) active() []client.GatewayInfo {
	return slices.DeleteFunc(slices.Clone(n.all), func(o client.GatewayInfo) bool { return o.Away || !o.Answers })
}

// leader has that of the masters for CTDB's if it is a gateway, or else the first that is active: scripts
// choose by it the one node that does a job.
func (n *ctdbNodes) leader(master string) (leader any) {
	leader = "UNKNOWN"
	for i, o := range n.active() {
		if i == 0 || o.Name == master {
			leader = pnn(&o)
		}
	}
	return leader
}

// ctdbStatus has the masters' term for the generation.
func ctdbStatus(ctx context.Context, g *global, n *ctdbNodes, _ []string) error {
	if _, err := n.print(ctx, g, n.all, true); err != nil || g.json || n.separator != "" {
		return err
	}
	st, err := n.Status(ctx)
	if err != nil {
		return err
	}
	active := n.active()
	g.sayf("Generation:%d\nSize:%d", st.Term, len(active))
	for i := range active {
		g.sayf("hash:%d lmaster:%d", i, pnn(&active[i]))
	}
	g.sayf("Recovery mode:NORMAL (0)\nLeader:%v", n.leader(st.Leader))
	return nil
}

func ctdbLeader(ctx context.Context, g *global, n *ctdbNodes, _ []string) error {
	st, err := n.Status(ctx)
	if err != nil {
		return err
	}
	return ctdbWord(g, n.leader(st.Leader))
}

// ctdbWord prints an answer of one word.
func ctdbWord(g *global, word any) error {
	if g.json {
		return printJSON(g.Out, word)
	}
	g.sayf("%v", word)
	return nil
}

func ctdbNodeStatus(ctx context.Context, g *global, n *ctdbNodes, a []string) error {
	nodes, err := n.some(strings.Join(a, ""))
	if err != nil {
		return err
	}
	flags, err := n.print(ctx, g, nodes, slices.Contains(a, "all"))
	if err == nil && flags != 0 {
		err = exitError{flags, errors.New("")}
	}
	return err
}

func ctdbPNN(_ context.Context, g *global, n *ctdbNodes, _ []string) error {
	o, err := n.find("")
	if err != nil {
		return err
	}
	return ctdbWord(g, pnn(o))
}

func ctdbIP(ctx context.Context, g *global, n *ctdbNodes, a []string) error {
	if len(a) > 0 && a[0] != "all" {
		return usagef("%q: want all, or nothing", a[0])
	}
	all, err := address.List(ctx, n)
	if err != nil {
		return err
	}
	on, head := "ALL nodes", []any{"Public IP", "Node"}
	if len(a) == 0 && n.named != "" && n.named != "all" {
		on = "node " + n.named // which knows of all
	}
	if n.verbose {
		head = append(head, "ActiveInterfaces", "AvailableInterfaces", "ConfiguredInterfaces")
	}
	switch {
	case g.json:
		return printJSON(g.Out, all)
	case n.separator != "":
		n.row(g, head...)
	default:
		g.sayf("Public IPs on %s", on)
	}
	for _, s := range all {
		active := s.Interface
		if s.Gateway == "" {
			active = ""
		}
		fields := []any{s.Address.Addr(), n.number(s.Gateway), active, active, s.Interface}[:len(head)]
		switch {
		case n.separator != "":
			n.row(g, fields...)
		case n.verbose:
			g.sayf("%s node[%d] active[%s] available[%s] configured[%s]", fields...)
		default:
			g.sayf("%s %d", fields...)
		}
	}
	return nil
}
