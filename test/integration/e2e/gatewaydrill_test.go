//go:build integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/iscsitest"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/pdu"
)

// drillImages are shared out between two gateways: it is very unlikely that one of them
// gets none.
const drillImages = 12

// TestGatewaysAreAddedAndUpgradedUnderInitiators is docs/operations/gateways.md: its
// commands are run as they stand there, while an initiator writes. It sees no error, and no
// command of it stays without an answer.
func TestGatewaysAreAddedAndUpgradedUnderInitiators(t *testing.T) {
	t.Parallel()
	c := start(t, "--gateways", "1")
	const target = "iqn.2026-01.com.example:disk1"
	create := []string{"target", "create", target, "--allow", "127.0.0.0/8"}
	for n := range drillImages {
		name := fmt.Sprintf("disk%d", n+1)
		c.Ashlar("image", "create", name, "--size", "16MiB")
		create = append(create, "--lun", name)
	}
	c.Ashlar(create...)
	portal := c.DevStatus().Nodes[0].Portal
	i := &initiator{c: c, luns: drillImages, portals: []string{portal}, login: iscsitest.Options{Target: target}}
	stop := i.start()
	i.goesOn()
	p := openPage(t, "gateways.md", filepath.Join(c.Dir, "bin"))
	p.env = append(p.env, "ASHLAR_CLUSTER="+c.ClientFile())
	if got := p.run("ashlar gateway list", 0); !strings.Contains(got, "state: serves") {
		t.Errorf("gateway info: %s", got)
	}
	p.elsewhere("ashlar target client-config", "TestMultipathOverTwoGateways")

	step(t, "add a gateway", func() {
		c.becomeGateway("n2", strings.Replace(portal, "127.0.0.1", "127.0.0.2", 1))
		c.Eventually("it has some of the images", func() bool {
			return slices.ContainsFunc(c.gateways(), func(g admin.GatewayInfo) bool { return g.Name == "n2" && len(g.Images) > 0 })
		})
		i.goesOn()
		stop()
		i.portals = c.discover(portal)
		if len(i.portals) != 2 {
			t.Fatalf("discovery shows %q", i.portals)
		}
		stop = i.start()
	})
	again := *p
	again.places = strings.NewReplacer("n2", "n1")
	for n, p := range []*page{p, &again} {
		node := []string{"n2", "n1"}[n]
		step(t, "upgrade "+node, func() {
			i.goesOn()
			c.service(node)
			c.registers(node, func() { p.run("ashlar gateway drain", 0) })
			c.AwaitRedundancy()
			c.serves(node)
			i.goesOn()
		})
	}
	p.run("ashlar image own", 0)
	i.goesOn()
	p.run("ashlar target set", 0)
	i.goesOn()
	p.over()
	stop()
	if i.asked == 0 || i.broken > 0 {
		t.Errorf("the initiator was asked to log out %d times, and %d commands had no answer", i.asked, i.broken)
	}
}

// service has the commands of a page restart a node with `systemctl restart ashlar`.
func (c *cluster) service(node string) {
	c.T.Helper()
	pid := c.Node(node).PID
	script := fmt.Sprintf(`#!/bin/sh -e
[ "$*" = "restart ashlar" ]
kill %[1]d
while grep -q '^State:.[^Z]' /proc/%[1]d/status 2>/dev/null; do sleep 0.05; done
exec ashlar dev start --dir %[2]s %[3]s
`, pid, c.Dir, node)
	bin := filepath.Join(c.Dir, "bin")
	c.Check(os.MkdirAll(bin, 0o755))
	c.Check(os.WriteFile(filepath.Join(bin, "systemctl"), []byte(script), 0o755))
}

var tomlBlock = regexp.MustCompile("(?ms)^ *```toml\n(.*?)^ *```")

// becomeGateway gives a node the role as docs/operations/iscsi.md says.
func (c *cluster) becomeGateway(node, portal string) {
	c.T.Helper()
	text, err := os.ReadFile("../../../docs/operations/iscsi.md")
	c.Check(err)
	m := tomlBlock.FindStringSubmatch(strings.NewReplacer(`":3260"`, `"`+portal+`"`, "10.0.0.1:3260", portal).Replace(string(text)))
	if m == nil {
		c.T.Fatal("iscsi.md does not say how a node becomes a gateway")
	}
	roles, table, ok := strings.Cut(m[1], "\n")
	file := filepath.Join(c.Dir, node, "ashlar.toml")
	conf, err := os.ReadFile(file)
	c.Check(err)
	was := regexp.MustCompile(`(?m)^roles .*`)
	if !ok || !was.Match(conf) {
		c.T.Fatalf("no roles in %q, or in\n%s", m[1], conf)
	}
	c.Check(os.WriteFile(file, append(was.ReplaceAll(conf, []byte(strings.TrimSpace(roles))), table...), 0o644))
	c.stopNode(node)
	c.restart(node)
}

// discover asks a gateway for the portals of all.
func (c *cluster) discover(portal string) (portals []string) {
	c.T.Helper()
	conn, err := iscsitest.Dial(c.Ctx, portal, iscsitest.Options{})
	c.Check(err)
	defer conn.Close()
	pairs, err := conn.Text(pdu.AppendText(nil, "SendTargets", "All"))
	c.Check(err)
	for _, p := range pairs {
		if p.Key == "TargetAddress" {
			addr, _, _ := strings.Cut(p.Value, ",")
			portals = append(portals, addr)
		}
	}
	return portals
}
