package csi

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// describeHolder names the device or process that uses a disk, and says how to release it.
func (d disk) describeHolder() string {
	dir := d.sysfs(".")
	whole, _ := filepath.Glob(dir + "/holders/*") // the patterns are valid
	parts, _ := filepath.Glob(dir + "/" + string(d) + "*/holders/*")
	if holders := append(whole, parts...); len(holders) > 0 {
		name := cmp.Or(attribute(holders[0]+"/dm/name"), filepath.Base(holders[0]))
		switch kind, _, _ := strings.Cut(attribute(holders[0]+"/dm/uuid"), "-"); kind {
		case "mpath":
			return fmt.Sprintf("the multipath device %s; blacklist the vendor ASHLAR in this node's /etc/multipath.conf, and run `multipathd reconfigure`", name)
		case "LVM":
			return fmt.Sprintf("the logical volume %s; exclude the disk with global_filter in this node's lvm.conf, and run `dmsetup remove %[1]s`", name)
		}
		return fmt.Sprintf("the device %s; stop that device on this node", name)
	}
	number := attribute(dir + "/dev")
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		if usesDevice(p, number) {
			return fmt.Sprintf("process %s (%s), which has a mount or an open file on it; restart that process or its pod", filepath.Base(p), attribute(p+"/comm"))
		}
	}
	return "the kernel, or by a program that has opened it exclusively; if this error repeats, find that program with `fuser`, or reboot the node"
}

// usesDevice reports whether the process with a directory in /proc uses the file system on the device MAJOR:MINOR.
// Opening the device itself, as udev does, does not make it busy.
func usesDevice(process, number string) bool {
	for line := range strings.Lines(attribute(process + "/mountinfo")) {
		if fields := strings.Fields(line); len(fields) > 2 && fields[2] == number {
			return true
		}
	}
	files, _ := filepath.Glob(process + "/fd/*")
	for _, file := range append(files, process+"/cwd") {
		var s unix.Statx_t // the flag keeps an unreachable file server from blocking the call
		if unix.Statx(unix.AT_FDCWD, file, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &s) == nil && fmt.Sprintf("%d:%d", s.Dev_major, s.Dev_minor) == number {
			return true
		}
	}
	return false
}
