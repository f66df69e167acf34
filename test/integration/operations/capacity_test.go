//go:build integration

package operations

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

func smallReserve(m *harness.Machine) {
	m.Sh(`sed -i '/^path *=/a reserve = "16MiB"' /etc/ashlar/ashlar.toml`)
}

// df returns one column of df for the mount. Sizes are in MiB.
func df(t *testing.T, m *harness.Machine, column string) int {
	t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(m.Sh("df -m --output=%s %s | tail -1", column, mountDir)))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestUnequalDisksStoreWhatDfPromisesAndARemovedSnapshotFreesSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{sizes: []string{"100M", "100M", "1G"}, install: "--replicas 2", prepare: smallReserve})
	client, admin := c.addClient("c", "10.0.0.9/24"), c.n(1).Admin()
	promised := df(t, client, "avail")
	client.Sh("head -c 30M /dev/urandom >/run/data; cp /run/data %s/file; mkdir %[1]s/fill", mountDir)
	c.n(1).Sh("ashlar fs snapshot main:/file main:/snapshot")
	client.Sh("dd if=/dev/urandom of=/run/data bs=1M count=10 conv=notrunc; dd if=/run/data of=%s/file bs=1M count=10 conv=notrunc,fsync", mountDir)

	// A file that meets a full disk fails, and the next one goes to the other disks. Data that is on both
	// small disks takes extra space until rebalancing has moved one of its replicas.
	harness.EventuallySucceeds(t, "the pool stores what df has promised", func() error {
		files := client.Sh(`cd %s/fill; for i in $(seq 200); do [ $(df -m --output=avail . | tail -1) -gt 2 ] || break
			f=$(mktemp -p .); dd if=/run/data of=$f bs=1M count=1 conv=fsync status=none 2>/dev/null || rm $f; done; ls | wc -l`, mountDir)
		written, err := strconv.Atoi(strings.TrimSpace(files))
		if written += 40; err == nil && written < promised*9/10 {
			err = fmt.Errorf("df promised %d MiB, and %d MiB were written", promised, written)
		}
		return err
	})
	admin.Problem(wire.ProblemPoolFilling, "pool default")

	// Rebalancing may have used a disk's reserve, which the freed space then refills. The mount's df does not show that.
	used := func() (mib int) {
		for i := 1; i <= 3; i++ {
			n, err := strconv.Atoi(strings.TrimSpace(c.n(i).Sh("df -m --output=used %s | tail -1", diskDir)))
			if err != nil {
				t.Fatal(err)
			}
			mib += n
		}
		return mib
	}
	before := used()
	client.Sh("rm %s/snapshot", mountDir)
	harness.Eventually(t, "both replicas of the overwritten blocks are free", func() bool { return before-used() >= 2*8 })
	c.n(1).Sh("ashlar fs cat main:/file >%s/file", harness.SharedDir)
	client.Sh("cmp /run/data %s/file; rm -r %s/fill", harness.SharedDir, mountDir)
	admin.Healthy()
}

func TestWritersGetENOSPCWhenTheDisksRunOutOfInodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{mkfs: []string{"-N", "512"}, install: "--replicas 2"})
	client, admin := c.addClient("c", "10.0.0.9/24"), c.n(1).Admin()
	disk, _ := strconv.Atoi(strings.TrimSpace(c.n(1).Sh("stat -f -c %%d %s", diskDir)))
	harness.Eventually(t, "the first heartbeats limit df to the inodes of the disks", func() bool { return df(t, client, "iavail") <= disk*3/2 })
	if n := df(t, client, "iavail"); n < disk {
		t.Errorf("df promises %d inodes, and each of three disks has %d", n, disk)
	}
	client.Sh("mkdir /run/files; for i in $(seq 1000); do echo $i >/run/files/$i; done")
	if out := client.Refused("timeout 2m cp -r /run/files %s", mountDir); !strings.Contains(out, "No space left on device") {
		t.Errorf("cp said: %s", out)
	}
	admin.Problem(wire.ProblemDiskInodes, "out of inodes.*\ndelete small files")
	if status, _ := c.n(1).Try("ashlar status -json"); !strings.Contains(status, `"redundant": true`) {
		t.Errorf("a placement group has lost a replica: %s", status)
	}
	client.Sh("rm -r %s/files", mountDir)
	admin.Healthy()
	client.Sh("cp /run/files/1 %s/again; sync %[1]s/again", mountDir)
}
