//go:build integration

package guests

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
)

// fault is what happens to the gateway that has an image while it is used.
type fault struct {
	what string
	// most is how long I/O may stand still.
	most       time.Duration
	begin, end func(c *cluster, g gateway)
}

var faults = []fault{
	{"killed", 8 * time.Second,
		func(c *cluster, g gateway) { c.Dev("kill", g.node) }, func(c *cluster, g gateway) { c.Dev("start", g.node) }},
	{"paused", 13 * time.Second,
		func(c *cluster, g gateway) { c.Dev("pause", g.node) }, func(c *cluster, g gateway) { c.Dev("resume", g.node) }},
	{"silent", 13 * time.Second,
		func(c *cluster, g gateway) { reach(c.T, g, false) }, func(c *cluster, g gateway) { reach(c.T, g, true) }},
}

// reach cuts a gateway off from guests, not from the cluster, or ends that.
func reach(t testing.TB, g gateway, there bool) {
	t.Helper()
	host, _, err := net.SplitHostPort(g.portal)
	if err != nil {
		t.Fatal(err)
	}
	Reach(t, host, there)
}

// TestMultipathOverTwoGateways: a host sees one disk through two gateways, and goes on
// when the one that has it is lost. Once it is back, so is its path.
func TestMultipathOverTwoGateways(t *testing.T) {
	c := newCluster(t, 2)
	c.target(targetName, 128*mib, "default/disk")
	g := Boot(t, "host", Options{})
	c.attach(g, "default-disk")
	g.groups()
	t.Logf("multipath -ll\n%s", g.Run("multipath -ll"))
	if maps := g.Run("multipath -ll | grep -c ASHLAR,Image"); maps != "1" {
		t.Errorf("%s disks", maps)
	}

	const disk = "/dev/mapper/default-disk"
	g.Start("mkfs.ext4 -q %s && mount %s /mnt", disk, disk).Wait(slow)
	for _, f := range faults {
		if !long && f.what != "killed" {
			continue
		}
		io := g.verify("/mnt/fio")
		owner := c.owner("default/disk")
		f.begin(c, owner)
		g.paths("failed", 1)
		io.goesOn()
		f.end(c, owner)
		g.paths("active", 2)
		g.groups()
		io.goesOn()
		stall := io.end()
		t.Logf("%s: I/O waited for at most %.1f s", f.what, stall.Seconds())
		if long && stall > f.most {
			t.Errorf("%s: I/O waited for %.1f s, at most %.0f s", f.what, stall.Seconds(), f.most.Seconds())
		}
	}
	g.Start("umount /mnt && e2fsck -fn %s", disk).Wait(slow)
	if long {
		roundRobin(t, g, c)
	}
	g.Run("multipath -F && iscsiadm -m node --logout")
}

// groups waits until one path is optimized and the other is not.
func (g *Guest) groups() {
	g.t.Helper()
	g.Until(slow, `test "$(multipath -ll | grep -o 'prio=[0-9]*' | sort | tr '\n' ' ')" = 'prio=10 prio=50 '`)
}

// roundRobin uses a disk with the configuration that many guides have: all ways in one
// group, in turn, and errors at once when none is left.
func roundRobin(t *testing.T, g *Guest, c *cluster) {
	t.Helper()
	wwid := g.Run("multipathd show maps raw format %%w")
	g.Run("multipath -F")
	g.multipath(fmt.Sprintf(`defaults {
    path_grouping_policy multibus
    path_selector "round-robin 0"
    path_checker readsector0
    rr_min_io_rq 10
    max_fds 8192
    rr_weight priorities
    failback immediate
    no_path_retry fail
    user_friendly_names yes
}
multipaths {
    multipath {
        wwid %s
        alias test_block_a
    }
}`, wwid))
	g.Until(slow, "test -b /dev/mapper/test_block_a")
	g.paths("active", 2)
	t.Logf("multipath -ll\n%s", g.Run("multipath -ll"))
	if groups := g.Run("multipath -ll | grep -c policy="); groups != "1" {
		t.Errorf("%s groups of paths", groups)
	}
	g.Start("mount /dev/mapper/test_block_a /mnt").Wait(slow)
	io := g.verify("/mnt/fio")
	owner := c.owner("default/disk")
	c.Dev("kill", owner.node)
	g.paths("failed", 1)
	io.goesOn()
	c.Dev("start", owner.node)
	g.paths("active", 2)
	io.goesOn()
	io.end()
	for _, gw := range c.gateways {
		g.Run("test $(awk '{print $5}' /sys/class/block/$(basename $(readlink -e /dev/disk/by-path/ip-%s-iscsi-%s-lun-1))/stat) -gt 100", gw.portal, targetName)
	}
	g.Start("umount /mnt && e2fsck -fn /dev/mapper/test_block_a").Wait(slow)
}

// verified is I/O that goes on until it is told to end: a file is written in random
// order and read back, again and again.
type verified struct {
	*Job
	file string
}

func (g *Guest) verify(file string) *verified {
	g.t.Helper()
	v := &verified{g.Start(`rm -f /tmp/enough /tmp/latencies
until [ -e /tmp/enough ]; do
	fio --name=x --filename=%s --size=8m --rw=randwrite --bs=16k --ioengine=libaio --iodepth=4 --direct=1 \
		--verify=crc32c --verify_fatal=1 --output-format=json --output=/tmp/fio || { cat /tmp/fio; exit 1; }
	cat /tmp/fio >>/tmp/latencies
done`, file), file}
	v.goesOn()
	return v
}

// goesOn waits until more is written.
func (v *verified) goesOn() {
	v.guest.t.Helper()
	before := v.written()
	harness.Eventually(v.guest.t, "I/O continues", func() bool {
		if v.written() >= before+20 {
			return true
		}
		if v.Done() {
			v.Wait(slow)
			v.guest.t.Fatal("I/O ended by itself")
		}
		return false
	})
}

// written is how many writes the disk has done.
func (v *verified) written() (n int) {
	v.guest.t.Helper()
	out := v.guest.Run("awk '{print $5}' /sys/dev/block/$(stat -c %%Hd:%%Ld $(dirname %s))/stat", v.file)
	if _, err := fmt.Sscan(out, &n); err != nil {
		v.guest.t.Fatalf("%q: %v", out, err)
	}
	return n
}

// end returns the longest time that anything took.
func (v *verified) end() time.Duration {
	v.guest.t.Helper()
	v.guest.Run("touch /tmp/enough")
	v.Wait(slow)
	type direction struct {
		Latency struct{ Max int64 } `json:"lat_ns"`
	}
	var worst int64
	all := json.NewDecoder(strings.NewReader(v.guest.Run("cat /tmp/latencies")))
	for all.More() {
		var run struct {
			Jobs []struct{ Read, Write direction }
		}
		if err := all.Decode(&run); err != nil {
			v.guest.t.Fatal(err)
		}
		for _, j := range run.Jobs {
			worst = max(worst, j.Read.Latency.Max, j.Write.Latency.Max)
		}
	}
	return time.Duration(worst)
}
