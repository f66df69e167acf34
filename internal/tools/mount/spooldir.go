package mount

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Each mount has one spool file, and holds a flock(2) on it while it runs. Any process that gets
// the lock may therefore recover the file. The name starts with the IDs of the cluster and the volume.

// spoolDirs returns the default directories for spools, in order of preference.
func spoolDirs() []string {
	shared := fmt.Sprintf("/dev/shm/ashlar-spool-%d", os.Geteuid())
	if os.Geteuid() == 0 {
		return []string{"/run/ashlar-spool", shared}
	}
	return []string{shared}
}

// privateDir creates a directory for spools if necessary. It refuses a directory in which another
// user could place a spool, because its changes would be made with this user's key.
func privateDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() || info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("%s must be a directory that belongs to user %d, and in which no other user can write", dir, os.Geteuid())
	}
	return nil
}

// createSpoolFile creates and locks a file. init fills it before it gets a name that starts with prefix.
func createSpoolFile(dir, prefix string, init func(*os.File) error) (f *os.File, path string, err error) {
	if err := privateDir(dir); err != nil {
		return nil, "", err
	}
	if f, err = os.CreateTemp(dir, "new"); err != nil {
		return nil, "", err
	}
	path = filepath.Join(dir, prefix+rand.Text())
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX); err == nil {
		err = init(f)
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return nil, "", errors.Join(err, os.Remove(f.Name()), f.Close())
	}
	return f, path, nil
}

// spoolFiles lists the files in a directory whose names start with prefix.
func spoolFiles(dir, prefix string) (paths []string, _ error) {
	all, err := os.ReadDir(dir)
	for _, e := range all {
		if strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

var errSpoolInUse = errors.New("another process is using the spool")

// claimSpoolFile opens and locks a spool whose mount has died. It fails with errSpoolInUse, or with
// fs.ErrNotExist if another process has recovered the spool.
func claimSpoolFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		err = errSpoolInUse
	} else if err == nil {
		_, err = os.Lstat(path)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// bootID identifies the current boot of this machine. It is empty if the system does not report one.
func bootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
