package fusefs

import (
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
)

// The kernel does not take attributes in if it was told to drop others since it asked for
// them, or has taken in some that it asked for at the same time (fuse_change_attributes in
// fs/fuse/inode.c). The program that wanted them is told them nevertheless: of a file that
// another mount has made longer it maps what is not there for the kernel (SIGBUS), or it
// looks for the end (lseek(2), a read) and finds the old one.
//
// A size changes elsewhere only after the kernel was told to drop the file. So before anybody
// is told the size of an open file for the first time after that, this process looks whether
// the kernel has it, and has it ask until it does. Whoever does not share open files with
// other mounts does not wait for that.

// dropped is what inodes the kernel was told to drop, so that it may have an old size.
type dropped struct {
	mu     sync.Mutex
	m      map[ashlar.Inode]uint64 // which drop was the last
	n      uint64
	asking map[uint32]bool // threads of this process that have the kernel ask
}

const (
	// droppedMax is how many inodes are remembered before those that are not open are
	// looked for.
	droppedMax = 1024
	// sizePatience is how long the kernel may take to have a size. It takes none in while a
	// write through this mount makes the file longer (FUSE_I_SIZE_UNSTABLE).
	sizePatience = 100 * time.Millisecond
	// sizePause is the pause before it is asked again.
	sizePause = time.Millisecond
)

// add notes that the kernel is about to be told to drop an inode.
func (d *dropped) add(ino ashlar.Inode, isOpen func(ashlar.Inode) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m == nil {
		d.m = map[ashlar.Inode]uint64{}
	}
	if n := len(d.m); n >= droppedMax && n&(n-1) == 0 {
		for k := range d.m {
			if !isOpen(k) {
				delete(d.m, k)
			}
		}
	}
	d.n++
	d.m[ino] = d.n
}

// last returns which drop of an inode was the last, 0 if the kernel has its size since.
func (d *dropped) last(ino ashlar.Inode) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.m[ino]
}

// settled notes that the kernel has the size of an inode, if no other drop was the last.
func (d *dropped) settled(ino ashlar.Inode, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m[ino] == last {
		delete(d.m, ino)
	}
}

// asks notes that a thread of this process has the kernel ask, until end is called.
func (d *dropped) asks(thread uint32) (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.asking == nil {
		d.asking = map[uint32]bool{}
	}
	d.asking[thread] = true
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.asking, thread)
	}
}

func (d *dropped) isAsking(thread uint32) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.asking[thread]
}

// settleSize returns when the kernel has the size that somebody is about to be told. before
// is the last drop when the attributes were asked for.
func (f *filesystem) settleSize(by *fuse.InHeader, a *ashlar.Attr, before uint64) {
	last := f.dropped.last(a.Inode)
	if last == 0 || a.Type != ashlar.TypeFile || !f.fs.IsOpen(a.Inode) || isTwin(by.NodeId) ||
		f.dropped.isAsking(by.Pid) || os.Geteuid() != 0 { // file handles are root's
		return
	}
	if err := f.askSize(a); err != nil {
		f.o.Logger.Debug("cannot refresh the file size in the kernel's cache; it may be outdated", "inode", a.Inode, "err", err)
		return
	}
	if last == before && current(f.fs.View(), a) {
		f.dropped.settled(a.Inode, last)
	}
}

// askSize has the kernel ask for a file's size until it has what it was told.
func (f *filesystem) askSize(a *ashlar.Attr) error {
	fd, err := f.openInode(a)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer f.dropped.asks(uint32(unix.Gettid()))()
	var has, told unix.Statx_t
	told.Size = a.Size
	for end := time.Now().Add(sizePatience); ; <-time.After(sizePause) {
		for range 2 {
			if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_SIZE, &has); err != nil {
				return err
			}
			if told.Size == has.Size {
				return nil
			}
			if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_SIZE, &told); err != nil {
				return err
			}
		}
		if time.Now().After(end) {
			return unix.ETIMEDOUT
		}
	}
}
