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

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
)

// fstab is as docs/install/clients.md says for a node, and mounts when somebody looks.
const fstab = "/etc/ashlar/client.toml:main /mnt/main ashlar _netdev,nofail,x-systemd.automount,x-systemd.after=ashlar.service 0 0\n" +
	"/etc/ashlar/client.toml:nowhere /mnt/nowhere ashlar _netdev,nofail 0 0\n"

// TestSystemdHasANodeAndAMount boots a machine with the package's files and lines of fstab,
// makes it a node as docs/operations/install.md says, and shuts it down.
func TestSystemdHasANodeAndAMount(t *testing.T) {
	c := firstNode(t)
	drive := filepath.Join(t.TempDir(), "drive")
	c.Check(os.WriteFile(drive, nil, 0o600))
	c.Check(os.Truncate(drive, 8<<30))
	g := Boot(t, "n2", Options{MemoryMiB: 1024, Units: c.installed(), Drives: []string{drive}})
	t.Log(g.Run("systemctl is-system-running --wait; systemd-analyze; systemctl --failed --no-legend"))

	// fstab: mounted when somebody looks, and a volume that is not there is passed over.
	g.Run("systemctl is-active mnt-main.automount && systemctl is-active remote-fs.target && ! systemctl is-active mnt-main.mount")
	g.Run("echo one >/mnt/main/file && systemctl is-active mnt-main.mount && findmnt -t fuse.ashlar /mnt/main")
	if got := c.Ashlar("fs", "cat", "main:/file"); got != "one\n" {
		t.Errorf("the cluster has %q", got)
	}

	// A node: started when it has joined, restarted when it dies, and not if it is wrong.
	g.Run("mkdir /srv/ashlar && ashlar install --name n2 --join /etc/ashlar/client.toml --addr %s:9500 --disk /srv/ashlar", g.Address)
	g.Start("systemctl enable --now ashlar").Wait(slow)
	if nodes := c.Ashlar("node", "list"); !regexp.MustCompile(`(?m)^n2 .*\bup\b`).MatchString(nodes) {
		t.Errorf("n2 is started, and has not joined:\n%s", nodes)
	}
	addDiskInSandbox(c, g)
	g.Run("systemctl kill -s KILL ashlar")
	g.Until(slow, "test $(systemctl show -P NRestarts ashlar) = 1 -a $(systemctl is-active ashlar) = active")
	// The watchdog sends SIGABRT. SIGSEGV takes the path of a fatal error in the Go runtime.
	g.Run("echo /tmp/core >/proc/sys/kernel/core_pattern")
	for i, signal := range []string{"ABRT", "SEGV"} {
		g.Run("prlimit --pid $(systemctl show -P MainPID ashlar) --core --noheadings -o SOFT | grep -w 1")
		g.Run("systemctl kill --kill-who=main -s %s ashlar", signal)
		g.Until(slow, "test $(systemctl show -P NRestarts ashlar) = %d -a $(systemctl is-active ashlar) = active", i+2)
	}
	g.Run("! ls /tmp/core*")
	g.Run("systemctl stop ashlar; systemctl show -P Result ashlar | grep -x success")
	g.Run("cp /etc/ashlar/ashlar.toml /root && echo wrong >>/etc/ashlar/ashlar.toml && ! systemctl start ashlar && systemctl is-failed ashlar")
	g.Run("cp /root/ashlar.toml /etc/ashlar/ && systemctl reset-failed ashlar && systemctl start ashlar")

	// The added disk has survived the restarts.
	g.Until(slow, "ashlar disk list | grep -E '/srv/added +ok'")

	// It shuts down with all that was written, though the network stops, too.
	sum := g.Run("head -c 30000000 /dev/urandom >/tmp/last && sha256sum </tmp/last")
	g.Start("cp /tmp/last /mnt/main/ && systemctl --no-block poweroff")
	select {
	case <-g.ended:
	case <-time.After(slow):
		t.Fatal("it does not shut down")
	}
	sha := exec.Command("sha256sum")
	sha.Stdin = strings.NewReader(c.Ashlar("fs", "cat", "main:/last"))
	if out, err := sha.Output(); err != nil || string(bytes.TrimSpace(out)) != sum {
		t.Errorf("what was written last is %s, and was %s: %v", out, sum, err)
	}
}

// addDiskInSandbox adds a drive that is mounted after the unit has got its own mount namespace.
func addDiskInSandbox(c *cluster, g *Guest) {
	refused := func(dir, reason string) {
		c.T.Helper()
		if _, err := c.Try("disk", "add", "n2", dir); err == nil || !strings.Contains(err.Error(), reason) {
			c.T.Fatalf("adding %s: %v", dir, err)
		}
	}
	g.Start("mkdir /srv/added /usr/added && mkfs.ext4 -q /dev/vdc && mount /dev/vdc /usr/added").Wait(slow)
	refused("/srv/added", "sees no disk mounted")
	refused("/usr/added", "read-only for the node")
	g.Run("umount /usr/added && mount /dev/vdc /srv/added")
	c.Ashlar("disk", "add", "n2", "/srv/added")
	g.Run("test -f /srv/added/disk && test $(systemctl show -P NRestarts ashlar) = 0")
}

// firstNode starts a cluster of one node, with the volume main, for a guest to join.
func firstNode(t *testing.T) *cluster {
	if !long {
		t.Skip("make test-long STAGE=guests-long runs this test")
	}
	c := &cluster{Fixture: harness.NewFixture(t)}
	c.Ashlar("install", "--name", "n1", "--masters", "n1="+Host+":9500", "--replicas", "2", "--keep-secret",
		"--disk", filepath.Join(c.Dir, "disk"), "--data", filepath.Join(c.Dir, "data"), "--dir", c.Dir)
	n1, err := harness.StartProcess(exec.Command(c.Binary, "serve", "--config", filepath.Join(c.Dir, "ashlar.toml")), filepath.Join(c.Dir, "n1.log"))
	c.Check(err)
	t.Cleanup(func() { n1.Stop(syscall.SIGKILL) })
	c.Admin().Problem(wire.ProblemGroupsOneCopy, "") // the groups are serving, and wait for the guest
	c.Ashlar("volume", "create", "main")
	return c
}

// installed makes a directory with the files of package ashlar that systemd and mount(8)
// use, with those of a client of the cluster, and fstab.
func (c *cluster) installed() string {
	c.T.Helper()
	root := c.T.TempDir()
	must := func(err error) {
		c.T.Helper()
		if err != nil {
			c.T.Fatal(err)
		}
	}
	put := func(from, to string, mode os.FileMode) {
		c.T.Helper()
		b, err := os.ReadFile(from)
		must(err)
		must(os.MkdirAll(filepath.Dir(filepath.Join(root, to)), 0o755))
		must(os.WriteFile(filepath.Join(root, to), b, mode))
	}
	must(os.Chmod(root, 0o755))
	for _, dir := range []string{"usr/sbin", "mnt/main", "mnt/nowhere"} {
		must(os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	put(harness.Binary(), "usr/bin/ashlar", 0o755)
	put("../../../packaging/ashlar.service", "usr/lib/systemd/system/ashlar.service", 0o644)
	put(c.ClientFile(), "etc/ashlar/client.toml", 0o644)
	put(filepath.Join(c.Dir, "secret"), "etc/ashlar/secret", 0o600)
	must(os.WriteFile(filepath.Join(root, "etc/fstab"), []byte(fstab), 0o644))
	contents, err := os.ReadFile("../../../packaging/ashlar.yaml")
	must(err)
	for _, link := range regexp.MustCompile(`src: (/\S+), dst: (/\S+), type: symlink`).FindAllSubmatch(contents, -1) {
		must(os.Symlink(string(link[1]), filepath.Join(root, string(link[2]))))
	}
	return root
}
