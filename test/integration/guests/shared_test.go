//go:build integration

package guests

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const (
	// heartbeats that a host may miss before OCFS2 takes it for dead: 30 s, half of
	// the default and twice of what multipath may need.
	heartbeats = 16
	// sharedLines is how many lines each host writes to a file of both.
	sharedLines = 60
)

// twoHosts are two hosts, each by multipath through both gateways, with one disk.
func twoHosts(t *testing.T, image string) (c *cluster, hosts [2]*Guest, disk string) {
	t.Helper()
	if !long {
		t.Skip("make test-long STAGE=guests-long runs this test")
	}
	c = newCluster(t, 2)
	c.target(targetName, 256*mib, "default/"+image)
	for i := range hosts {
		hosts[i] = Boot(t, fmt.Sprint("host", i), Options{})
		c.attach(hosts[i], "default-"+image)
	}
	return c, hosts, "/dev/mapper/default-" + image
}

// recommendedFor is a file that shared-disks.md recommends, with the addresses of two hosts.
func recommendedFor(t *testing.T, hosts [2]*Guest, file string) string {
	t.Helper()
	conf := recommended(t, "shared-disks.md", file)
	for i, h := range hosts {
		conf = strings.ReplaceAll(conf, fmt.Sprint("10.0.0.10", i), h.Address)
	}
	return conf
}

// TestTwoHostsShareAVolumeGroup: each uses a logical volume of its own, and one of them
// moves.
func TestTwoHostsShareAVolumeGroup(t *testing.T) {
	_, hosts, disk := twoHosts(t, "lvm")
	for _, h := range hosts {
		h.Run("cat >/etc/lvm/lvmlocal.conf <<'END'\n%s\nEND", recommended(t, "shared-disks.md", "/etc/lvm/lvmlocal.conf"))
	}
	hosts[0].Run("vgcreate --setautoactivation n vms %s && for i in 0 1; do lvcreate -an -Zn -Wn -L 48M -n vm$i vms || exit; done", disk)
	var io [2]*verified
	for i, h := range hosts {
		h.Start("lvchange -ay vms/vm%d && mkfs.ext4 -q /dev/vms/vm%d && mount /dev/vms/vm%d /mnt", i, i, i).Wait(slow)
		io[i] = h.verify("/mnt/fio")
	}
	for i := range io {
		io[i].goesOn()
		io[i].end()
	}
	sum := hosts[0].Run("sha256sum </mnt/fio")
	hosts[0].Run("umount /mnt && lvchange -an vms/vm0")
	if got := hosts[1].Run("lvchange -ay vms/vm0 && e2fsck -fn /dev/vms/vm0 >/dev/null 2>&1 && mkdir -p /media && mount /dev/vms/vm0 /media && sha256sum </media/fio"); got != sum {
		t.Errorf("after it has moved, a file of a logical volume has the sum %s, not %s", got, sum)
	}
	hosts[1].Run("umount /media /mnt && e2fsck -fn /dev/vms/vm1 && lvchange -an vms")
}

// TestTwoHostsShareOCFS2: both write to one file system, and one goes on when the other
// and a gateway die.
func TestTwoHostsShareOCFS2(t *testing.T) {
	c, hosts, disk := twoHosts(t, "ocfs2")
	conf := recommendedFor(t, hosts, "/etc/ocfs2/cluster.conf")
	for i, h := range hosts {
		// What `service o2cb online` does.
		h.Run(`cat >/etc/ocfs2/cluster.conf <<'END'
%s
END
modprobe -a ocfs2 ocfs2_stackglue ocfs2_stack_o2cb ocfs2_dlmfs && mkdir /dlm && mount -t ocfs2_dlmfs ocfs2_dlmfs /dlm &&
echo o2cb >/sys/fs/ocfs2/cluster_stack && o2cb register-cluster prdcluster &&
echo %d >/sys/kernel/config/cluster/prdcluster/heartbeat/dead_threshold`, conf, heartbeats)
		if i == 0 { // journals are written with zeros: small ones are enough here
			h.Start("yes | mkfs.ocfs2 -b 4K -C 64K -N 2 -J size=16M -L testblocka -T datafiles -F %s", disk).Wait(slow)
		}
		h.Start("mount -t ocfs2 %s /mnt", disk).Wait(slow)
	}
	shareFiles(t, c, hosts, "default/ocfs2")
	hosts[0].Start("umount /mnt && fsck.ocfs2 -fn %s", disk).Wait(slow)
}

// shareFiles has two hosts work on /mnt, which is one file system, until one of them dies
// with a lock in its hands, and the gateway that has the disk with it.
func shareFiles(t *testing.T, c *cluster, hosts [2]*Guest, image string) {
	t.Helper()
	appendInTurn(t, hosts)
	appendAtWill(t, hosts)
	follow(t, hosts)

	locks := hosts[1].Start("exec 9>>/mnt/log.lock; flock 9; touch /mnt/locked; while echo x >>/mnt/held; do :; done")
	hosts[0].Until(slow, "test -s /mnt/held && test -e /mnt/locked")
	if locks.Done() {
		t.Error("the other host does not hold its lock")
	}
	owner := c.owner(image)
	hosts[1].Kill()
	c.Dev("kill", owner.node)
	began := time.Now()
	hosts[0].Start("exec 9>>/mnt/log.lock; flock 9; echo survived >>/mnt/held && sync && tail -1 /mnt/held | grep survived").Wait(slow)
	t.Logf("the host that is left went on after %.0f s", time.Since(began).Seconds())
	c.Dev("start", owner.node)
	hosts[0].paths("active", 2)
}

// TestTwoHostsShareGFS2 does the same with GFS2, whose locks need corosync and dlm_controld.
func TestTwoHostsShareGFS2(t *testing.T) {
	c, hosts, disk := twoHosts(t, "gfs2")
	conf := recommendedFor(t, hosts, "/etc/corosync/corosync.conf")
	for _, h := range hosts {
		// Who is killed here writes no more: there is nobody to fence.
		h.Run(`cat >/etc/corosync/corosync.conf <<'END'
%s
END
mkdir -p /etc/dlm && echo enable_fencing=0 >/etc/dlm/dlm.conf
modprobe -a dlm gfs2 && corosync`, conf)
	}
	for _, h := range hosts {
		h.Until(slow, "corosync-quorumtool | grep -E 'Quorate: +Yes'")
		h.Run("dlm_controld")
		h.Until(slow, "dlm_tool status")
	}
	hosts[0].Start("mkfs.gfs2 -O -p lock_dlm -t prdcluster:shared -j 2 -J 8 %s", disk).Wait(slow)
	for _, h := range hosts {
		h.Start("mount -t gfs2 %s /mnt", disk).Wait(slow)
	}
	shareFiles(t, c, hosts, "default/gfs2")
	hosts[0].Start("umount /mnt && fsck.gfs2 -n %s", disk).Wait(slow)
}

// appendInTurn has both hosts append to one file, each line under a lock and with the
// file opened anew, and write between each other's lines to another.
func appendInTurn(t *testing.T, hosts [2]*Guest) {
	t.Helper()
	hosts[0].Run("touch /mnt/log /mnt/log.lock /mnt/strided") // two that make one name at once: one may fail
	var jobs [2]*Job
	for i, h := range hosts {
		jobs[i] = h.Start(`me=%d lines=%d
touch /mnt/here.$me; until [ -e /mnt/here.$((1 - me)) ]; do sleep 0.05; done
line() { printf 'host%%d %%06d ................................................\n' $me $1; }
size=$(line 0 | wc -c)
for ((i = 0; i < lines; i++)); do
	flock 9; line $i >>/mnt/log || exit; flock -u 9
	line $i | dd of=/mnt/strided bs=$size seek=$((2 * i + me)) conv=notrunc status=none || exit
done 9>>/mnt/log.lock`, i, sharedLines)
	}
	for _, j := range jobs {
		j.Wait(slow)
	}
	for _, h := range hosts {
		for _, file := range []string{"log", "strided"} {
			next, turns, last := [2]int{}, 0, -1
			for l := range strings.SplitSeq(h.Run("cat /mnt/%s", file), "\n") {
				var who, n int
				if _, err := fmt.Sscanf(l, "host%d %d ................................................", &who, &n); err != nil || who < 0 || who > 1 || n != next[who] {
					t.Fatalf("%s: %s has the line %q after %v lines", h.Name, file, l, next)
				}
				if next[who]++; who != last {
					turns, last = turns+1, who
				}
			}
			if next != [2]int{sharedLines, sharedLines} || turns < 3 {
				t.Errorf("%s: %s has %v lines in %d turns", h.Name, file, next, turns)
			}
		}
	}
}

// appendAtWill has both hosts append to one file without a lock, and says what is left:
// that is the file system's affair, and told in docs/operations/shared-disks.md.
func appendAtWill(t *testing.T, hosts [2]*Guest) {
	t.Helper()
	hosts[0].Run("touch /mnt/bare")
	var jobs [2]*Job
	for i, h := range hosts {
		jobs[i] = h.Start("touch /mnt/ready.%d; until [ -e /mnt/ready.%d ]; do sleep 0.05; done; for ((i = 0; i < %d; i++)); do echo host%d $i end >>/mnt/bare || exit; done",
			i, 1-i, sharedLines, i)
	}
	for _, j := range jobs {
		j.Wait(slow)
	}
	t.Logf("of %d lines that were appended without a lock, %s are left", len(hosts)*sharedLines,
		hosts[0].Run("grep -cxE 'host[01] [0-9]+ end' /mnt/bare || true"))
}

// follow has one host append, and the other see each line by tail -f.
func follow(t *testing.T, hosts [2]*Guest) {
	t.Helper()
	hosts[0].Run("echo first >/mnt/followed")
	hosts[1].Start("tail -n +1 -s 0.1 -f /mnt/followed >/tmp/seen")
	for _, line := range []string{"first", "second", "third", "fourth"} {
		hosts[0].Run("grep -qx %s /mnt/followed || echo %s >>/mnt/followed", line, line)
		hosts[1].Until(slow, `test "$(tail -1 /tmp/seen)" = %s`, line)
	}
	hosts[1].Run("cmp /tmp/seen /mnt/followed && killall tail")
}
