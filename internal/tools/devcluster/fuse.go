package devcluster

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	fuseDevice = "/dev/fuse"
	fuseConf   = "/etc/fuse.conf"
)

// fuseSupport describes what this process has of the things that a FUSE mount needs.
type fuseSupport struct {
	device     error // from opening /dev/fuse
	root       bool
	sysAdmin   bool // CAP_SYS_ADMIN, with which root mounts
	fusermount bool // the setuid program with which other users mount
}

func probeFUSE() fuseSupport {
	f := fuseSupport{root: os.Geteuid() == 0}
	device, err := os.OpenFile(fuseDevice, os.O_RDWR, 0)
	if f.device = err; err == nil {
		_ = device.Close() // nothing was written
	}
	var caps [2]unix.CapUserData
	if unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0]) == nil {
		f.sysAdmin = caps[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0
	}
	// The FUSE library looks for these.
	f.fusermount = slices.ContainsFunc([]string{"fusermount3", "/bin/fusermount3", "fusermount", "/bin/fusermount"}, func(name string) bool {
		_, err := exec.LookPath(name)
		return err == nil
	})
	return f
}

// advice says what is missing and how to get it. It is empty if nothing is known to be missing.
func (f fuseSupport) advice() string {
	var missing []string
	switch {
	case errors.Is(f.device, os.ErrNotExist):
		missing = append(missing, "/dev/fuse is missing: run `sudo modprobe fuse`, or start the container with `--device /dev/fuse`")
	case f.device != nil && f.root:
		missing = append(missing, "root cannot open /dev/fuse: start the container with `--device /dev/fuse`")
	case f.device != nil:
		missing = append(missing, "this user cannot open /dev/fuse: run `sudo chmod 666 /dev/fuse`, which is its usual mode")
	}
	switch {
	case f.root && !f.sysAdmin:
		missing = append(missing, "root does not have the capability to mount: start the container with `--cap-add SYS_ADMIN`")
	case !f.root && !f.fusermount:
		missing = append(missing, "fusermount3 is missing: install the package fuse3")
	}
	return strings.Join(missing, "; ")
}

// allowsOtherUsers reports whether a fuse.conf lets ordinary users mount with allow_other.
func allowsOtherUsers(conf string) bool {
	for line := range strings.Lines(conf) {
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) == "user_allow_other" {
			return true
		}
	}
	return false
}
