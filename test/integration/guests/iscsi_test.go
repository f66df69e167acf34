//go:build integration

package guests

import (
	"strings"
	"testing"
	"time"
)

const (
	targetName = "iqn.2026-01.org.example:disk"
	mib        = 1 << 20
	// slow is for what takes long under emulation on a busy machine.
	slow = 3 * time.Minute
)

// initiate starts a guest's initiator with these lines in iscsid.conf.
func initiate(g *Guest, settings string) {
	g.t.Helper()
	g.Run(`modprobe -a iscsi_tcp sd_mod sg
echo InitiatorName=iqn.2026-01.org.example:%s >/etc/iscsi/initiatorname.iscsi
cat >/etc/iscsi/iscsid.conf <<'END'
%s
END
iscsid`, g.Name, settings)
}

// chap are the settings of an initiator that proves who it is and wants the target to.
func chap() string {
	var conf strings.Builder
	for _, who := range []string{"node.session", "discovery.sendtargets"} {
		for key, value := range map[string]string{
			"authmethod": "CHAP", "username": userIn, "password": secretIn, "username_in": userOut, "password_in": secretOut,
		} {
			conf.WriteString(who + ".auth." + key + " = " + value + "\n")
		}
	}
	return conf.String()
}

// TestInitiatorOfLinux does with a target what an administrator would: find it,
// log in, use file systems on it, give room back, grow it, and go on when the
// gateway's process is killed.
func TestInitiatorOfLinux(t *testing.T) {
	c := newCluster(t, 1)
	c.target(targetName, 400*mib, "default/disk")
	node, portal := c.gateways[0].node, c.gateways[0].portal
	g := Boot(t, "initiator", Options{})
	initiate(g, chap()+"node.session.timeo.replacement_timeout = 60") // a lost connection has a minute before I/O fails

	if got := g.Run("iscsiadm -m discovery -t sendtargets -p %s", portal); !strings.Contains(got, portal+",1 "+targetName) {
		t.Fatalf("discovered %q", got)
	}
	record := "iscsiadm -m node -T " + targetName + " -p " + portal
	refusesStrangers(t, g, record)
	g.Run("%s --login", record)
	disk := g.Until(slow, "readlink -e /dev/disk/by-path/ip-%s-iscsi-%s-lun-1", portal, targetName)
	for _, fs := range []string{"ext4", "xfs"} {
		useFileSystem(t, g, c, fs, disk)
	}

	// Only the asynchronous event makes iscsid scan for LUNs. The kernel does not scan after a unit attention.
	c.Ashlar("image", "create", "default/second", "--size", "1MiB")
	c.Ashlar("target", "lun", "add", targetName, "default/second")
	g.Until(slow, "readlink -e /dev/disk/by-path/ip-%s-iscsi-%s-lun-2", portal, targetName)

	if err := c.sdk.ResizeImage(t.Context(), "default/disk", 600*mib, false); err != nil {
		t.Fatal(err)
	}
	// iscsid ignores the event for a new size. The kernel logs the unit attention, but does not rescan.
	g.Until(slow, "sg_turs %s; dmesg | grep 'Capacity data has changed'", disk)
	g.Until(slow, "iscsiadm -m session --rescan >/dev/null && test $(blockdev --getsize64 %s) = %d", disk, 600*mib)
	g.Run("mount %s /mnt && xfs_growfs /mnt && test $(df -m --output=size /mnt | tail -1) -gt 500", disk)

	io := g.Start("fio --name=x --filename=/mnt/fio --size=16m --rw=randwrite --bs=16k --ioengine=libaio --iodepth=8 --direct=1" +
		" --verify=crc32c --verify_fatal=1 --time_based --runtime=15")
	g.Until(slow, "test -s /mnt/fio")
	c.Dev("kill", node)
	g.Until(slow, "grep -v LOGGED_IN /sys/class/iscsi_session/session*/state")
	if io.Done() {
		t.Error("I/O did not wait for the target")
	}
	c.Dev("start", node)
	io.Wait(slow)
	g.Run("umount /mnt && xfs_repair -n %s && %s --logout && test ! -e %s", disk, record, disk)
}

// refusesStrangers tries to log in with wrong secrets: the target refuses, or the
// initiator does not believe that it is the target.
func refusesStrangers(t *testing.T, g *Guest, record string) {
	t.Helper()
	g.Run("%s -o update -n node.session.initial_login_retry_max -v 1", record)
	for key, wrong := range map[string]struct {
		right  string
		status int
	}{
		"password":    {secretIn, 24},  // ISCSI_ERR_LOGIN_AUTH_FAILED
		"password_in": {secretOut, 19}, // ISCSI_ERR_FATAL_LOGIN
	} {
		secret := record + " -o update -n node.session.auth." + key + " -v "
		g.Run("%s something-else", secret)
		if status, out := g.Start("%s --login", record).Status(slow); status != wrong.status {
			t.Errorf("logging in with a wrong %s: exit status %d\n%s", key, status, out)
		}
		g.Run("%s %s", secret, wrong.right)
	}
}

// useFileSystem makes a file system, works on it, and gives room back.
func useFileSystem(t *testing.T, g *Guest, c *cluster, fs, disk string) {
	t.Helper()
	force := map[string]string{"ext4": "-F", "xfs": "-f"}[fs]
	g.Start("mkfs.%s -q %s %s && mount %s /mnt", fs, force, disk, disk).Wait(slow)
	g.Start("fio --name=x --filename=/mnt/fio --size=16m --rw=randwrite --bs=4k --ioengine=libaio --iodepth=16 --direct=1" +
		" --verify=crc32c --do_verify=1 --verify_fatal=1").Wait(slow)
	g.Start("cp -a /usr/sbin /mnt/tree && dd if=/dev/urandom of=/mnt/big bs=1M count=32 status=none && sync").Wait(slow)
	full := c.stored("default/disk")
	// Not by diff: that of BusyBox follows links, and some lead out of the tree.
	g.Start("umount /mnt && mount %s /mnt && (cd /usr/sbin && find . -type f | xargs md5sum) | (cd /mnt/tree && md5sum -c)"+
		" && rm /mnt/big && sync && fstrim /mnt && umount /mnt", disk).Wait(slow)
	if left := c.stored("default/disk"); left > full-30*mib {
		t.Errorf("%s: %d MiB are stored after trimming 32 MiB of %d MiB", fs, left/mib, full/mib)
	}
}
