//go:build integration

package libvirt

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const (
	repository = "../../.."
	// systemEnv passes the directory of the hosts' system to the process that has no network.
	systemEnv = "ASHLAR_LIBVIRT_SYSTEM"
)

func TestMain(m *testing.M) {
	if os.Getenv(systemEnv) == "" {
		build := exec.Command(repository + "/scripts/libvirt.sh")
		build.Stderr = os.Stderr
		dir, err := build.Output()
		if err == nil {
			err = os.Setenv(systemEnv, strings.TrimSpace(string(dir)))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "cannot install the hosts' system:", err)
			os.Exit(1)
		}
	}
	os.Exit(harness.Main(func() int { return guests.Main(m) }))
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newRoot returns a writable copy of the hosts' system, with the binary.
func newRoot(t testing.TB, dir string) string {
	t.Helper()
	root := filepath.Join(dir, "root")
	for _, d := range []string{root, dir + "/upper", dir + "/overlay"} {
		check(t, os.MkdirAll(d, 0o755))
	}
	check(t, unix.Mount("overlay", root, "overlay", 0, fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/overlay", os.Getenv(systemEnv), dir)))
	t.Cleanup(func() { check(t, unix.Unmount(root, unix.MNT_DETACH)) })
	check(t, harness.Exec(t.Context(), "cp", harness.Binary(), root+"/usr/bin/ashlar"))
	check(t, os.Symlink("/usr/bin/ashlar", root+"/usr/sbin/mount.ashlar"))
	return root
}

// install copies files of the directory packaging to the places that a package gives them.
func install(t testing.TB, root, pkg string, files ...string) {
	t.Helper()
	dir := repository + "/packaging/"
	contents, err := os.ReadFile(dir + pkg + ".yaml")
	check(t, err)
	for _, file := range files {
		m := regexp.MustCompile(`src: ` + file + `, dst: ([^,]+),.*mode: (\d+)`).FindStringSubmatch(string(contents))
		if m == nil {
			t.Fatalf("the package %s lacks %s", pkg, file)
		}
		check(t, harness.Exec(t.Context(), "install", "-D", "-m", m[2], dir+file, root+m[1]))
	}
}

// host is a container with systemd. Its methods fail the test on an error.
type host struct {
	name, address string
	root          string // is also accessible while the host is off

	site    *harness.Site
	network harness.Namespace // empty while the host is off
	cgroup  string
	boot    *harness.Process
	init    string // the PID of systemd
}

// newCluster boots the nodes n1, n2 and n3 of the tutorials.
func newCluster(t *testing.T) (n1, n2, n3 *host) {
	harness.Require(t, harness.FUSE)
	site := harness.NewSite(t)
	cgroups := filepath.Join(site.Dir, "cgroups")
	check(t, os.Mkdir(cgroups, 0o755))
	check(t, unix.Mount("none", cgroups, "cgroup2", 0, ""))
	t.Cleanup(func() { check(t, unix.Unmount(cgroups, unix.MNT_DETACH)) })
	var all []*host
	for n := 1; n <= 3; n++ {
		h := &host{name: fmt.Sprint("n", n), address: fmt.Sprint("10.0.0.", n), site: site}
		h.root, h.cgroup = newRoot(t, filepath.Join(site.Dir, h.name)), filepath.Join(cgroups, filepath.Base(site.Dir)+h.name)
		install(t, h.root, "ashlar", "ashlar.service")
		h.write("/etc/hosts", "127.0.0.1 localhost\n10.0.0.1 n1\n10.0.0.2 n2\n10.0.0.3 n3\n")
		h.write("/etc/hostname", h.name+"\n")
		h.write("/etc/machine-id", fmt.Sprintf("0123456789abcdef%016d\n", n))
		h.write("/etc/libvirt/libvirtd.conf", "host_uuid_source = \"machine-id\"\n") // containers share the UUID of the firmware
		// Without cgroup controllers, libvirt creates no scope for a guest. That scope would add this order.
		h.write("/etc/systemd/system/virt-guest-shutdown.target.d/scope.conf", "[Unit]\nAfter=libvirtd.service virtlogd.service\n")
		t.Cleanup(func() {
			if h.cutPower(); t.Failed() {
				log, _ := exec.Command("chroot", h.root, "journalctl", "--directory=/var/log/journal", "--lines=60").CombinedOutput()
				t.Logf("the journal of %s:\n%s", h.name, log)
			}
		})
		h.powerOn()
		all = append(all, h)
	}
	n1, n2, n3 = all[0], all[1], all[2]
	const start = "mkdir /srv/ashlar; ashlar install --name $(hostname) --disk /srv/ashlar %s; systemctl enable --now --no-block ashlar"
	n1.sh(start, "--masters n1=10.0.0.1:9500,n2=10.0.0.2:9500,n3=10.0.0.3:9500")
	for _, h := range all[1:] {
		var token string
		harness.EventuallySucceeds(t, "n1 issues a token", func() (err error) {
			token, err = n1.try("ashlar node token | grep -o 'ashlar1-[^ ]*' | head -1")
			return err
		})
		h.sh(start, "--join "+token)
	}
	n1.sh("ashlar status --wait --timeout 2m")
	return n1, n2, n3
}

func (h *host) write(path, text string) {
	h.site.T.Helper()
	check(h.site.T, os.MkdirAll(filepath.Dir(h.root+path), 0o755))
	check(h.site.T, os.WriteFile(h.root+path, []byte(text), 0o644))
}

// read returns "" for a missing file.
func (h *host) read(path string) string {
	text, _ := os.ReadFile(h.root + path)
	return string(text)
}

// powerOn returns when systemd accepts commands. The host's uptime begins at about zero.
func (h *host) powerOn() {
	t := h.site.T
	t.Helper()
	var err error
	h.network, err = harness.NewNamespace()
	check(t, err)
	check(t, h.site.Bridge.Connect(h.name, h.network, "eth0", h.address+"/24"))
	check(t, os.Mkdir(h.cgroup, 0o755))
	var uptime unix.Timespec
	check(t, unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime))
	cmd := exec.Command("sh", "-c", `echo 0 >"$0/cgroup.procs" && exec "$@"`, h.cgroup, "nsenter", "--net=/run/netns/"+string(h.network),
		"unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--time", fmt.Sprint("--boottime=-", uptime.Sec), "--fork", "--kill-child",
		"testdata/boot.sh", h.name, h.root)
	h.boot, err = harness.StartProcess(cmd, filepath.Join(h.site.Dir, h.name+".log"))
	check(t, err)
	harness.Eventually(t, h.name+" runs systemd", func() bool {
		check(t, h.boot.Failure())
		child, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", h.boot.PID))
		h.init = strings.TrimSpace(string(child))
		name, _ := os.ReadFile("/proc/" + h.init + "/comm")
		return string(name) == "systemd\n" // from now on, commands run in the host's root
	})
	h.until("systemctl is-active basic.target dbus.service")
}

// shutDown returns when systemd has stopped all units.
func (h *host) shutDown() {
	h.site.T.Helper()
	h.sh("systemctl --no-block start poweroff.target")
	harness.Eventually(h.site.T, h.name+" is off", h.boot.Exited)
	h.cutPower()
}

// cutPower kills all processes. Data in the page cache survives, but the nodes see a new boot ID.
func (h *host) cutPower() {
	t := h.site.T
	t.Helper()
	if h.network == "" {
		return
	}
	check(t, h.site.Bridge.Namespace.Exec("ip link del "+h.name))
	h.boot.Stop(syscall.SIGKILL)
	check(t, harness.Poll(context.Background(), harness.HangTimeout, h.removeCgroup))
	h.network.Remove()
	h.network = ""
}

// removeCgroup fails until all processes have exited.
func (h *host) removeCgroup() error {
	var dirs []string
	err := filepath.WalkDir(h.cgroup, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = os.Remove(dir) // the last one fails if any other has
	}
	return err
}

// try runs shell commands as root, and returns their output without the last newline.
func (h *host) try(format string, args ...any) (string, error) {
	ctx, cancel := context.WithTimeout(h.site.T.Context(), harness.HangTimeout)
	defer cancel()
	script := fmt.Sprintf(format, args...)
	cmd := exec.CommandContext(ctx, "nsenter", "--target", h.init, "--mount", "--pid", "--uts", "--ipc", "--net", "--cgroup", "--time", "--root", "--wd",
		"env", "-i", "--chdir=/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s: %w\n%s", h.name, script, err, out)
	}
	return strings.TrimSuffix(string(out), "\n"), err
}

func (h *host) sh(format string, args ...any) string {
	h.site.T.Helper()
	out, err := h.try(format, args...)
	check(h.site.T, err)
	return out
}

// until repeats shell commands until they succeed.
func (h *host) until(format string, args ...any) {
	h.site.T.Helper()
	harness.EventuallySucceeds(h.site.T, "a command succeeds", func() error {
		_, err := h.try(format, args...)
		return err
	})
}
