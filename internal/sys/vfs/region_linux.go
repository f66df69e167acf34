//go:build !portable

package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// A store to a mapped file is a page fault, which may have to wait for the file system,
// as while it is frozen, and Go's collector waits for the thread; if there is no room, or the
// file system was shut down, it is SIGBUS and ends the process. So what has to outlive
// the process, and not the machine, is in a tmpfs, whose room is taken before it is
// mapped (fallocate(2)).

// regionDir is the tmpfs in which memory has names (shm_overview(7)), and regionPrefix
// tells ours from others'.
const (
	regionDir    = "/dev/shm"
	regionPrefix = "ashlar-"
)

type osRegion struct {
	b      []byte
	f      *os.File // holds the lock; nil: the memory is the process's own
	mortal error
}

// Region implements FS. Where there is no such tmpfs, as in some containers, or no room
// in it, the memory is the process's own.
func (osFS) Region(name string, size int) (Region, error) {
	if size <= 0 {
		return nil, &fs.PathError{Op: "map", Path: name, Err: unix.EINVAL}
	}
	r, err := mapRegion(filepath.Join(regionDir, regionPrefix+filepath.Base(name)), size)
	if err != nil {
		return &osRegion{b: make([]byte, size), mortal: err}, nil
	}
	return r, nil
}

func mapRegion(name string, size int) (*osRegion, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(regionDir, &st); err != nil || st.Type != unix.TMPFS_MAGIC {
		return nil, errors.Join(fmt.Errorf("%s is not a tmpfs", regionDir), err)
	}
	f, err := openFile(name, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW)
	if err != nil {
		return nil, err
	}
	r := &osRegion{f: f}
	if err := r.take(size); err != nil {
		return nil, errors.Join(&fs.PathError{Op: "map", Path: name, Err: err}, f.Close())
	}
	return r, nil
}

// take locks the file, and maps it if it is ours: everybody may make files in regionDir.
func (r *osRegion) take(size int) error {
	fd := int(r.f.Fd())
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if int(st.Uid) != os.Geteuid() || st.Mode&^unix.S_IFMT&^fileMode != 0 || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return fmt.Errorf("the shared memory file has the wrong owner, mode or type; remove it and restart the node")
	}
	// Two copies of one disk may be open.
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return err
	}
	if st.Size != int64(size) {
		if err := errors.Join(r.f.Truncate(0), r.f.Truncate(int64(size))); err != nil {
			return err
		}
	}
	err := ignoringEINTR(func() error { return unix.Fallocate(fd, 0, 0, int64(size)) })
	if err != nil {
		return errors.Join(err, os.Remove(r.f.Name()))
	}
	r.b, err = unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return err
}

func (r *osRegion) Bytes() []byte { return r.b }
func (r *osRegion) Mortal() error { return r.mortal }

func (r *osRegion) Close() error {
	b, f := r.b, r.f
	r.b, r.f = nil, nil
	if f == nil {
		return nil
	}
	return errors.Join(unix.Munmap(b), f.Close())
}

func (r *osRegion) Free() error {
	var err error
	if r.f != nil {
		err = os.Remove(r.f.Name())
	}
	return errors.Join(err, r.Close())
}
