// Package address tests floating addresses. Each node runs on a host with one interface to the
// other nodes and one to the clients. The tests watch which host answers for an address while nodes
// are killed, paused and disconnected.
package address

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/test/harness"
)

// Host number i has the address i in every network. The client has clientNumber.
const (
	private, public, public6 = "10.99.0.", "198.51.100.", "2001:db8::"
	clientNumber             = 254
)

// The bridges of the private and the public network.
const privateBridge, publicBridge = "prv", "pub"

// newCluster makes the networks, the client and three configured hosts. It starts no node.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	harness.Require(t, harness.Root, "ip")
	c := new(cluster)
	t.Cleanup(func() { // This runs after the fixture has stopped the nodes.
		c.ClientNamespace.Remove()
		c.hub.Remove()
	})
	c.Fixture = harness.NewFixture(t)
	var err error
	c.hub, err = harness.NewNamespace()
	c.Check(err)
	for _, name := range []string{privateBridge, publicBridge} {
		c.Check(c.bridge(name).Create(""))
	}
	c.client, err = harness.NewHost("client", filepath.Join(c.Dir, "client"), fmt.Sprint(private, clientNumber))
	c.Check(err)
	c.ClientNamespace = c.client.Namespace
	c.plug(c.client, clientNumber)
	for i := 1; i <= 3; i++ {
		h, err := c.AddHost(fmt.Sprint(private, i))
		c.Check(err)
		c.plug(h, i)
	}
	c.Check(c.Configure(func(_ *harness.Host, conf *config.Serve) { conf.Gateway = &config.Gateway{} }))
	return c
}

func (c *cluster) bridge(name string) harness.Bridge {
	return harness.Bridge{Namespace: c.hub, Name: name}
}

// plug connects a host: eth0 leads to the clients, and eth1 to the other nodes.
func (c *cluster) plug(h *harness.Host, number int) {
	c.T.Helper()
	n := strconv.Itoa(number)
	c.Check(c.bridge(publicBridge).Connect(publicBridge+n, h.Namespace, "eth0", public+n+"/24", public6+n+"/64"))
	c.Check(c.bridge(privateBridge).Connect(privateBridge+n, h.Namespace, "eth1", h.IP+"/24"))
}

// cable sets the link between a host and a bridge to the state "up" or "down".
func (c *cluster) cable(h *harness.Host, bridge, state string) error {
	return c.hub.Exec(fmt.Sprintf("ip link set %s%s %s", bridge, strings.TrimPrefix(h.Name, "n"), state))
}

// floating returns the address with a number in a network.
func floating(prefix string, number int) netip.Addr {
	return netip.MustParseAddr(fmt.Sprintf("%s%d", prefix, number))
}
