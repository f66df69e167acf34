//go:build integration

package operations

import (
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func TestAdviceForNodesThatAreDownLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{})
	n1, n2, n3 := d.n(1), d.n(2), d.n(3)

	d.step("a machine loses power and returns", func() {
		n3.PowerOff()
		d.Follow(d.Problem(wire.ProblemNodeDown, "n3 .*\nstart the node; otherwise re-replication").Next, "why node")
		d.Problem(wire.ProblemMasterDown, "n3 .*\nstart the node")
		d.Problem(wire.ProblemMastersNoSpare, "start the other masters")
		d.Follow(d.Problem(wire.ProblemGroupsOneCopy, "waiting for node n3 to return, or for the pool's repair-after").Next, "why pg")
		n3.PowerOn()
		n3.Serve()
		d.Healthy()
	})
	d.step("two of three masters are down", func() {
		n2.Node.Stop(syscall.SIGKILL)
		n3.Node.Stop(syscall.SIGKILL)
		d.Problem(wire.ProblemNoLeader, "1 of 3 masters respond.*\nstart n2, n3")
		n2.Serve()
		n3.Serve()
		d.Healthy()
	})
	d.step("all masters are down", func() {
		for _, m := range d.nodes {
			m.Node.Stop(syscall.SIGKILL)
		}
		d.Problem(wire.ProblemNoLeader, "none of the 3 known masters responds")
		for _, m := range d.nodes {
			m.Serve()
		}
	})
	d.step("the masters cannot reach each other", func() {
		desk := d.NewMachine("desk", "10.0.0.9/24")
		n1.Sh("cd %s; ashlar key create desk --admin", harness.SharedDir)
		desk.Sh("install -D -m 600 %s/desk.toml /etc/ashlar/client.toml", harness.SharedDir)
		blackholes := func(verb string) {
			n1.Sh("ip route %s blackhole %s; ip route %[1]s blackhole %[3]s", verb, n2.IP(), n3.IP())
			n2.Sh("ip route %s blackhole %s", verb, n3.IP())
		}
		blackholes("add")
		desk.Admin().Problem(wire.ProblemNoLeader, "they have no leader\n.*if they can reach each other")
		blackholes("del")
	})
	d.step("no disk is left for a third replica", func() {
		n1.Sh("ashlar pool set default --replicas 3 --repair-after 1s --repair-bandwidth 64KiB")
		d.Problem(wire.ProblemGroupsDegraded, "repair is in progress")
		n1.Sh("ashlar pool set default --repair-bandwidth default")
		d.Healthy()
		n3.Stop()
		d.Problem(wire.ProblemGroupsDegraded, "waiting for node n3 to return, or for a replacement disk")
		n3.Serve()
		d.Healthy()
		n1.Sh("ashlar pool set default --replicas 2 --repair-after 10m --force")
	})
	d.step("writes need two replicas, and one is down", func() {
		n1.Sh("ashlar pool set default --write-min 2")
		n3.Stop()
		d.Follow(d.Problem(wire.ProblemGroupsReadOnly, "bring back node n3, or lower write-min").Next, "pool set")
		d.rewrite()
		n3.Serve()
		d.Problem(wire.ProblemPoolExposed, "confirm that with --replicas 2")
		d.Healthy(wire.ProblemPoolExposed)
		n1.Sh("ashlar pool set default --replicas 2")
	})
	d.step("repair is paused while a node returns", func() {
		n1.Sh("ashlar repair pause")
		n3.Stop()
		d.Problem(wire.ProblemNodeDown, "not re-replicated, because repair of pool default is paused")
		d.rewrite()
		n3.Serve()
		d.Follow(d.Problem(wire.ProblemGroupsOneCopy, "repair is paused").Next, "repair resume")
		d.Healthy()
		n1.Sh("ashlar repair pause")
		d.Follow(d.Problem(wire.ProblemRepairPaused, "").Next)
		d.Healthy()
	})
	d.step("the pool has more replicas than there are nodes", func() {
		n1.Sh("ashlar pool set default --replicas 4 --labels late") // a pool without disks is not checked
		n1.Sh("for disk in 1 2 3; do ashlar disk set $disk --labels late; done")
		why := d.Follow(d.Problem(wire.ProblemGroupsDegraded, "waiting for a suitable disk").Next, "why pg")
		d.Follow(why, "pool set")
		d.Healthy()
		n1.Sh("ashlar pool set default --replicas 2 --labels '' --force")
	})
	d.checkData()
}

func TestAdviceForLostNodesLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{nodes: 5, masters: 5})
	n4, n5 := d.n(4), d.n(5)

	d.step("both replicas of some data are down", func() {
		pair := d.replicasApartFrom(d.n(1))
		for _, m := range pair {
			m.PowerOff()
		}
		d.Follow(d.Problem(wire.ProblemGroupsUnavailable, "waiting for node n[2-5]").Next, "why pg")
		for _, m := range pair {
			m.PowerOn()
			m.Serve()
		}
		d.Healthy()
	})
	d.step("two machines are lost for good", func() {
		d.n(1).Sh("ashlar pool set default --replicas 3 --repair-after 1s")
		d.Healthy()
		n4.PowerOff()
		n5.PowerOff()
		d.Follow(d.Problem(wire.ProblemNodeDown, "n5 .*\n.*permanently lost").Next)
		d.Follow(d.Problem(wire.ProblemNodeDown, "n4 .*\n.*permanently lost").Next)
		d.Healthy()
	})
	d.checkData()
}

func TestAdviceForImpairedNodesLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{})
	const dataDir = "/var/lib/ashlar"

	d.step("two chunkservers cannot reach each other", func() {
		a, b := d.followers()[0], d.followers()[1]
		a.Sh("ip route add blackhole %s", b.IP())
		// The leader's machine reaches both.
		for _, m := range d.nodes {
			if m != a && m != b {
				m.Sh("mkdir /tmp/new; for i in $(seq 32); do echo >/tmp/new/$i; done; ashlar fs cp -r /tmp/new main:/")
				admin := m.Admin()
				admin.Follow(admin.Problem(wire.ProblemNodeUnreached, "check the network").Next)
				admin.Problem(wire.ProblemGroupsOneCopy, "when the nodes can reach each other again")
			}
		}
		a.Sh("ip route del blackhole %s", b.IP())
		d.Healthy()
	})
	d.step("a clock is behind", func() {
		m := d.followers()[0]
		m.Inject("clock -1h")
		d.Problem(wire.ProblemClockSkew, m.Name+" is .* behind .*\n.*check NTP")
		m.Inject()
		d.Healthy()
	})
	d.step("a data directory fills up", func() {
		m := d.followers()[0]
		m.Inject("disk " + dataDir + " free 10MiB")
		d.Problem(wire.ProblemNodeSpace, m.Name+" .*\nfree some space")
		m.Inject("disk " + dataDir + "/master full")
		d.rewrite()
		d.Problem(wire.ProblemMasterStopped, m.Name+" .*\nthe master retries automatically")
		m.Inject()
		d.Healthy()
	})
	d.step("the disk of a master hangs", func() {
		m := d.followers()[0]
		m.Inject("disk " + dataDir + "/master any stall 10m")
		d.rewrite()
		d.Problem(wire.ProblemMasterStuck, m.Name+" .*\n.*kernel log")
		m.Inject()
		d.Healthy()
	})
	d.checkData()
}
