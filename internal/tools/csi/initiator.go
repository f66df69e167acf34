package csi

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// attachment is one publication of a block volume to this node.
type attachment struct {
	volume    handle
	published map[string]string
}

// iface names the attachment's own open-iscsi interface, by which the driver recognizes its session.
// Each publication has a new secret. So a fenced session never gets the credentials of a later
// attachment, with which it would resend its old writes.
func (a attachment) iface() string { return ifacePrefix(a.volume) + digest(a.published[keySecret]) }

// ifacePrefix begins the interface names of all attachments of a volume.
func ifacePrefix(h handle) string { return "ashlar-" + digest(h.String()) + "-" }

// disk returns the disk of the attachment's session that has the volume's WWID.
func (a attachment) disk() (disk, bool) {
	for _, d := range disks(a.iface()) {
		if d.wwid() == a.published[keyWWID] {
			return d, true
		}
	}
	return "", false
}

// sessionDir, followed by a session's number, is its directory in sysfs.
const sessionDir = "/sys/class/iscsi_session/session"

// sessions returns the numbers of the iSCSI sessions whose interface name has a prefix.
func sessions(iface string) (numbers []string) {
	all, _ := filepath.Glob(sessionDir + "*") // the pattern is valid
	for _, dir := range all {
		if strings.HasPrefix(attribute(dir+"/ifacename"), iface) {
			numbers = append(numbers, strings.TrimPrefix(dir, sessionDir))
		}
	}
	return numbers
}

// disks returns the disks of the sessions whose interface name has a prefix.
func disks(iface string) (all []disk) {
	for _, session := range sessions(iface) {
		dirs, _ := filepath.Glob(sessionDir + session + "/device/target*/*/block/*") // the pattern is valid
		for _, dir := range dirs {
			all = append(all, disk(filepath.Base(dir)))
		}
	}
	return all
}

// initiator controls the host's open-iscsi.
type initiator struct {
	name    string
	command []string
}

func (i initiator) iscsiadm(ctx context.Context, args ...string) (string, error) {
	return run(ctx, slices.Concat(i.command, args)...)
}

// login creates the records and the session of an attachment. The host does not log in again after a reboot.
func (i initiator) login(ctx context.Context, a attachment) error {
	target, portal := a.published[keyTarget], a.published[keyPortal]
	iface := []string{"-m", "iface", "-I", a.iface()}
	node := []string{"-m", "node", "-I", a.iface(), "-T", target, "-p", portal + ",1"} // a record without a portal group tag ignores its interface
	for _, args := range [][]string{
		slices.Concat(iface, []string{"-o", "new"}),
		slices.Concat(iface, []string{"-o", "update", "-n", "iface.initiatorname", "-v", i.name}),
		slices.Concat(node, []string{"-o", "new"}),
		slices.Concat(node, []string{"-o", "update",
			"-n", "node.startup", "-v", "manual",
			"-n", "node.session.nr_sessions", "-v", "1",
			"-n", "node.session.scan", "-v", "auto",
			"-n", "node.session.auth.authmethod", "-v", "CHAP",
			"-n", "node.session.auth.username", "-v", a.published[keyUser],
			"-n", "node.session.auth.password", "-v", a.published[keySecret],
			"-n", "node.session.auth.username_in", "-v", "", // iscsid.conf may ask for mutual CHAP
			"-n", "node.session.auth.password_in", "-v", "",
		}),
		slices.Concat(node, []string{"--login"}),
	} {
		if _, err := i.iscsiadm(ctx, args...); err != nil {
			return fmt.Errorf("cannot log in to %s at %s: %w; check that iscsid runs on this node and can reach the portal", target, portal, err)
		}
	}
	return nil
}

// awaitDisk waits until the disk of an attachment can be opened.
func (i initiator) awaitDisk(ctx context.Context, a attachment) (d disk, err error) {
	if poll(func() (ok bool) {
		if d, ok = a.disk(); !ok || d.size() == 0 {
			return false
		}
		f, err := os.Open(d.path())
		return err == nil && f.Close() == nil
	}) {
		return d, nil
	}
	for _, session := range sessions(a.iface()) { // the kernel does not repeat a failed scan
		_, _ = i.iscsiadm(ctx, "-m", "session", "-r", session, "--rescan") // the next attempt sees the result
	}
	return "", fmt.Errorf("no usable disk with the WWID %s appeared for %s; check the node's kernel log, and that the driver has the host's /dev", a.published[keyWWID], a.volume)
}

// logout ends the sessions of all attachments of a volume, and deletes their records.
func (i initiator) logout(ctx context.Context, h handle) error {
	for _, d := range disks(ifacePrefix(h)) {
		if err := d.flushUnused(); err != nil {
			return fmt.Errorf("cannot disconnect %s: %w", h, err)
		}
	}
	for _, session := range sessions(ifacePrefix(h)) {
		if _, err := i.iscsiadm(ctx, "-m", "session", "-r", session, "--logout"); err != nil {
			return fmt.Errorf("cannot log out of %s: %w", h, err)
		}
	}
	list, err := i.iscsiadm(ctx, "-m", "iface")
	for line := range strings.Lines(list) {
		if name, _, _ := strings.Cut(line, " "); err == nil && strings.HasPrefix(name, ifacePrefix(h)) {
			_, err = i.iscsiadm(ctx, "-m", "iface", "-I", name, "-o", "delete") // with its node record
		}
	}
	if err != nil {
		return fmt.Errorf("cannot clear the iSCSI records of %s: %w; check that open-iscsi is installed on this node", h, err)
	}
	return nil
}
