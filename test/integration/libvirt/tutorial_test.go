//go:build integration

package libvirt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const (
	// eventLog receives the guest's serial port. See testdata/guest.s.
	eventLog = "/var/log/libvirt/qemu/web.events"
	// domain is the guest, without its disk.
	domain = `<domain type='qemu'>
  <name>web</name>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <features><acpi/></features>
  <devices>
    %s
    <serial type='file'><source path='` + eventLog + `' append='on'/></serial>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
  </devices>
</domain>`
)

// tutorial has the code blocks of the page.
type tutorial struct{ attach, attached, hook, disk, migrate, resize string }

func readTutorial(t *testing.T) (page tutorial) {
	text, err := os.ReadFile(repository + "/docs/tutorials/libvirt.md")
	check(t, err)
	blocks := regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```$").FindAllStringSubmatch(string(text), -1)
	fields := []*string{&page.attach, &page.attached, &page.hook, &page.disk, &page.migrate, &page.resize}
	if len(blocks) != len(fields) {
		t.Fatalf("the page has %d code blocks, but the test knows %d", len(blocks), len(fields))
	}
	for n, field := range fields {
		*field = blocks[n][1]
	}
	return page
}

// provideGuest writes the guest's disk web.qcow2 and its definition web.xml to a system's /root.
func (page tutorial) provideGuest(t *testing.T, root string) {
	harness.Require(t, "as", "ld", "qemu-img")
	raw := filepath.Join(t.TempDir(), "guest")
	check(t, harness.Exec(t.Context(), "as", "--32", "-o", raw+".o", "testdata/guest.s"))
	check(t, harness.Exec(t.Context(), "ld", "-m", "elf_i386", "-Ttext=0x7c00", "-e", "0x7c00", "--oformat=binary", "-o", raw, raw+".o"))
	check(t, os.Truncate(raw, 16<<20))
	check(t, harness.Exec(t.Context(), "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, root+"/root/web.qcow2"))
	check(t, os.WriteFile(root+"/root/web.xml", fmt.Appendf(nil, domain, page.disk), 0o644))
}

// writes waits for more writes of the guest on this host. It fails the test if the guest has had an error.
func (h *host) writes() {
	t := h.site.T
	t.Helper()
	before := strings.Count(h.read(eventLog), ".")
	harness.Eventually(t, "the guest writes on "+h.name, func() bool {
		events := h.read(eventLog)
		if strings.ContainsAny(events, "EX") {
			t.Fatalf("I/O error or wrong data in the guest on %s: %s", h.name, events)
		}
		return strings.Count(events, ".") >= before+20
	})
}

// hasLogged fails the test unless the guest has had exactly these events on the host, apart from writes.
func (h *host) hasLogged(want string) {
	h.site.T.Helper()
	if got := strings.ReplaceAll(h.read(eventLog), ".", ""); got != want {
		h.site.T.Fatalf("the guest on %s has logged %q, want %q", h.name, got, want)
	}
}

func TestAGuestKeepsItsDataThroughTheTutorialARebootAndAPowerCut(t *testing.T) {
	page := readTutorial(t)
	n1, n2, n3 := newCluster(t)
	page.provideGuest(t, n1.root)
	n2.write("/root/.ssh/authorized_keys", n1.sh("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub"))
	n1.write("/root/.ssh/known_hosts", "n2 "+n2.read("/etc/ssh/ssh_host_ed25519_key.pub"))

	t.Log("start")
	if out := n1.sh("%s", page.attach); !strings.HasSuffix(out+"\n", page.attached) {
		t.Errorf("the output differs from the page: %s", out)
	}
	n1.sh("%s", page.hook)
	n2.sh("%s", page.hook)
	n1.sh("virsh define web.xml; virsh start web")
	n1.writes()

	t.Log("migrate, resize and reattach")
	n1.sh("%s", page.migrate)
	n2.writes()
	n1.until("! ashlar image attachments | grep web")
	n2.sh("%s", page.resize)
	n2.sh("virsh domblkinfo web vda | grep -E 'Capacity: +%d'", 40<<30)
	n2.writes()

	t.Log("save and restore")
	n2.sh("virsh managedsave web; ! ashlar image attachments | grep web")
	n2.sh("virsh start web")
	n2.writes()
	n1.hasLogged("B")
	n2.hasLogged("")

	t.Log("reboot the host")
	n2.sh("virsh autostart web")
	n2.shutDown()
	n2.hasLogged("S")
	n2.powerOn()
	n2.writes()
	n2.hasLogged("SB")

	t.Log("cut the power, and boot the hypervisor long before the other nodes")
	for _, h := range []*host{n2, n1, n3} {
		h.cutPower()
	}
	n2.powerOn()
	n2.until("pgrep -f '^ashlar image attach'")
	harness.Elapse(t.Context(), 100*time.Second) // longer than systemd's timeout for the start of libvirtd
	n1.powerOn()
	n3.powerOn()
	n2.writes()

	t.Log("shut the guest down")
	n2.sh("virsh shutdown web")
	n2.until("virsh domstate web | grep 'shut off' && ! ashlar image attachments | grep web")
	n2.hasLogged("SBBS")

	// A guest that finds a shorter log writes the missing sectors again, so it would count more writes.
	n3.sh("ashlar image export web web.raw; truncate -s 16M web.raw")
	disk, writes := []byte(n3.read("/root/web.raw")), strings.Count(n1.read(eventLog)+n2.read(eventLog), ".")
	for n := 1; n <= writes; n++ {
		if !bytes.Equal(disk[n*512:][:512], bytes.Repeat(binary.LittleEndian.AppendUint32(nil, uint32(n)), 128)) {
			t.Fatalf("wrong data in sector %d, after %d acknowledged writes", n, writes)
		}
	}
}

func TestThePackagedAppArmorRuleLetsAGuestOpenItsDisk(t *testing.T) {
	const slow = 8 * time.Minute // libvirt probes QEMU, which is emulated twice here
	page, dir := readTutorial(t), harness.TempDir(t)
	cluster := harness.NewSiteOn(t, guests.Bridge).NewMachine("n1", "10.97.0.2/24")
	cluster.Sh("ashlar install --name n1 --disk /srv --masters n1=%s:9500", cluster.IP())
	cluster.Serve()
	cluster.Sh("ashlar status --wait --timeout 2m")

	root, drive, own := newRoot(t, dir), filepath.Join(dir, "drive"), filepath.Join(dir, "own")
	page.provideGuest(t, root)
	install(t, root+"/package", "ashlar", "libvirt.apparmor")
	cluster.Sh("ashlar key create hypervisor --provision --images default --output client.toml")
	check(t, harness.Exec(t.Context(), "install", "-D", "-m", "600", cluster.Path("/root/client.toml"), root+"/etc/ashlar/client.toml"))
	check(t, harness.Exec(t.Context(), "mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", root, drive, "1500M"))
	check(t, os.Mkdir(own, 0o755))
	g := guests.Boot(t, "hypervisor", guests.Options{MemoryMiB: 2048, CPUs: 2, Units: own, Drives: []string{drive}})

	// AppArmor sees paths from the root of the mount namespace, so chroot is not enough.
	g.Start(`mount /dev/vdc /mnt && exec unshare --mount sh -ec 'cd /mnt; for d in proc sys dev; do mount --rbind /$d $d; done
		mount -t tmpfs run run; mkdir old; pivot_root . old; echo $$ >/old/run/system; exec /usr/bin/sleep infinity'`)
	pid := g.Until(slow, "grep . /run/system")
	must := func(script string) {
		t.Helper()
		g.Start("nsenter --target %s --mount env --chdir=/root bash -e <<'END'\n%s\nEND", pid, script).Wait(slow)
	}
	must(page.attach)
	must("systemctl() { :; }\n" + page.hook)
	must(`apparmor_parser /etc/apparmor.d/usr.sbin.libvirtd /etc/apparmor.d/usr.lib.libvirt.virt-aa-helper
		echo 'cgroup_controllers = []' >>/etc/libvirt/qemu.conf
		virtlogd --daemon; libvirtd --daemon; virsh define web.xml`)
	// Debian's kernel does not check a connection to a socket file, but other kernels require the
	// permissions of an open for it. A socket cannot be opened, so the error shows AppArmor's verdict.
	const open = `virsh start web
		grep -x 'libvirt-.* (enforce)' /proc/$(cat /run/libvirt/qemu/web.pid)/attr/current
		virsh qemu-monitor-command web --hmp 'drive_add 0 if=none,format=raw,file=/run/ashlar-nbd/default/web.sock' >error 2>&1 || true
		cat error; grep -q '%s' error`
	must(fmt.Sprintf(open, "Permission denied"))
	must("virsh destroy web; rm " + eventLog + "; cp -r /package/etc /")
	must(fmt.Sprintf(open, "No such device or address"))
	if events := g.Until(slow, `grep -E '\.{20}|[EX]' /mnt%s`, eventLog); strings.Trim(events, ".") != "B" {
		t.Errorf("I/O error or wrong data in the guest: %s", events)
	}
}
