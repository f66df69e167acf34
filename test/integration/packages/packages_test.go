//go:build integration

package packages

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/released"
)

// What scripts/packages.sh says: where the packages are, and a Debian system in which nothing was
// installed yet.
const (
	distEnv   = "ASHLAR_PACKAGES"
	systemEnv = "ASHLAR_PACKAGES_SYSTEM"
)

// dirEnv is the directory of a test that runs with a network of its own.
const dirEnv = "ASHLAR_PACKAGES_DIR"

// dist returns the directory of what is tried.
func dist(t *testing.T) string {
	t.Helper()
	dir := os.Getenv(distEnv)
	if dir == "" {
		t.Skip("make test-full STAGE=packages runs this")
	}
	return dir
}

// one returns the only file that a pattern matches.
func one(t *testing.T, dir, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s in %s: %q, %v; want one", pattern, dir, found, err)
	}
	return found[0]
}

// apart runs the test again with a network and mounts of its own, and tells whether this is that.
// In its directory are packages of the first release.
func apart(t *testing.T) (dir string, ok bool) {
	t.Helper()
	inside, err := harness.Isolated()
	if err != nil {
		t.Fatal(err)
	}
	if inside {
		// The machines and the container must not receive each other's mounts.
		if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
			t.Fatal(err)
		}
		return os.Getenv(dirEnv), true
	}
	dir, err = os.MkdirTemp("", "packages") // short, for the names of sockets
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	old, err := released.Binary(t.Context(), released.Latest)
	if err != nil {
		t.Fatal(err)
	}
	build := exec.Command("../../../packaging/build.sh", old, dir)
	build.Env = append(os.Environ(), "VERSION=0.0.0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", build, err, out)
	}
	again := harness.Isolate(t.Context(), "-test.run", "^"+t.Name()+"$", "-test.v")
	again.Env = append(again.Env, dirEnv+"="+dir)
	again.Stdout, again.Stderr = nil, nil
	out, err := again.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	return dir, false
}

// TestPackages follows docs/operations/install.md on machines that have nothing else.
func TestPackages(t *testing.T) {
	dist(t)
	dir, ok := apart(t)
	if !ok {
		return
	}
	t.Run("deb", func(t *testing.T) { testDeb(t, dir) })
	t.Run("rpm", func(t *testing.T) { testRPM(t, dir) })
	t.Run("image", func(t *testing.T) { testImage(t, dir) })
}

// testDeb makes a cluster with the latest release, upgrades it, and removes a node.
func testDeb(t *testing.T, dir string) {
	old, latest := one(t, dir, "ashlar_*.deb"), one(t, dist(t), "ashlar_*.deb")
	system := os.Getenv(systemEnv)
	n1 := newMachine(t, dir, system, "n1", "10.0.0.1")
	n2 := newMachine(t, dir, system, "n2", "10.0.0.2")
	n3 := newMachine(t, dir, system, "n3", "10.0.0.3")
	all := []*machine{n1, n2, n3}

	for _, m := range all {
		m.install(old)
		if asked := m.asked(); asked != "daemon-reload\n--quiet is-active ashlar.service\n" {
			t.Errorf("%s: systemd was asked to %s", m.name, asked)
		}
	}
	n1.sh("ashlar install --name n1 --disk /srv/ashlar --masters n1=10.0.0.1:9500,n2=10.0.0.2:9500,n3=10.0.0.3:9500")
	n2.join(n1)
	n3.join(n1)
	for _, m := range all {
		m.start()
	}
	n1.sh("ashlar status --wait --timeout 60s; ashlar volume create main; ashlar fs cp /etc/debian_version main:/")

	for _, m := range all {
		m.upgrade(latest)
	}
	for _, m := range all {
		m.stop()
	}
	for _, m := range all {
		m.start()
	}
	for _, m := range all {
		m.joined()
	}
	n1.sh("ashlar status --wait --timeout 60s; ashlar upgrade finish")

	n1.sh("systemd-analyze verify --man=no ashlar.service")
	n1.sh("test -s /usr/share/man/man1/ashlar.1.gz; test -s /usr/share/man/man8/mount.ashlar.8.gz; test -s /usr/share/doc/ashlar/docs/operations/install.md")
	n1.sh("cd /usr/share/doc/ashlar; test ! -e docs/internals; grep -q '(https://.*/docs/internals/' docs/README.md")
	n1.sh("cd /usr/share/ashlar/monitoring && ashlar monitoring print rules | cmp - ashlar-rules.yml && ashlar monitoring print grafana | cmp - grafana.json")
	n1.sh("bash -c '. /usr/share/bash-completion/completions/ashlar; complete -p ashlar'")
	n1.sh(`echo "/etc/ashlar/client.toml:main  /mnt/main  ashlar  _netdev  0 0" >>/etc/fstab
		mkdir /mnt/main; mount /mnt/main; cmp /etc/debian_version /mnt/main/debian_version; umount /mnt/main`)
	n1.install(one(t, dist(t), "ashlar-compat_*.deb"))
	n1.sh("tgtadm --lld iscsi --mode target --op show; tgt-admin --dump; test -s /usr/share/man/man8/tgtadm.8.gz; test -s /usr/share/man/man8/tgt-admin.8.gz")

	n1.must(exec.Command("cp", one(t, dist(t), "ashlar-smb_*.deb"), n1.root+"/tmp/smb.deb").Run())
	n1.sh("dpkg --force-depends --install /tmp/smb.deb; grep -x 'mask smbd.service' /run/asked; dpkg --purge ashlar-smb; grep -x 'unmask smbd.service' /run/asked")

	n1.must(exec.Command("cp", one(t, dist(t), "ashlar-proxmox_*.deb"), n1.root+"/tmp/proxmox.deb").Run())
	n1.sh("dpkg --force-depends --install /tmp/proxmox.deb; test -s /usr/share/perl5/PVE/Storage/Custom/AshlarPlugin.pm")
	n1.sh("test -x /usr/lib/systemd/system-generators/ashlar-proxmox; dpkg --purge ashlar-proxmox")

	n3.stop()
	n3.sh("apt-get remove -y ashlar; ls /etc/ashlar/secret")
	if asked := n3.asked(); !strings.Contains(asked, "stop ashlar.service") {
		t.Errorf("removal leaves a node behind: %s", asked)
	}
	n3.sh(`echo 'added:0 "/srv/added"' >>/var/lib/ashlar/chunkserver/disks`)
	if out := n3.sh("apt-get purge -y ashlar"); !strings.Contains(out, "in /srv/ashlar was not removed") || !strings.Contains(out, "in /srv/added was not removed") {
		t.Errorf("the purge does not name all disks: %s", out)
	}
	n3.sh("sed -i /^added:/d /var/lib/ashlar/chunkserver/disks")
	n3.leaves("/srv/ashlar", "/var/lib/ashlar")
	n3.install(latest)
	n3.sh("ashlar install --name n3 --disk /srv/ashlar --join " + n1.sh("ashlar node token"))
	n3.start()
	n3.joined() // with the data that it had
	n3.sh("ashlar status --wait --timeout 60s; ashlar fs cat main:/debian_version | cmp - /etc/debian_version")
	for _, m := range all {
		m.stop()
	}
}

// testRPM upgrades and removes a package where scripts are told so in the words of rpm.
func testRPM(t *testing.T, dir string) {
	m := newMachine(t, dir, os.Getenv(systemEnv), "r1", "10.0.1.1")
	m.install(one(t, dir, "ashlar-0*.rpm"))
	m.sh("ashlar install --name r1 --disk /srv/ashlar --masters r1=10.0.1.1:9500")
	m.upgrade(one(t, dist(t), "ashlar-[0-9]*.rpm"))
	m.install(one(t, dist(t), "ashlar-compat-*.rpm"))
	m.start()
	m.joined()
	m.sh("tgtadm --lld iscsi --mode target --op show")
	m.stop()
	m.install(one(t, dist(t), "ashlar-smb-*.rpm"))
	m.rpm("--erase", "ashlar-smb", "ashlar-compat", "ashlar")
	m.sh("grep -x 'mask smb.service' /run/asked; grep -x 'unmask smb.service' /run/asked")
	if asked := m.asked(); !strings.Contains(asked, "stop ashlar.service") {
		t.Errorf("removal leaves a node behind: %s", asked)
	}
	shells := []string{"/usr/share/fish", "/usr/share/zsh"} // Fedora's own
	m.leaves(append(shells, "/srv/ashlar", "/var/lib/ashlar", "/etc/ashlar", "/var/lib/rpm")...)
	m.sh("ls /etc/ashlar/secret")
}

// testImage runs a node in a container's root.
func testImage(t *testing.T, dir string) {
	image := filepath.Join(dist(t), "image") + ":latest"
	if out, err := exec.Command("skopeo", "copy", "oci:"+image, "dir:"+filepath.Join(dir, "copy")).CombinedOutput(); err != nil {
		t.Fatalf("skopeo: %v\n%s", err, out)
	}
	bundle := filepath.Join(dir, "bundle")
	if out, err := exec.Command("umoci", "unpack", "--image", image, bundle).CombinedOutput(); err != nil {
		t.Fatalf("umoci: %v\n%s", err, out)
	}
	var config struct{ Process struct{ Args []string } }
	b, err := os.ReadFile(filepath.Join(bundle, "config.json"))
	if err := errors.Join(err, json.Unmarshal(b, &config)); err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(filepath.Join(bundle, "rootfs/tmp")); err != nil || st.Mode().Perm() != 0o777 {
		t.Errorf("the image has no writable /tmp: %v", err)
	}
	if roots, err := os.ReadFile(filepath.Join(bundle, "rootfs/etc/ssl/certs/ca-certificates.crt")); !x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("the image has no root certificates: %v", err)
	}
	m := newMachine(t, dir, filepath.Join(bundle, "rootfs"), "c1", "10.0.2.1")
	m.run("ashlar", "install", "--name", "c1", "--disk", "/srv/ashlar", "--masters", "c1=10.0.2.1:9500")
	m.serve(config.Process.Args...)
	m.joined()
	m.run("ashlar", "status", "--wait", "--timeout", "60s")
	m.stop()
}

// upgrade installs a later package, which leaves the node and its configuration alone.
func (m *machine) upgrade(file string) {
	m.t.Helper()
	before := m.sh("sha256sum /etc/ashlar/*; rm -f /run/asked")
	m.install(file)
	if after := m.sh("sha256sum /etc/ashlar/*"); after != before {
		m.t.Errorf("%s: an upgrade changed the configuration: %s, was %s", m.name, after, before)
	}
	asked := m.asked()
	for _, verb := range []string{"start", "stop", "disable"} { // restart, too
		if strings.Contains(asked, verb) {
			m.t.Errorf("%s: at an upgrade systemd was asked to %s", m.name, asked)
		}
	}
}

// join makes a machine part of the cluster that the first one made, as a release without tokens does.
func (m *machine) join(first *machine) {
	m.t.Helper()
	for _, name := range []string{"client.toml", "secret"} {
		b, err := os.ReadFile(first.root + "/etc/ashlar/" + name)
		m.must(err)
		m.must(os.WriteFile(m.root+"/etc/ashlar/"+name, b, 0o600))
	}
	m.sh("ashlar install --name " + m.name + " --disk /srv/ashlar --join /etc/ashlar/client.toml")
}

// besides are what a machine has that its packages are not to blame for.
var besides = []string{"/var/lib/dpkg", "/var/lib/apt", "/var/cache", "/var/log", "/tmp", "/run", "/usr/bin/systemctl"}

// leaves compares what a machine has, and had not when it was new.
func (m *machine) leaves(want ...string) {
	m.t.Helper()
	allowed := append(want, besides...)
	m.must(filepath.WalkDir(m.changed, func(file string, d fs.DirEntry, err error) error {
		name := strings.TrimPrefix(file, m.changed)
		if err != nil {
			return err
		}
		if slices.Contains(allowed, name) {
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if _, err := os.Lstat(os.Getenv(systemEnv) + name); errors.Is(err, fs.ErrNotExist) {
			m.t.Errorf("%s: left behind: %s", m.name, name)
		}
		return nil
	}))
}
