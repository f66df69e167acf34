//go:build !portable

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// What is written and not synced lives in the page cache, and that lives as long as
// the superblock: until the file system is unmounted, whatever the machine does.
// If the write-back at that time failed, what is mounted next lacks it.
//
// A superblock has no number. But ext4, XFS, f2fs and btrfs give each a directory in
// sysfs for as long as it lives (ext4_register_sysfs, xfs_mountfs), and the inode
// number of that is given once per boot (__kernfs_new_node). Where there is no /sys,
// as in some containers, the number of the mount does (STATX_MNT_ID_UNIQUE, since
// Linux 6.8; plain mount ids are used again): it may change while the superblock
// lives, which costs only time.
//
// Of others it is not known whether syncfs tells of failed write-backs, as that of
// overlayfs does not (ovl_sync_fs), and so they have no life that can be told.

// lifeDirs are the directories in /sys/fs of file systems that have a block device,
// whose name is that of the superblock's directory there.
var lifeDirs = map[int64]string{
	unix.EXT4_SUPER_MAGIC: "ext4",
	unix.XFS_SUPER_MAGIC:  "xfs",
	unix.F2FS_SUPER_MAGIC: "f2fs",
}

// lifeSince is the first Linux whose syncfs tells of what could not be written back
// (735e4ae5ba28, "vfs: track per-sb writeback errors and report them to syncfs").
var lifeSince = [2]int{5, 8}

func (osFS) Life(name string) (string, error) {
	life, err := lifeOf(name)
	if err != nil || life == "" {
		return "", err
	}
	if st, err := os.Stat(failures(life)); err == nil {
		life += fmt.Sprintf(" %d", st.Size())
	}
	return life, nil
}

// failures names a file with a byte for each time that a superblock has told of failed
// write-backs: the kernel tells one only, who may not live to do something about it. What
// relies on that outlives a process as this does (Region).
func failures(life string) string {
	return filepath.Join(regionDir, regionPrefix+"failed-"+strings.ReplaceAll(life, " ", "-"))
}

// noteFailure begins another life of a superblock.
func noteFailure(life string) error {
	if life == "" {
		return nil
	}
	f, err := openFile(failures(life), os.O_WRONLY|os.O_CREATE|os.O_APPEND|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte{0})
	return errors.Join(err, f.Close())
}

// lifeOf names the superblock.
func lifeOf(name string) (string, error) {
	var st unix.Statfs_t
	if err := ignoringEINTR(func() error { return unix.Statfs(name, &st) }); err != nil {
		return "", &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	kind, known := lifeDirs[int64(st.Type)]
	switch {
	case kernelBefore(lifeSince):
		return "", nil
	case known:
		if id := sysfsID(filepath.Join("/sys/fs", kind, deviceName(name))); id != 0 {
			return fmt.Sprintf("%s %d", kind, id), nil
		}
	case st.Type == unix.BTRFS_SUPER_MAGIC:
		if id := sysfsID(filepath.Join("/sys/fs/btrfs", btrfsUUID(name))); id != 0 {
			return fmt.Sprintf("btrfs %d", id), nil
		}
	case st.Type != unix.TMPFS_MAGIC:
		return "", nil
	}
	return mountID(name), nil
}

// kernelBefore tells whether Linux is older than a release, or it is not known.
func kernelBefore(release [2]int) bool {
	var u unix.Utsname
	var major, minor int
	if err := unix.Uname(&u); err != nil {
		return true
	}
	if n, _ := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor); n != 2 {
		return true
	}
	return major < release[0] || major == release[0] && minor < release[1]
}

// sysfsID returns the inode number of a directory in sysfs, 0 if it is in none.
func sysfsID(dir string) uint64 {
	var fsStat unix.Statfs_t
	var st unix.Stat_t
	if unix.Statfs(dir, &fsStat) != nil || fsStat.Type != unix.SYSFS_MAGIC || unix.Stat(dir, &st) != nil {
		return 0
	}
	return st.Ino
}

// none is a name that nothing in /sys/fs has.
const none = "no device"

// deviceName returns the kernel's name of the block device that a file is on.
func deviceName(name string) string {
	var st unix.Stat_t
	if unix.Stat(name, &st) != nil {
		return none
	}
	link, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return none
	}
	return filepath.Base(link)
}

// btrfsUUID returns the name of the directory of a btrfs, which is one of several devices.
func btrfsUUID(name string) string {
	f, err := openFile(name, os.O_RDONLY)
	if err != nil {
		return none
	}
	defer f.Close()
	// struct btrfs_ioctl_fs_info_args, include/uapi/linux/btrfs.h
	var info struct {
		_    [2]uint64
		fsid [16]byte
		_    [1024 - 32]byte
	}
	const fsInfo = 0x8400941f // BTRFS_IOC_FS_INFO
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fsInfo, uintptr(unsafe.Pointer(&info))); errno != 0 {
		return none
	}
	u := info.fsid
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// mountID returns a number that no other mount has had since the machine started, "" if
// the kernel has none.
func mountID(name string) string {
	var st unix.Statx_t
	err := ignoringEINTR(func() error {
		return unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID_UNIQUE, &st)
	})
	if err != nil || st.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		return ""
	}
	return fmt.Sprintf("mount %d", st.Mnt_id)
}

// SyncAll implements FS by syncfs. The file that it is called on has seen no error yet
// that nobody was told of (errseq_sample), so that those from before it was opened count.
func (osFS) SyncAll(name string) error {
	life, err := lifeOf(name) // afterwards it may not be told any more
	if err != nil {
		return err
	}
	d, err := openFile(name, os.O_RDONLY)
	if err != nil {
		return err
	}
	if err := ignoringEINTR(func() error { return unix.Syncfs(int(d.Fd())) }); err != nil {
		return errors.Join(&fs.PathError{Op: "syncfs", Path: name, Err: err}, noteFailure(life), d.Close())
	}
	return d.Close()
}
