//go:build integration

package operations

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// swapDrive mounts an empty disk in the place of a node's disk, and leaves the node stopped.
func (d *drill) swapDrive(m *harness.Machine) {
	m.Stop()
	m.Inject()
	m.Detach(diskDir)
	m.Attach(d.NewDisk(drillDiskSize), diskDir)
}

// replaceDisk adds an empty disk in the place of a removed one, as docs/operations/disks.md says.
func (d *drill) replaceDisk(m *harness.Machine) {
	d.swapDrive(m)
	m.Serve()
	harness.EventuallySucceeds(d.Site.T, "the node has started and adds the disk", func() error {
		_, err := d.Run("disk", "add", m.Name, diskDir)
		return err
	})
	d.awaitData(m)
}

// replaceDiskWithEditor does the same as the manual of 0.12.0 said.
func (d *drill) replaceDiskWithEditor(m *harness.Machine) {
	d.swapDrive(m)
	m.Sh(`sed -i '\|"%s"|d' /var/lib/ashlar/chunkserver/disks`, diskDir)
	m.Serve()
	d.awaitData(m)
}

func (d *drill) awaitData(m *harness.Machine) {
	harness.Eventually(d.Site.T, "the new disk holds data", func() bool {
		for _, disk := range d.status().Disks {
			if disk.Node == m.Name && disk.State == "ok" && disk.Chunks > 0 {
				return true
			}
		}
		return false
	})
}

func TestAdviceForFailingDisksLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{})
	n2, n3 := d.n(2), d.n(3)

	d.step("a disk is not mounted when its node starts", func() {
		n2.Stop()
		disk := n2.Detach(diskDir)
		n2.Serve()
		d.Follow(d.Problem(wire.ProblemDiskOffline, "on n2.*\n.*that the disk is mounted").Next, "why disk")
		n2.Attach(disk, diskDir)
		d.Healthy()
	})
	d.step("a disk fails because of a loose cable", func() {
		n2.Inject("disk " + diskDir + " any error")
		d.rewrite()
		d.Follow(d.Problem(wire.ProblemDiskFailed, "on n2.*\n.*restart the node").Next, "why disk")
		n2.Inject()
		restart(n2)
		d.Healthy()
	})
	d.step("a disk fails and is replaced", func() {
		n3.Inject("disk " + diskDir + " any error")
		d.rewrite()
		d.Follow(d.Problem(wire.ProblemDiskFailed, "on n3.*\n.*remove it from the cluster").Next, "disk remove")
		d.Healthy()
		d.replaceDisk(n3)
	})
	d.step("a disk is missing and is replaced", func() {
		n2.Stop()
		disk := n2.Detach(diskDir)
		n2.Serve()
		d.Follow(d.Problem(wire.ProblemDiskOffline, "on n2.*\n.*first move its data").Next, "disk drain")
		d.Follow(d.Problem(wire.ProblemDiskOffline, "on n2.*\n.*remove it from the cluster").Next, "disk remove")
		d.Healthy()
		n2.Stop()
		n2.Attach(disk, diskDir)
		d.replaceDiskWithEditor(n2)
	})
	d.step("one disk hangs for a while, and then for good", func() {
		n3.Inject("disk " + diskDir + " any stall 10m")
		d.Problem(wire.ProblemDiskStalled, "on n3.*\nthe disk returns to service when it responds again")
		n3.Inject()
		d.Healthy()
		n2.Inject("disk " + diskDir + " any stall 10m")
		d.Follow(d.Problem(wire.ProblemDiskStalled, "on n2.*\n.*first move its data").Next, "disk drain")
		d.Follow(d.Problem(wire.ProblemDiskStalled, "on n2.*\n.*remove it from the cluster").Next, "disk remove")
		d.Healthy()
	})
	d.checkData()
}

// corrupt flips a bit in the last block of up to limit chunks on a node's disk.
func corrupt(t testing.TB, m *harness.Machine, limit int) {
	t.Helper()
	flipped := 0
	err := filepath.WalkDir(m.Path(diskDir+"/chunks"), func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || flipped == limit {
			return err
		}
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || info.Size() < 64<<10 {
			return err
		}
		b, at := make([]byte, 1), info.Size()-4096
		if _, err := f.ReadAt(b, at); err != nil {
			return err
		}
		b[0] ^= 1
		flipped++
		_, err = f.WriteAt(b, at)
		return err
	})
	if err != nil || flipped == 0 {
		t.Fatalf("%d chunks were corrupted on %s: %v", flipped, m.Name, err)
	}
}

func TestAdviceForDamagedAndDrainedDisksLeadsToAHealthyCluster(t *testing.T) {
	t.Parallel()
	d := newDrill(t, layout{})
	n1, n2, n3 := d.n(1), d.n(2), d.n(3)
	diskOf := func(m *harness.Machine) string {
		for _, disk := range d.status().Disks {
			if disk.Node == m.Name {
				return fmt.Sprint(disk.ID)
			}
		}
		return "none"
	}

	d.step("a pool has no disks", func() {
		n1.Sh("ashlar pool create fast --labels ssd")
		d.Problem(wire.ProblemPoolEmpty, "add disks that have the pool's labels")
		n1.Sh("ashlar disk set %s --labels ssd; ashlar disk set %s --labels ssd", diskOf(n1), diskOf(n2))
		d.Healthy()
		n1.Sh("ashlar pool delete fast")
	})
	d.step("damage is found while the other replica is down", func() {
		n3.Stop()
		d.Problem(wire.ProblemNodeDown, "n3")
		corrupt(t, n1, 20)
		n1.Refused("timeout 20 ashlar fs cp -r main:/data /tmp/")
		problem := d.Problem(wire.ProblemDiskDamaged, "on n1.*\nstart any node that is down.*ashlar disk scrub")
		n3.Serve()
		harness.Eventually(t, "n3 has caught up", func() bool { return d.status().Redundant })
		d.Follow(problem.Next, "disk scrub")
		n1.Sh("ashlar disk drain %s", diskOf(n1)) // The advice named no drain, which could not finish without n3.
		d.Follow(d.Problem(wire.ProblemDiskDrained, "on n1").Next, "disk remove")
		d.Healthy()
		d.replaceDisk(n1)
	})
	d.step("a disk has so much damage that it is drained", func() {
		n1.Sh("ashlar repair pause") // The drain would end too soon.
		corrupt(t, n2, 64)
		n1.Sh("ashlar disk scrub --wait")
		d.Follow(d.Problem(wire.ProblemDiskDraining, "on n2.*\nreplace the disk when it is empty").Next, "disk undrain")
		d.Healthy(wire.ProblemRepairPaused)
		corrupt(t, n2, 64)
		n1.Sh("ashlar disk scrub --wait; ashlar repair resume")
		d.Follow(d.Problem(wire.ProblemDiskDrained, "on n2.*damaged blocks").Next, "disk remove")
		d.Healthy()
		d.replaceDisk(n2)
	})
	d.step("a drained node and a drained disk are kept", func() {
		n1.Sh("ashlar node drain n3")
		d.Follow(d.Problem(wire.ProblemDiskDrained, "on n3").Next, "node undrain")
		d.Healthy()
		n1.Sh("ashlar disk drain %s", diskOf(n3))
		d.Follow(d.Problem(wire.ProblemDiskDrained, "on n3").Next, "disk undrain")
		d.Healthy()
	})
	d.checkData()
}
