package imagecmd

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// RenameNoReplace renames a file, and fails with os.ErrExist if the new name exists.
func RenameNoReplace(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) { // the file system lacks the flag
		return renameIfAbsent(from, to)
	}
	return err
}

// changeTime returns the ctime of a file.
func changeTime(file string) (time.Time, error) {
	var st unix.Stat_t
	err := unix.Stat(file, &st)
	return time.Unix(st.Ctim.Unix()), err
}
