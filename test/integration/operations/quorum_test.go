//go:build integration

package operations

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// forceQuorum follows the advice of status on a surviving master, up to the restart of the cluster.
func forceQuorum(t *testing.T, m *harness.Machine, wantPlan string) {
	t.Helper()
	m.Admin().Problem(wire.ProblemNoLeader, "ashlar node force-quorum "+m.Name)
	plan := m.Refused("ashlar node force-quorum %s", m.Name)
	if !strings.Contains(plan, wantPlan) {
		t.Fatalf("the plan lacks %q:\n%s", wantPlan, plan)
	}
	m.Admin().Follow(plan, "node force-quorum")
	m.Sh("ashlar metadata release-cleanup --force") // a cluster without a backup has no log archive
}

// The other masters return together with their old metadata, which is a majority of the old group.
func TestFormerMastersReturnAfterAForcedQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{})
	client := c.addClient("c", "10.0.0.9/24")
	client.Sh("cd %s; for i in $(seq 20); do seq $i 20000 >f$i; sync f$i; done; md5sum f* >/run/sums", mountDir)
	if out := c.n(1).Refused("ashlar node force-quorum n1 --accept-data-loss"); !strings.Contains(out, "has a leader") {
		t.Fatalf("a healthy cluster answered:\n%s", out)
	}
	c.n(1).Admin().Healthy()
	for _, m := range c.nodes[1:] {
		m.Unplug()
	}
	for _, m := range c.nodes[1:] {
		m.PowerOff()
	}
	forceQuorum(t, c.n(1), "n2, n3")
	a := c.n(1).Admin()
	a.Problem(wire.ProblemMastersCount, "only one master")
	client.Sh("mkdir %s/after; sync %[1]s", mountDir)

	for _, m := range c.nodes[1:] {
		m.PowerOn()
		m.Serve()
	}
	for _, m := range c.nodes[1:] {
		awaitText(t, m, "/var/log/ashlar.log", "to make it a master again: ashlar node add "+m.Name)
	}
	a.Follow(a.Problem(wire.ProblemMastersCount, "node add n2.*node add n3").Next)
	a.Healthy()
	c.n(1).PowerOff()
	client.Sh("cd %s; test -d after; md5sum --quiet -c /run/sums", mountDir)
}

// The survivor was down while files were written. The other masters have lost their metadata, but not their disks.
func TestASurvivorThatIsBehindTheDisksRestartsTheCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{})
	client := c.addClient("c", "10.0.0.9/24")
	client.Sh("cd %s; for i in $(seq 20); do seq 1 20000 >f$i; sync f$i; done", mountDir)
	c.n(1).Stop()
	client.Sh("cd %s; for i in $(seq 20); do printf new | dd of=f$i conv=notrunc,fsync status=none; done; md5sum f* >/run/sums; seq 9 >late; sync late", mountDir)
	client.Sh("umount %s", mountDir)
	for _, m := range c.nodes[1:] {
		m.Stop()
		m.Sh("rm -r /var/lib/ashlar/master")
	}
	for _, m := range c.nodes {
		m.Serve()
	}
	a := c.n(1).Admin()
	a.Problem(wire.ProblemMasterWaiting, "no leader to rebuild it from")
	a.Problem(wire.ProblemNoLeader, "permanently lost their metadata")
	forceQuorum(t, c.n(1), "which will be lost")
	a.Follow(a.Problem(wire.ProblemMastersCount, "node add n2.*node add n3").Next)
	a.Healthy()
	mount(client)
	client.Sh("cd %s; md5sum --quiet -c /run/sums; test ! -e late", mountDir)
}
