//go:build integration

package guests

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/test/harness"
)

// The accounts of initiators, and of the target when it is asked who it is.
const (
	userIn, secretIn   = "initiator", "what-the-initiator-knows"
	userOut, secretOut = "target", "what-the-target-knows"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(func() int { return Main(m) })) }

// firstGateway is the last part of the address of the first gateway.
const firstGateway = 11

// cluster is a local cluster of three nodes, some of them gateways, and what its
// administrator does.
type cluster struct {
	*harness.Fixture
	sdk      *client.Client
	gateways []gateway
}

// gateway is a node and where guests reach it. Each has an address of its own.
type gateway struct{ node, portal string }

func newCluster(t *testing.T, gateways int) *cluster {
	t.Helper()
	var flags []string
	for i := range gateways {
		flags = append(flags, "--portal", net.JoinHostPort(Address(t, firstGateway+i), "3260"))
	}
	c := &cluster{Fixture: harness.StartFixture(t, flags...)}
	for _, n := range c.DevStatus().Nodes {
		if n.Portal != "" {
			c.gateways = append(c.gateways, gateway{n.Name, n.Portal})
		}
	}
	conf, err := client.LoadConfig(c.ClientFile())
	if err == nil {
		c.sdk, err = client.DialConfig(t.Context(), conf)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.sdk.Close(context.Background()) })
	return c
}

// owner waits until a gateway has an image, and returns it.
func (c *cluster) owner(image string) (owner gateway) {
	c.T.Helper()
	harness.EventuallySucceeds(c.T, "a gateway owns "+image, func() error {
		all, _, err := state.ImageOwners(c.T.Context(), c.sdk)
		for _, o := range all {
			i := slices.IndexFunc(c.gateways, func(g gateway) bool { return g.node == o.Gateway })
			if o.Source == image && o.Session != 0 && i >= 0 {
				owner = c.gateways[i]
				return nil
			}
		}
		return errors.Join(fmt.Errorf("the owners are %v", all), err)
	})
	return owner
}

// target makes images and a target with them, LUN 1 and the following, for
// initiators that prove who they are and want the target to.
func (c *cluster) target(name string, size uint64, images ...string) {
	c.T.Helper()
	create := []string{"target", "create", name, "--allow", "ALL"}
	for _, image := range images {
		if _, err := c.sdk.CreateImage(c.T.Context(), image, client.CreateImage{Size: size}); err != nil {
			c.T.Fatal(err)
		}
		create = append(create, "--lun", image)
	}
	c.Ashlar(create...)
	for user, secret := range map[string]string{userIn: secretIn, userOut: secretOut} {
		file := filepath.Join(c.Dir, user)
		if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
			c.T.Fatal(err)
		}
		c.Ashlar("target", "account", "add", user, "--secret-file", file)
	}
	for _, what := range [][]string{{userIn}, {userIn, name}, {userOut, "--outgoing"}, {userOut, name, "--outgoing"}} {
		c.Ashlar(append([]string{"target", "account", "bind"}, what...)...)
	}
}

// stored is how many bytes of an image hold data.
func (c *cluster) stored(image string) (n uint64) {
	c.T.Helper()
	i, err := c.sdk.OpenImage(c.T.Context(), image, client.OpenImage{ReadOnly: true})
	if err != nil {
		c.T.Fatal(err)
	}
	runs, err := i.Data(c.T.Context(), 0, i.Size())
	if err = errors.Join(err, i.Close(c.T.Context())); err != nil && !errors.Is(err, ashlar.Canceled) {
		c.T.Fatal(err)
	}
	for _, r := range runs {
		n += r[1] - r[0]
	}
	return n
}
