package fusefs

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// device is the file that a mount is served through, beside the library, which
// has no call for two things: to have a name asked for again but not dropped; and
// a new epoch, in which the kernel asks again for every name (Linux 6.16), and
// which needs no lock as the others do.
type device struct {
	mu sync.RWMutex // shared while something is told
	fd int          // 0 for none

	epochs atomic.Bool // the kernel knows new epochs
}

// opening is held while a descriptor of a device is created, so that each mount finds its own.
// A process that starts meanwhile may inherit the new device.
var opening sync.Mutex

// open runs mount, which opens the kernel's device, and keeps a copy of that. No
// process that is started has the device: for as long as one has it the kernel waits
// for answers.
func (d *device) open(mount func() error) error {
	opening.Lock()
	defer opening.Unlock()
	before := unclaimedDevices()
	if err := mount(); err != nil {
		return err
	}
	var found []int
	for fd := range unclaimedDevices() {
		if !before[fd] {
			unix.CloseOnExec(fd) // the library opens it without
			found = append(found, fd)
		}
	}
	if len(found) != 1 { // the library then serves the mount alone
		return nil
	}
	// The owner is only a label that all copies share. It gets no signal without O_ASYNC (fcntl(2)).
	_, _ = unix.FcntlInt(uintptr(found[0]), unix.F_SETOWN, os.Getpid()) // only a concurrent mount needs it
	fd, err := unix.FcntlInt(uintptr(found[0]), unix.F_DUPFD_CLOEXEC, 3)
	if err == nil {
		d.mu.Lock()
		d.fd = fd
		d.mu.Unlock()
	}
	return nil
}

// unclaimedDevices returns the process's descriptors of /dev/fuse that no mount has claimed. Their numbers
// alone prove nothing, because a new device can get the number of a mount that has just ended.
func unclaimedDevices() map[int]bool {
	out := map[int]bool{}
	names, _ := filepath.Glob("/proc/self/fd/*")
	for _, name := range names {
		fd, err := strconv.Atoi(filepath.Base(name))
		if err != nil {
			continue
		}
		owner, _ := unix.FcntlInt(uintptr(fd), unix.F_GETOWN, 0) // first, because another file may take the number
		if to, err := os.Readlink(name); err == nil && to == "/dev/fuse" && owner != os.Getpid() {
			out[fd] = true
		}
	}
	return out
}

// newEpoch has the kernel ask again for every name, and tells whether it can.
func (d *device) newEpoch() bool {
	ok := d.notify(incEpoch, nil)
	d.epochs.Store(ok)
	return ok
}

// expire has the kernel ask again for one name, for which it waits for the lock
// of the directory. Before Linux 6.2 it drops the name.
//
//	directory            8 bytes
//	length of the name   4
//	FUSE_EXPIRE_ONLY     4
//	name, 0
func (d *device) expire(dir uint64, name string) bool {
	m := binary.NativeEndian.AppendUint64(nil, dir)
	m = binary.NativeEndian.AppendUint32(m, uint32(len(name)))
	m = binary.NativeEndian.AppendUint32(m, fuse.EXPIRE_ONLY)
	m = append(append(m, name...), 0)
	return d.notify(invalEntry, m)
}

// What the kernel is told, FUSE_NOTIFY_INVAL_ENTRY and FUSE_NOTIFY_INC_EPOCH.
const (
	invalEntry = 3
	incEpoch   = 8
)

// notify tells the kernel something, and whether it knows what that is.
//
//	length of all   4 bytes
//	what            4
//	0               8
//	the rest
func (d *device) notify(what uint32, rest []byte) bool {
	m := make([]byte, 16, 16+len(rest))
	binary.NativeEndian.PutUint32(m, uint32(len(m)+len(rest)))
	binary.NativeEndian.PutUint32(m[4:], what)
	m = append(m, rest...)
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.fd == 0 {
		return false
	}
	_, err := unix.Write(d.fd, m)
	return err == nil || err == unix.ENOENT // it does not hold that any more
}

// copy returns a descriptor of its own, -1 if there is none.
func (d *device) copy() (int, error) {
	opening.Lock()
	defer opening.Unlock()
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.fd == 0 {
		return -1, nil
	}
	return unix.FcntlInt(uintptr(d.fd), unix.F_DUPFD_CLOEXEC, 3)
}

// close gives the copy up.
func (d *device) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fd != 0 {
		_ = unix.Close(d.fd) // nothing was buffered
		d.fd = 0
	}
}
