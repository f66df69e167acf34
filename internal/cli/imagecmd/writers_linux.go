package imagecmd

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// identifyFile follows symbolic links. It prefers cached attributes, so that an unrelated file on a hung
// network file system does not block the import.
func identifyFile(name string) (fileID, error) {
	var st unix.Stat_t
	var x unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, name, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO, &x) == nil {
		st.Mode, st.Ino = uint32(x.Mode), x.Ino
		st.Dev, st.Rdev = unix.Mkdev(x.Dev_major, x.Dev_minor), unix.Mkdev(x.Rdev_major, x.Rdev_minor)
	} else if err := unix.Stat(name, &st); err != nil { // Linux before 4.11 has no statx
		return fileID{}, &fs.PathError{Op: "stat", Path: name, Err: err}
	}
	if st.Mode&unix.S_IFMT == unix.S_IFBLK { // a container has its own inode for the same device
		return fileID{device: st.Rdev}, nil
	}
	return fileID{st.Dev, st.Ino}, nil
}
