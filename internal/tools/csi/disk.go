package csi

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// disk is the kernel's name of a SCSI disk, such as sdb.
type disk string

func (d disk) path() string { return "/dev/" + string(d) }

func (d disk) sysfs(name string) string { return "/sys/block/" + string(d) + "/" + name }

// number returns a numeric attribute, or 0 if the disk is gone.
func (d disk) number(name string) int64 {
	n, _ := strconv.ParseInt(attribute(d.sysfs(name)), 10, 64)
	return n
}

// size is in bytes. Sysfs counts sectors of 512 bytes for every block size.
func (d disk) size() int64 { return d.number("size") * 512 }

// wwid returns the disk's identity in the format of /dev/disk/by-id.
func (d disk) wwid() string {
	return strings.Replace(attribute(d.sysfs("device/wwid")), "naa.", "3", 1)
}

// holds reports whether m is a mount of the disk's file system.
func (d disk) holds(m drive.Mount) bool {
	return m.Number != "" && m.Number == attribute(d.sysfs("dev"))
}

// isAt reports whether a path is a device file of the disk.
func (d disk) isAt(path string) bool {
	var s unix.Stat_t
	return unix.Stat(path, &s) == nil && s.Mode&unix.S_IFMT == unix.S_IFBLK &&
		fmt.Sprintf("%d:%d", unix.Major(s.Rdev), unix.Minor(s.Rdev)) == attribute(d.sysfs("dev"))
}

// awaitSize rescans the disk until it has at least the given size.
func (d disk) awaitSize(size int64) (err error) {
	if !poll(func() bool {
		err = os.WriteFile(d.sysfs("device/rescan"), []byte("1"), 0)
		return err != nil || d.size() >= size
	}) {
		return fmt.Errorf("%s still has %d bytes instead of %d; check its size with `ashlar image list`", d.path(), d.size(), size)
	}
	return err
}

// flushUnused flushes the disk. It fails while the disk is mounted in any namespace, is still being unmounted,
// or belongs to another device. It ignores an unreachable disk, which must not prevent a logout.
func (d disk) flushUnused() error {
	f, err := os.OpenFile(d.path(), os.O_RDONLY|os.O_EXCL|unix.O_NONBLOCK, 0)
	if errors.Is(err, unix.EBUSY) {
		return errorf(codes.FailedPrecondition, "%s is in use by %s", d.path(), d.describeHolder())
	}
	if err == nil {
		_ = f.Sync()
		_ = f.Close()
	}
	return nil
}
