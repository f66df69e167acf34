//go:build integration

package guests

import (
	"os/exec"
	"strings"
	"testing"
)

// samba copies this machine's Samba, with the libraries that it needs, to the directory $0.
const samba = `files=$(ls -d /usr/sbin/{smbd,ctdbd} /usr/bin/{ctdb,net,smbcontrol,smbstatus,testparm,getent} /usr/libexec/ctdb/ctdb[-_]{eventd,*helper} \
	/usr/lib/*/samba/vfs/{fruit,streams_xattr,acl_xattr,shadow_copy2,fileid}.so)
libraries=$(ldd $files | sed -n 's,.*=> \(/usr\)\?\(/[^ ]*\).*,/usr\2,p' | sort -u | grep -v '/lib[cm]\.so')
cp -L --parents $files $libraries "$0"
mkdir -p "$0"/var/{log,lib}/samba`

func TestSystemdHasAGatewayServeSMB(t *testing.T) {
	c := firstNode(t)
	root := c.installed()
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
	run("bash", "-ec", samba, root)
	g := Boot(t, "n2", Options{MemoryMiB: 1024, Units: root})
	g.Run("mkdir /srv/ashlar && ashlar install --name n2 --join /etc/ashlar/client.toml --addr %s:9500 --disk /srv/ashlar --gateway", g.Address)
	g.Start("systemctl start ashlar && mkdir -m 777 /mnt/main/pub").Wait(slow)
	c.Ashlar("share", "add", "pub", "main:/pub", "--guest")
	c.Ashlar("smb", "enable")
	g.Start("grep -m 1 'SMB.*serves=true' <(journalctl -f -n all -u ashlar)").Wait(slow)
	run("smbclient", "-s", "/dev/null", "-t", "120", "-N", "//"+g.Address+"/pub", "-c", "put "+root+"/etc/fstab file")
	if got := c.Ashlar("fs", "cat", "main:/pub/file"); got != fstab {
		t.Errorf("the cluster has %q", got)
	}
	device := g.Run("grep smb/volumes/main /proc/$(systemctl show -P MainPID ashlar)/mountinfo | cut -d ' ' -f 3")
	g.Run("grep -x 4096 /sys/class/bdi/%s/read_ahead_kb", device)
	g.Run("grep -x 0 /proc/$(pgrep -ox smbd)/oom_score_adj")

	g.Run("systemctl stop ashlar; systemctl show -P Result ashlar | grep -x success && ! pgrep 'smbd|ctdb'")
	if log := g.Run("journalctl -u ashlar"); strings.Contains(log, " exited (") {
		t.Errorf("a child was ended before the node:\n%s", log)
	}
}
