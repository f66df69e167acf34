package device

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	loopControl = "/dev/loop-control"
	// ballast is the file that fills a file system up.
	ballast = ".ballast"
)

// Requests of include/uapi/linux/fs.h and fs/xfs/libxfs/xfs_fs.h that package unix
// does not name; ext4 has that of XFS (EXT4_IOC_SHUTDOWN).
const (
	ioctlFreeze   = 0xc0045877 // FIFREEZE
	ioctlThaw     = 0xc0045878 // FITHAW
	ioctlShutdown = 0x8004587d // XFS_IOC_GOINGDOWN
	// shutdownNoFlush: nothing of the log is written (XFS_FSOP_GOING_FLAGS_NOLOGFLUSH).
	shutdownNoFlush = 2
)

// loopDevice is one that has a file behind it. It is detached when it is closed and
// not mounted any more.
type loopDevice struct {
	fd   int
	name string
}

// attachTries is how often a free loop device is asked for: others may take it first.
const attachTries = 100

// attach puts a file behind a free loop device. Descriptors are opened without package
// os, whose poller would ask this process about the file.
func attach(name string) (*loopDevice, error) {
	file, err := unix.Open(name, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	defer unix.Close(file)
	control, err := unix.Open(loopControl, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", loopControl, err)
	}
	defer unix.Close(control)
	for range attachTries {
		var n int
		if n, err = unix.IoctlRetInt(control, unix.LOOP_CTL_GET_FREE); err != nil {
			break
		}
		l := &loopDevice{name: "/dev/loop" + strconv.Itoa(n)}
		if l.fd, err = unix.Open(l.name, unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
			break
		}
		err = unix.IoctlLoopConfigure(l.fd, &unix.LoopConfig{Fd: uint32(file), Size: sector, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}})
		if err == nil {
			return l, nil
		}
		unix.Close(l.fd)
		if !errors.Is(err, unix.EBUSY) {
			break
		}
	}
	return nil, fmt.Errorf("a loop device for %s: %w", name, err)
}

func mount(device string, o *Options) error {
	options := ""
	if o.FileSystem == "xfs" {
		options = "nouuid" // a copy of the mount may be in another namespace
	}
	if err := unix.Mount(device, o.Target, o.FileSystem, 0, options); err != nil {
		return fmt.Errorf("mount %s on %s: %w", o.FileSystem, o.Target, err)
	}
	return nil
}

// tidy leaves a new file system empty.
func tidy(dir string) error {
	if err := os.Remove(filepath.Join(dir, "lost+found")); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return empty(dir)
}

// ask makes a request about the file system that is mounted at a directory.
func ask(dir string, request uint, arg int) error {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.IoctlSetPointerInt(fd, request, arg)
}

func freeze(dir string) error   { return ask(dir, ioctlFreeze, 0) }
func shutdown(dir string) error { return ask(dir, ioctlShutdown, shutdownNoFlush) }

func thaw(dir string) error {
	if err := ask(dir, ioctlThaw, 0); err != nil && !errors.Is(err, unix.EINVAL) { // it is not frozen
		return err
	}
	return nil
}

// commit changes a file system and has it write that.
func commit(dir string) error {
	fd, err := unix.Open(filepath.Join(dir, ballast), unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Syncfs(fd)
}

// fill takes all room, in ever smaller pieces, without writing to it.
func fill(dir string) error {
	fd, err := unix.Open(filepath.Join(dir, ballast), unix.O_CREAT|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	at := int64(0)
	for piece := int64(1 << 30); piece >= sector; {
		switch err := unix.Fallocate(fd, 0, at, piece); {
		case err == nil:
			at += piece
		case errors.Is(err, unix.ENOSPC):
			piece /= 2
		case errors.Is(err, unix.EINTR):
		default:
			return err
		}
	}
	return nil
}

// forget drops the pages of all files, once they are clean.
func forget(dir string) error {
	return filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ignoreGone(err)
		}
		fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return ignoreGone(err)
		}
		defer unix.Close(fd)
		return errors.Join(unix.Fdatasync(fd), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
	})
}

func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func empty(dir string) error {
	if err := os.Remove(filepath.Join(dir, ballast)); err != nil && !errors.Is(err, syscall.ENOENT) {
		return err
	}
	return nil
}

// poll waits until ok says nil, and returns what it said last.
func poll(within time.Duration, ok func() error) error {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for end := time.Now().Add(within); ; <-tick.C {
		if err := ok(); err == nil || time.Now().After(end) {
			return err
		}
	}
}
