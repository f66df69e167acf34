//go:build integration

package operations

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
	"github.com/ashlarfs/ashlar/test/harness"
)

// changeEverything changes the volume main, the images and the metadata. It makes the same changes
// to the copy in /root/want.
const changeEverything = `cd /root; round=%d; head -c 300k /dev/urandom >new
	for d in want ` + mountDir + `; do
		mkdir -p $d/small $d/round$round
		for i in $(seq 16); do
			dd if=new of=$d/overwritten$i bs=4k count=2 skip=$i seek=$round conv=notrunc status=none
			echo $round $i >$d/small/$i; echo $i >$d/round$round/$i
		done
		cat new >>$d/appended; cp new $d/truncated$round
		if [ $round -gt 0 ]; then truncate -s 1234 $d/truncated$((round - 1)); rm $d/round$((round - 1))/1; fi
		find $d -exec sync {} +
	done
	cp new image$round; ashlar image import image$round vm$round --format raw
	ashlar snapshot create main@round$round; cp -r want want$round
	ashlar metadata backup`

// checkEverything reads through new clients, which have nothing cached.
const checkEverything = `cd /root; round=%d; rm -rf got; mkdir got
	ashlar mount /etc/ashlar/client.toml:main got
	diff -r want got; diff -r want$round got/.snapshots/round$round; umount got
	for i in $(seq 0 $round); do rm -f exported; ashlar image export vm$i exported; cmp exported image$i; done`

func TestNothingIsLostWhenAnyDiskDiesDuringTheMaintenanceOfAnyNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{sizes: slices.Repeat([]string{drillDiskSize}, 3)})
	desk := c.NewMachine("desk", "10.0.0.9/24")
	harness.Require(t, harness.FUSE)
	c.n(1).Sh("cd %s; ashlar key create desk --admin", harness.SharedDir)
	desk.Sh("install -D -m 600 %s/desk.toml /etc/ashlar/client.toml", harness.SharedDir)
	d := &drill{c, desk.Admin()}
	harness.Eventually(t, "all disks have registered", func() bool { return len(d.status().Disks) == 3 })
	desk.Sh("ashlar status --wait --timeout 2m")
	harness.Eventually(t, "the secret is retired", func() bool { return strings.Contains(desk.Sh("ashlar trust status"), "retired") })
	mount(desk)
	round := 0
	desk.Sh(changeEverything, round)

	for _, maintained := range c.nodes {
		for _, victim := range c.nodes {
			for _, disk := range []string{"data", "metadata"} {
				round++
				t.Logf("=== round %d: %s is down, and the %s disk of %s dies", round, maintained.Name, disk, victim.Name)
				old := d.diskOf(victim)
				maintained.Stop()
				desk.Sh(changeEverything, round)

				victim.Node.Stop(syscall.SIGKILL)
				if disk == "data" {
					victim.Detach(diskDir)
					victim.Attach(c.NewDisk(drillDiskSize), diskDir)
				} else {
					victim.Sh("rm -r /var/lib/ashlar/master")
				}
				if victim.Serve(); victim != maintained {
					maintained.Serve()
				}
				desk.Sh(checkEverything, round)

				if disk == "data" {
					d.Problem(wire.ProblemDiskOffline, "on "+victim.Name)
					desk.Sh("ashlar disk replace %d", old)
				}
				d.Healthy(wire.ProblemMasterRepaired)
			}
		}
	}
	desk.Sh("ashlar disk scrub --wait")
}

// diskOf returns the number of a node's only disk.
func (d *drill) diskOf(m *harness.Machine) uint32 {
	disks := d.status().Disks
	return disks[slices.IndexFunc(disks, func(s report.DiskStatus) bool { return s.Node == m.Name })].ID
}
