package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// gatewaysTimeout bounds the wait for the gateways in a list of nodes.
const gatewaysTimeout = time.Second

// Node is one Ashlar process with its roles. The field of a role that the node lacks is nil.
type Node struct {
	Name        string               `json:"name"`                  // unique in the cluster
	Addr        string               `json:"addr"`                  // host:port
	Master      *report.MasterStatus `json:"master,omitempty"`      // the master role
	Chunkserver *report.NodeStatus   `json:"chunkserver,omitempty"` // the chunkserver role
	Gateway     *Gateway             `json:"gateway,omitempty"`     // the gateway role
	Disks       []report.DiskStatus  `json:"disks,omitempty"`       // the chunkserver's disks
	// Release is as in [report.UpgradeStatus], or empty.
	Release string `json:"release,omitempty"`
	// GatewayAnswers reports that the gateway has responded.
	GatewayAnswers bool `json:"-"`
}

// replicas counts the placement group replicas on the node's disks.
func (n *Node) replicas() (count int) {
	for _, d := range n.Disks {
		count += d.Groups
	}
	return count
}

// Nodes lists the nodes, sorted by name. A gateway that does not respond within a second is
// reported as unresponsive.
func (c *Conn) Nodes(ctx context.Context) ([]Node, error) {
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	return NodesOf(st, c.quickGatewayInfos(ctx)), nil
}

// quickGatewayInfos describes the gateways as far as they respond within gatewaysTimeout.
func (c *Conn) quickGatewayInfos(ctx context.Context) []GatewayInfo {
	ctx, cancel := context.WithTimeout(ctx, gatewaysTimeout)
	defer cancel()
	all, _ := c.GatewayInfos(ctx) // the partial result is still valid
	return all
}

// NodesOf combines the masters and chunkservers in st with the gateways into a list of nodes,
// sorted by name. It omits an unresponsive node whose only role is a stopped or drained gateway.
func NodesOf(st *report.Status, gateways []GatewayInfo) []Node {
	var all []Node
	index := func(name string) int { return slices.IndexFunc(all, func(n Node) bool { return n.Name == name }) }
	node := func(name, addr string) *Node {
		if i := index(name); i >= 0 {
			return &all[i]
		}
		n := Node{Name: name, Addr: addr}
		if st.Upgrade != nil {
			n.Release = st.Upgrade.Releases[name]
		}
		all = append(all, n)
		return &all[len(all)-1]
	}
	for i, m := range st.Masters {
		node(m.Name, m.Addr).Master = &st.Masters[i]
	}
	for i, n := range st.Nodes {
		node(n.Name, n.Addr).Chunkserver = &st.Nodes[i]
	}
	for _, d := range st.Disks {
		n := node(d.Node, "")
		n.Disks = append(n.Disks, d)
	}
	for _, g := range gateways {
		if g.Answers || !g.Away && !g.Drained || index(g.Name) >= 0 {
			n := node(g.Name, g.Addr)
			n.Gateway, n.GatewayAnswers = &g.Gateway, g.Answers
		}
	}
	slices.SortFunc(all, func(a, b Node) int { return config.CompareNames(a.Name, b.Name) })
	return all
}

// FindNode returns the node with the given name from a list. It fails with [ashlar.NotExist] if
// there is none.
func FindNode(all []Node, name string) (*Node, error) {
	for i := range all {
		if all[i].Name == name {
			return &all[i], nil
		}
	}
	return nil, cmderr.Hintf(ashlar.E("node", ashlar.NotExist, name, nil), "`ashlar node list` lists all nodes")
}

// TransferLeader transfers leadership to the master with the most up-to-date log.
func (c *Conn) TransferLeader(ctx context.Context) error {
	return c.wire().Do(ctx, &wire.TransferLeader{}, nil)
}

// consoleLinkTimeout bounds the wait for one node to create a link.
const consoleLinkTimeout = 5 * time.Second

// ConsoleLink returns a one-time sign-in URL for a node's web console. The URL is valid for five
// minutes.
//
// The node is a name, an address as host:port, or empty for the first master that responds. Looking
// up a name requires a leading master, but the other forms do not. The user is recorded in the
// event log. The role is "viewer", "operator" or "admin".
func (c *Conn) ConsoleLink(ctx context.Context, node, user, role string) (string, error) {
	addrs := c.wire().Masters()
	if node != "" {
		addr, err := c.nodeAddr(ctx, node)
		if err != nil {
			return "", err
		}
		addrs = []string{addr}
	}
	var errs []error
	for _, addr := range addrs {
		ctx, cancel := context.WithTimeout(ctx, consoleLinkTimeout)
		var link wire.ConsoleLink
		err := c.wire().Ask(ctx, addr, &wire.MakeConsoleLink{Name: user, Role: role}, &link)
		if cancel(); err == nil || errors.Is(err, ashlar.Auth) {
			return link.URL, err
		}
		errs = append(errs, err)
	}
	return "", cmderr.Hintf(errors.Join(errs...), "start a node; the listen setting in its [console] section is the console's address")
}

// nodeAddr returns the address of a running node. It returns an address unchanged.
func (c *Conn) nodeAddr(ctx context.Context, node string) (string, error) {
	if strings.Contains(node, ":") {
		return node, nil
	}
	all, err := c.Nodes(ctx)
	if err != nil {
		return "", cmderr.Hintf(err, "looking up a node by name needs a leading master; run the command without a node name")
	}
	switch n, _ := FindNode(all, node); {
	case n == nil:
	case n.Chunkserver != nil && n.Chunkserver.State == "up":
		return n.Chunkserver.Addr, nil
	case n.Master != nil && n.Master.Alive:
		return n.Master.Addr, nil
	case n.GatewayAnswers:
		return n.Gateway.Addr, nil
	}
	return "", cmderr.Hintf(ashlar.E("node", ashlar.NotExist, node, errors.New("no node with this name is up")), "`ashlar node list` lists all nodes")
}
