//go:build integration

package guests

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/address"
)

func TestCSISanityPasses(t *testing.T) {
	tools, err := exec.Command("../../../scripts/csi-tools.sh").Output()
	if err != nil {
		t.Fatalf("run scripts/csi-tools.sh first, because the tests have no network: %v", err)
	}
	c := newCSICluster(t)
	n := c.boot("node", "120")
	n.Put(filepath.Join(strings.TrimSpace(string(tools)), "csi-sanity"), "/tmp/sanity")
	for _, kind := range []struct{ name, class, access string }{
		{"block", "{kind: block}", "mount"}, {"raw", "{kind: block}", "block"}, {"shared", "{kind: shared, volume: main}", "mount"},
	} {
		t.Run(kind.name, func(t *testing.T) {
			out := n.For(t).Start(`echo '%s' >/tmp/class && /tmp/sanity -ginkgo.no-color -csi.endpoint unix:///run/csi.sock -csi.controllerendpoint dns:///%s \
-csi.testvolumeparameters /tmp/class -csi.testvolumeaccesstype %s -csi.testvolumesize %d -csi.testvolumeexpandsize %d`, kind.class, c.endpoint, kind.access, 64*mib, 128*mib).Wait(2 * slow)
			summary := regexp.MustCompile(`SUCCESS! -- [5-9]\d Passed.*`).FindString(out)
			if t.Log(summary); summary == "" {
				t.Errorf("too few checks ran:\n%s", out)
			}
		})
	}
	n.wantClean()
	if images, err := c.sdk.Images(c.Ctx, ""); len(images) > 0 || err != nil {
		t.Errorf("images are left: %v, %v", images, err)
	}
	if left := c.Ashlar("fs", "ls", "main:/csi"); regexp.MustCompile(`csi(snap)?-`).MatchString(left) {
		t.Errorf("directories are left:\n%s", left)
	}
}

// content reads a whole image.
func (c *csiCluster) content(v csiVolume) []byte {
	i, err := c.sdk.OpenImage(c.Ctx, v.image(), client.OpenImage{ReadOnly: true})
	c.Check(err)
	defer i.Close(c.Ctx)
	data := make([]byte, i.Size())
	for at := 0; at < len(data); at += mib {
		c.Check(i.ReadAt(c.Ctx, data[at:at+mib], uint64(at)))
	}
	return data
}

// Two volumes move away from a paused node. One of them is attached to that node again before it
// resumes, so the target admits the name of the old session.
func TestCSIFencesAPausedNode(t *testing.T) {
	c := newCSICluster(t)
	old, next := c.boot("old", "30"), c.boot("next", "120")
	moved, returned := c.create("moved", "ext4", 32*mib, ""), c.create("returned", "ext4", 32*mib, "")
	volumes, writers := []csiVolume{moved, returned}, []*Job(nil)
	for _, v := range volumes {
		old.mount(v)
		old.Run("cd %s && echo old >owner && sync -f .", v.path())
		writers = append(writers, old.Start("cd %s; while dd if=/dev/urandom of=file$((i++ %% 20)) bs=4k count=64 oflag=direct conv=fsync status=none; do :; done", v.path()))
		old.Until(slow, "test -s %s/file2", v.path())
	}
	stale := old.attach(moved)
	c.Check(old.qemu.Process.Signal(syscall.SIGSTOP))
	if writers[0].Done() || writers[1].Done() {
		t.Fatal("a writer ended before the pause")
	}
	for _, v := range volumes {
		began := time.Now()
		old.detach(v)
		t.Logf("the fence took %v", time.Since(began))
		next.mount(v)
		next.Run("cd %s && grep old owner && rm file* && echo next >owner && head -c 4M /dev/urandom >data && md5sum data owner >sums", v.path())
	}
	next.Run("fsfreeze --freeze %s", moved.path())
	next.unmount(returned)
	next.detach(returned)
	again := old.attach(returned)
	before := [][]byte{c.content(moved), c.content(returned)}

	c.Check(old.qemu.Process.Signal(syscall.SIGCONT))
	for _, w := range writers {
		t.Logf("the resumed writer failed with: %s", w.Wait(slow))
	}
	old.Run("sync")
	old.unmount(moved)
	if old.stage(moved, stale) == nil {
		t.Error("the fenced node logged in with its old secret")
	}
	old.unmount(moved)
	old.unpublish(returned, returned.path())
	for i, v := range volumes {
		if !bytes.Equal(c.content(v), before[i]) {
			t.Errorf("the fenced node has changed %s", v.id)
		}
	}

	c.Check(old.stage(returned, again)) // it replaces the dead mount
	next.Run("fsfreeze --unfreeze %s", moved.path())
	for n, v := range map[*csiNode]csiVolume{old: returned, next: moved} {
		n.mount(v)
		n.Run("cd %s && echo 3 >/proc/sys/vm/drop_caches && md5sum -c sums && touch more", v.path())
		n.unmount(v)
		n.wantClean()
		file := filepath.Join(c.Dir, "image")
		c.Check(os.WriteFile(file, c.content(v), 0o600))
		c.Check(harness.Exec(c.Ctx, "e2fsck", "-fn", file))
	}
}

func TestCSIVolumesFollowAFloatingAddress(t *testing.T) {
	heads := address.StartHeads(t, bridge)
	c := &csiCluster{cluster: &cluster{Fixture: heads.Fixture()}, gateway: heads.Address.String()}
	c.startController(heads.Ashlar, heads.Dial)
	n := c.boot("node", "120")
	n.Run("ip address add %s dev eth0", heads.Client(n.number))
	block, shared := c.create("block", "ext4", 64*mib, ""), c.create("shared", "nfs", 64*mib, "")
	n.mount(block)
	n.mount(shared)
	io := n.verify(block.path() + "/fio")
	for _, how := range []string{"kill -9", "drained", "SIGSTOP"} {
		restore := heads.Move(how)
		io.goesOn()
		n.Run("echo %s | dd of=%s/file conv=fsync", how, shared.path())
		restore()
	}
	t.Logf("the slowest request took %v", io.end())
	n.unmount(block)
	n.unmount(shared)
	n.wantClean()
}

func TestCSINodeService(t *testing.T) {
	c := newCSICluster(t)
	n := c.boot("node", "15")
	for _, test := range []struct {
		name string
		run  func(*testing.T, *csiCluster, *csiNode)
	}{
		{"volumes grow and are restored", csiVolumesGrowAndAreRestored},
		{"data is never formatted", csiDataIsNeverFormatted},
		{"a killed plugin does not disturb IO", csiKilledPluginDoesNotDisturbIO},
		{"other users of a disk are evicted or named", csiOtherUsersOfADiskAreEvictedOrNamed},
		{"unmounting needs no gateway", csiUnmountingNeedsNoGateway},
	} {
		t.Run(test.name, func(sub *testing.T) {
			c.T, n.Guest = sub, n.For(sub)
			defer func() { c.T = t }()
			test.run(sub, c, n)
			n.wantClean()
		})
	}
}

// wantUsage checks the statistics of a volume that holds 4 MiB. A file system keeps a part of the size for itself.
func (n *csiNode) wantUsage(v csiVolume, size int64) {
	n.t.Helper()
	stats, err := n.NodeGetVolumeStats(n.c.Ctx, &spec.NodeGetVolumeStatsRequest{VolumeId: v.id, VolumePath: v.path()})
	n.c.Check(err)
	if u := stats.Usage[0]; u.Total > size || u.Total < size*3/4 || v.capability.GetMount() != nil && (u.Used < 4*mib || u.Used > size/8 || stats.Usage[1].Used == 0) {
		n.t.Errorf("%s has %d bytes, but reports %v", v.id, size, stats)
	}
}

func csiVolumesGrowAndAreRestored(t *testing.T, c *csiCluster, n *csiNode) {
	n.Run("head -c 4M /dev/urandom >/tmp/data")
	for fsType, file := range map[string]string{"ext4": "/file", "xfs": "/file", "nfs": "/file", "raw": ""} {
		v := c.create(fsType, fsType, 320*mib, "")
		if err := n.publish(v, v.path(), false); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("publishing %s before staging: %v", v.id, err)
		}
		n.mount(v)
		n.Run("dd if=/tmp/data of=%s bs=1M conv=fsync", v.path()+file)
		n.wantUsage(v, 320*mib)
		snapshot, err := c.CreateSnapshot(c.Ctx, &spec.CreateSnapshotRequest{Name: fsType, SourceVolumeId: v.id})
		c.Check(err)
		n.Run("echo changed | dd of=%s conv=notrunc,fsync", v.path()+file)

		larger := &spec.CapacityRange{RequiredBytes: 640 * mib}
		c.ok(c.ControllerExpandVolume(c.Ctx, &spec.ControllerExpandVolumeRequest{VolumeId: v.id, CapacityRange: larger}))
		c.ok(n.NodeExpandVolume(c.Ctx, &spec.NodeExpandVolumeRequest{VolumeId: v.id, VolumePath: v.path(), StagingTargetPath: v.staging(), CapacityRange: larger}))
		n.wantUsage(v, 640*mib)

		restored := c.create(fsType+"-restored", fsType, 480*mib, snapshot.Snapshot.SnapshotId)
		n.mount(restored)
		n.Run("head -c 4M %s | cmp - /tmp/data", restored.path()+file)
		n.wantUsage(restored, 480*mib)
		if err := n.publish(v, restored.path(), false); status.Code(err) != codes.AlreadyExists {
			t.Errorf("publishing %s over another volume: %v", v.id, err)
		}
		if fsType != "raw" {
			c.Check(n.publish(v, "/mnt/reader", true))
			n.Run("touch %s/new && test -e /mnt/reader/new && ! rm /mnt/reader/new", v.path())
			n.unpublish(v, "/mnt/reader")
		}
		if fsType == "nfs" {
			n.Run("cd %s && setpriv --reuid 7 --regid 2000 --clear-groups touch mine && truncate -s 1G mine 2>&1 | grep quota", restored.path())
		}
		n.unmount(v)
		n.unmount(restored)
	}
}

func csiDataIsNeverFormatted(t *testing.T, c *csiCluster, n *csiNode) {
	refused := func(v csiVolume) {
		t.Helper()
		before := c.stored(v.image())
		if err := n.stage(v, n.attach(v)); status.Code(err) != codes.FailedPrecondition || c.stored(v.image()) != before {
			t.Errorf("staging %s returned %v, and it has %d bytes instead of %d", v.id, err, c.stored(v.image()), before)
		}
		n.unmount(v)
	}
	// One sector far from any signature, written during the same attachment.
	raw := c.create("sector", "raw", 10<<30, "")
	n.mount(raw)
	n.Run("echo data | dd of=%s bs=1M seek=9000 conv=fsync", raw.path())
	n.unmount(raw)
	refused(c.create("sector", "ext4", 10<<30, ""))

	other := c.create("other", "ext4", 320*mib, "")
	n.mount(other)
	n.unmount(other)
	other.capability.GetMount().FsType = "xfs"
	refused(other)
}

func csiOtherUsersOfADiskAreEvictedOrNamed(t *testing.T, c *csiCluster, n *csiNode) {
	v := c.create("held", "ext4", 32*mib, "")
	// agent starts a process with a private copy of the host's mounts, as a pod with a hostPath has.
	agent := func(dir string) string {
		return strings.TrimSpace(n.Run("cd /; unshare --mount sh -c 'cd %s; exec sleep 3600' >/dev/null 2>&1 & until grep -q sleep /proc/$!/comm; do sleep 0.1; done; echo $!", dir))
	}
	wantNamed := func(err error, holder string) {
		t.Helper()
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), holder) || strings.Contains(err.Error(), "e2fsck") {
			t.Errorf("the error does not name %s: %v", holder, err)
		}
	}
	n.mount(v)
	idle := agent("/")
	n.unmount(v)

	n.mount(v)
	disk, busy := strings.TrimSpace(n.Run("findmnt -no SOURCE %s", v.path())), agent(v.staging())
	n.unpublish(v, v.path())
	_, err := n.NodeUnstageVolume(c.Ctx, &spec.NodeUnstageVolumeRequest{VolumeId: v.id, StagingTargetPath: v.staging()})
	wantNamed(err, "process "+busy+" (sleep)")
	n.Run("kill %s %s; modprobe dm_mod", idle, busy)

	n.Until(slow, "dmsetup create --noudevsync mpatha --uuid mpath-1 --table '0 8 linear %s 0'", disk)
	wantNamed(n.stage(v, n.attach(v)), "multipath device mpatha")
	n.Until(slow, "dmsetup remove --noudevsync mpatha")
	n.mount(v)
	n.unmount(v)
}

func csiKilledPluginDoesNotDisturbIO(t *testing.T, c *csiCluster, n *csiNode) {
	block, shared := c.create("busy-block", "ext4", 64*mib, ""), c.create("busy-shared", "nfs", 64*mib, "")
	n.mount(block)
	n.mount(shared)
	const state = "grep csi- /proc/self/mountinfo; ls /sys/class/iscsi_session; ss -Htn state established '( dport 3260 or dport 2049 )' | awk '{print $3}' | sort"
	before := n.Run(state)
	io := n.verify(block.path() + "/fio")
	files := n.Start(`set -e; cd %s; until [ -e /tmp/enough ]; do echo $((++i)) >f; test $(dd if=f iflag=direct status=none) = $i; : >/tmp/progress; sleep 1; done`, shared.path())
	n.killPlugin()
	io.goesOn()
	n.Run("rm -f /tmp/progress")
	n.Until(slow, "test -e /tmp/progress")
	n.startPlugin()
	n.mount(block)
	n.mount(shared)
	longest := io.end()
	t.Logf("the slowest request took %v", longest)
	harness.WarnIfSlow(t, "the slowest request", longest, time.Second)
	files.Wait(slow)
	if after := n.Run(state); after != before {
		t.Errorf("the mounts, sessions or connections changed from\n%s\nto\n%s", before, after)
	}
	n.unmount(block)
	n.unmount(shared)
}

func csiUnmountingNeedsNoGateway(t *testing.T, c *csiCluster, n *csiNode) {
	volumes := []csiVolume{c.create("idle", "nfs", 64*mib, ""), c.create("polled", "nfs", 64*mib, ""), c.create("cut-off", "ext4", 64*mib, "")}
	for _, v := range volumes {
		n.mount(v)
		n.Run("echo data >%s/file", v.path())
	}
	Reach(t, c.gateway, false)
	defer Reach(t, c.gateway, true)
	go n.NodeGetVolumeStats(c.Ctx, &spec.NodeGetVolumeStatsRequest{VolumeId: volumes[1].id, VolumePath: volumes[1].path()})
	n.Until(slow, "grep -q nfs /proc/$(cat /run/csi.pid)/task/*/stack")
	for _, v := range volumes {
		began := time.Now()
		n.unmount(v)
		t.Logf("unmounting %s took %v", v.id, time.Since(began))
	}
}
