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

	"github.com/ashlarfs/ashlar/client"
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
	c := prepare(t)
	c.args = []string{"--gateways", "1"}
	c.run()
	const target = "iqn.2026-01.com.example:disk1"
	create := []string{"target", "create", target, "--allow", "127.0.0.0/8"}
	for n := range drillImages {
		name := fmt.Sprintf("disk%d", n+1)
		c.ashlar("image", "create", name, "--size", "16MiB")
		create = append(create, "--lun", name)
	}
	c.ashlar(create...)
	portal := c.devStatus().Nodes[0].Portal
	i := &initiator{c: c, luns: drillImages, portals: []string{portal}, login: iscsitest.Options{Target: target}}
	stop := i.start()
	i.goesOn()
	p := openPage(t, "gateways.md", filepath.Join(c.dir, "bin"))
	p.env = append(p.env, "ASHLAR_CLUSTER="+filepath.Join(c.dir, "client.toml"))
	if got := p.run("ashlar gateway list", 0); !strings.Contains(got, "state: serves") {
		t.Errorf("gateway info: %s", got)
	}
	p.elsewhere("ashlar target client-config", "TestMultipathOverTwoGateways")

	step(t, "add a gateway", func() {
		c.becomeGateway("n2", strings.Replace(portal, "127.0.0.1", "127.0.0.2", 1))
		c.poll("it has some of the images", func() bool {
			return slices.ContainsFunc(c.gateways(), func(g client.GatewayInfo) bool { return g.Name == "n2" && len(g.Images) > 0 })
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
			c.redundant()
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
	c.t.Helper()
	var pid int
	for _, n := range c.devStatus().Nodes {
		if n.Name == node {
			pid = n.PID
		}
	}
	script := fmt.Sprintf(`#!/bin/sh -e
[ "$*" = "restart ashlar" ]
kill %[1]d
while grep -q '^State:.[^Z]' /proc/%[1]d/status 2>/dev/null; do sleep 0.05; done
exec ashlar dev start --dir %[2]s %[3]s
`, pid, c.dir, node)
	bin := filepath.Join(c.dir, "bin")
	c.ok(os.MkdirAll(bin, 0o755))
	c.ok(os.WriteFile(filepath.Join(bin, "systemctl"), []byte(script), 0o755))
}

var tomlBlock = regexp.MustCompile("(?ms)^ *```toml\n(.*?)^ *```")

// becomeGateway gives a node the role as docs/operations/iscsi.md says.
func (c *cluster) becomeGateway(node, portal string) {
	c.t.Helper()
	text, err := os.ReadFile("../../../docs/operations/iscsi.md")
	c.ok(err)
	m := tomlBlock.FindStringSubmatch(strings.NewReplacer(`":3260"`, `"`+portal+`"`, "10.0.0.1:3260", portal).Replace(string(text)))
	if m == nil {
		c.t.Fatal("iscsi.md does not say how a node becomes a gateway")
	}
	roles, table, ok := strings.Cut(m[1], "\n")
	file := filepath.Join(c.dir, node, "ashlar.toml")
	conf, err := os.ReadFile(file)
	c.ok(err)
	was := regexp.MustCompile(`(?m)^roles .*`)
	if !ok || !was.Match(conf) {
		c.t.Fatalf("no roles in %q, or in\n%s", m[1], conf)
	}
	c.ok(os.WriteFile(file, append(was.ReplaceAll(conf, []byte(strings.TrimSpace(roles))), table...), 0o644))
	c.stopNode(node)
	c.restart(node)
}

// discover asks a gateway for the portals of all.
func (c *cluster) discover(portal string) (portals []string) {
	c.t.Helper()
	conn, err := iscsitest.Dial(c.ctx, portal, iscsitest.Options{})
	c.ok(err)
	defer conn.Close()
	pairs, err := conn.Text(pdu.AppendText(nil, "SendTargets", "All"))
	c.ok(err)
	for _, p := range pairs {
		if p.Key == "TargetAddress" {
			addr, _, _ := strings.Cut(p.Value, ",")
			portals = append(portals, addr)
		}
	}
	return portals
}
