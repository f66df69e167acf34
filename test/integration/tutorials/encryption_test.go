//go:build integration

package tutorials

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/test/harness"
	"github.com/ashlarfs/ashlar/test/harness/advice"
	"github.com/ashlarfs/ashlar/test/integration/guests"
)

const (
	// marker is the name and the content of a file.
	marker = "a-marker-of-plaintext"
	// patience limits a wait in an emulated machine.
	patience = 10 * time.Minute
	// wait makes a command wait until the node has registered.
	wait = "ashlar status --wait --timeout 2m >/dev/null"
)

// cheaperTools saves an emulated processor minutes of key derivation and of encrypting zeros.
const cheaperTools = `
cryptsetup() { [ "$1" != luksFormat ] || set -- "$@" --pbkdf pbkdf2 --pbkdf-force-iterations 1000; command cryptsetup "$@"; }
mkfs.ext4() { command mkfs.ext4 -J size=4 -N 16384 -O ^resize_inode "$@"; }`

// oneNode has the problems that a small cluster of one node always has.
var oneNode = []string{wire.ProblemMastersCount, wire.ProblemPoolOneReplica}

// luksNode is a machine with systemd and three drives. It is also its own Tang server.
type luksNode struct {
	*guests.Guest
	t      *testing.T
	root   string   // the files that survive a reboot
	drives []string // vdc, vdd and vde
}

func TestEncryptionTutorial(t *testing.T) {
	n := newLUKSNode(t)
	n.boot()
	_, conn := n.Converse("exec bash 2>&1")
	sh := newShell(t, conn, conn)
	sh.timeout = patience
	sh.must(t, cheaperTools)
	r := &reader{t: t, machines: map[string]*shell{"n1": sh, "tang": sh}}
	for _, s := range readSteps(t, "encryption.md") {
		if strings.Contains(s.commands, "THUMBPRINT") {
			s.commands = strings.ReplaceAll(s.commands, "THUMBPRINT", sh.must(t, "tang-show-keys"))
		}
		r.do(s, s.machines[0])
	}
	n.Start("%s && ashlar volume create main && echo %s >/tmp/%[2]s && ashlar fs cp /tmp/%[2]s main:/", wait, marker).Wait(patience)
	n.run("the drive under a disk", func(n *luksNode) { n.Run("ashlar disk list | grep '/dev/vdd .* drive-vdd'") })
	secret := n.Run("cat /etc/ashlar/secret")

	n.losePower()
	n.checkDrivesLack(marker, secret)
	n.boot()
	n.Until(patience, "sleep 1; systemctl show -P StatusText ashlar | grep 'is locked'")
	n.checkEmpty("/var/lib/ashlar", "/srv/ashlar")
	n.Run("systemctl start tangd.socket")
	t.Log("Tang has started after the node")
	n.Until(patience, "sleep 2; systemctl is-active ashlar")
	n.Until(patience, "ashlar fs cat main:/%s | grep %[1]s", marker)

	n.run("plain swap", (*luksNode).checkPlainSwap)
}

func (n *luksNode) run(name string, check func(*luksNode)) {
	n.t.Run(name, func(t *testing.T) { check(&luksNode{Guest: n.For(t), t: t}) })
}

func newLUKSNode(t *testing.T) *luksNode {
	n := &luksNode{t: t, root: t.TempDir()}
	for range 3 {
		drive := filepath.Join(t.TempDir(), "drive")
		n.check(errors.Join(os.WriteFile(drive, nil, 0o600), os.Truncate(drive, 8<<30)))
		n.drives = append(n.drives, drive)
	}
	n.sh(`chmod 755 . && install -D "$1" usr/bin/ashlar && install -D -m 644 "$2" usr/lib/systemd/system/ashlar.service &&
mkdir -p etc/ashlar etc/systemd/system &&
for slow in getty.target ldconfig.service systemd-hwdb-update.service systemd-sysusers.service systemd-journal-catalog-update.service; do
	ln -s /dev/null etc/systemd/system/$slow
done`,
		harness.Binary(), n.abs("../../../packaging/ashlar.service"))
	return n
}

func (n *luksNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *luksNode) abs(path string) string {
	path, err := filepath.Abs(path)
	n.check(err)
	return path
}

// sh runs a script on the host, in the directory of the files that survive a reboot.
func (n *luksNode) sh(script string, args ...string) {
	n.t.Helper()
	c := exec.Command("sh", append([]string{"-c", script, "sh"}, args...)...)
	c.Dir = n.root
	if out, err := c.CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (n *luksNode) boot() {
	n.Guest = guests.Boot(n.t, "n1", guests.Options{MemoryMiB: 768, Units: n.root, Drives: n.drives})
	n.Run("ip address add 10.0.0.1/24 dev eth0 && ip address add 10.0.0.10/24 dev eth0")
	// The installation scripts of tang and cracklib have not run in the guest's image.
	n.Run("echo _tang:x:200:200::/:/bin/false >>/etc/passwd && echo _tang:x:200: >>/etc/group && install -d -o 200 -g 200 /var/lib/tang")
	n.Run("mkdir -p /etc/security && echo 'dictcheck = 0' >>/etc/security/pwquality.conf")
}

// losePower keeps the tutorial's files on the root file system. Tang stays off.
func (n *luksNode) losePower() {
	const files = "etc/ashlar etc/crypttab etc/fstab etc/systemd/system var/lib/tang var/cache/ashlar"
	archive := n.Run("systemctl -q disable tangd.socket && cd / && tar cf - %s | base64 -w 0", files)
	n.Kill()
	file := filepath.Join(n.t.TempDir(), "archive")
	n.check(os.WriteFile(file, []byte(archive), 0o600))
	n.sh(`base64 -d "$1" | tar x --numeric-owner && mkdir -p var/lib/ashlar srv/ashlar`, file)
}

func (n *luksNode) admin() *advice.Administrator {
	return &advice.Administrator{T: n.t, Run: func(args ...string) (string, error) {
		status, out := n.Start("sleep 2; ashlar %s 2>/dev/null", strings.Join(args, " ")).Status(patience)
		if status != 0 {
			return out, fmt.Errorf("exit status %d", status)
		}
		return out, nil
	}}
}

func (n *luksNode) checkEmpty(dirs ...string) {
	n.t.Helper()
	if files := n.Run("find %s -mindepth 1", strings.Join(dirs, " ")); files != "" {
		n.t.Errorf("the mount point of a locked device contains:\n%s", files)
	}
}

// checkDrivesLack searches the written parts of the two encrypted drives.
func (n *luksNode) checkDrivesLack(texts ...string) {
	for _, drive := range n.drives[:2] {
		f, err := os.Open(drive)
		n.check(err)
		defer f.Close()
		var written bytes.Buffer
		for from, err := f.Seek(0, unix.SEEK_DATA); err == nil; from, err = f.Seek(from, unix.SEEK_DATA) {
			to, err := f.Seek(from, unix.SEEK_HOLE)
			n.check(err)
			_, err = written.ReadFrom(io.NewSectionReader(f, from, to-from))
			n.check(err)
			from = to
		}
		if !bytes.HasPrefix(written.Bytes(), []byte("LUKS")) {
			n.t.Errorf("%s has no LUKS header", drive)
		}
		for _, text := range texts {
			if bytes.Contains(written.Bytes(), []byte(text)) {
				n.t.Errorf("%s contains %q", drive, text)
			}
		}
	}
}

func (n *luksNode) checkPlainSwap() {
	a := n.admin()
	n.Run("mkswap -q /dev/vde 8192 && swapon /dev/vde")
	problem := a.Problem(wire.ProblemEncryptionMissing, "the swap space /dev/vde on n1 is not encrypted")
	n.Run("systemctl restart --no-block ashlar")
	n.Until(patience, "systemctl show -P StatusText ashlar | grep 'requires encryption at rest'")
	n.Run("swapoff /dev/vde")
	n.Until(patience, "systemctl is-active ashlar")
	n.Run("swapon /dev/vde")
	a.Follow(problem.Next)
	a.Healthy(oneNode...)
	n.Run("ashlar encryption require 2>&1 | grep 'cannot require.*/dev/vde' && swapoff /dev/vde")
}
