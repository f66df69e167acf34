package fusefs

import (
	"errors"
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
	mu sync.Mutex
	m  map[ashlar.Inode]uint64 // which drop was the last
	n  uint64
}

const (
	// droppedMax is how many inodes are remembered before those that are not open are
	// looked for.
	droppedMax = 1024
	// sizeTimeout is how long the kernel may take to have a size. It takes none in while a
	// write through this mount makes the file longer (FUSE_I_SIZE_UNSTABLE).
	sizeTimeout = 100 * time.Millisecond
	// sizePause is the pause before it is asked again.
	sizePause = time.Millisecond
	// shrinkTimeout is how long a read waits for the kernel to learn of a truncation. A recall of the
	// lease waits for that read, and warns after names.DropMax.
	shrinkTimeout = 2 * time.Second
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

// sizeDelivered notes that the kernel has the size of an inode, if no other drop was the last.
func (d *dropped) sizeDelivered(ino ashlar.Inode, last uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.m[ino] == last {
		delete(d.m, ino)
	}
}

// seesSize reports whether this process can look at the kernel's size of a file while it serves a
// request. It needs a file handle, and only root may open one.
func (f *filesystem) seesSize(by *fuse.InHeader) bool {
	_, own := f.refreshes.by(by.Pid)
	return f.direct && !own && !isShadow(by.NodeId)
}

// kernelSize returns the size that the kernel has cached for a descriptor of openInode.
func kernelSize(fd int) (uint64, error) {
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_SIZE, &st)
	return st.Size, err
}

// awaitSize returns when the kernel has the size that somebody is about to be told. before
// is the last drop when the attributes were asked for.
func (f *filesystem) awaitSize(by *fuse.InHeader, a *ashlar.Attr, before uint64) {
	last := f.dropped.last(a.Inode)
	if last == 0 || a.Type != ashlar.TypeFile || !f.fs.IsOpen(a.Inode) || !f.seesSize(by) {
		return
	}
	if err := f.askSize(a); err != nil {
		f.o.Logger.Debug("cannot refresh the file size in the kernel's cache; it may be outdated", "inode", a.Inode, "err", err)
		return
	}
	if last == before && current(f.fs.View(), a) {
		f.dropped.sizeDelivered(a.Inode, last)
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
	defer f.refreshes.begin(a.Inode, nil)()
	told := a.Size
	for end := time.Now().Add(sizeTimeout); ; <-time.After(sizePause) {
		for range 2 {
			if has, err := kernelSize(fd); err != nil || has == told {
				return err
			}
			if told, err = f.fetchSize(fd, a.Inode, unix.AT_STATX_SYNC_AS_STAT, func() {}); err != nil {
				return err
			}
		}
		if time.Now().After(end) {
			return unix.ETIMEDOUT
		}
	}
}

// sizeBeforeWrite returns the size to report instead of a's, if a write through this mount has extended
// the file and has not returned yet. With the new size, a program could map pages that the kernel does not
// have yet (SIGBUS), or that are not invalidated yet and still end in zeros.
func (f *filesystem) sizeBeforeWrite(by *fuse.InHeader, a *ashlar.Attr) (size uint64, ok bool) {
	if !f.inodes.isExtending(a.Inode, by.Pid) || f.dropped.last(a.Inode) != 0 || !f.seesSize(by) {
		return 0, false
	}
	fd, err := f.openInode(a)
	if err != nil {
		return 0, false
	}
	defer unix.Close(fd)
	size, err = kernelSize(fd)
	return size, err == nil && size < a.Size
}

// mayZeroFill reports whether the kernel may show zeros after the n bytes that a read has found. It fills
// the rest of the pages with zeros, and lowers its size of the file only if no attributes have changed
// during the read (fuse_read_update_size in fs/fuse/file.c).
func (f *filesystem) mayZeroFill(h *openFile, in *fuse.ReadIn, n int) bool {
	return n < int(in.Size) && fillsPages(in) && f.direct && (f.dropped.last(h.Inode()) != 0 || f.inodes.isTruncating(h.Inode()))
}

var errSizeUnstable = ashlar.E("read", ashlar.IO, "", errors.New("the file was truncated, and the kernel does not accept its new size; read it again"))

// shrinkSize returns when the kernel's size of a file is not beyond both the file's end and end, where a
// read has stopped. That read keeps its pages locked, so the lease stays here meanwhile.
func (f *filesystem) shrinkSize(h *openFile, end uint64) error {
	a := h.Attr()
	fd, err := f.openInode(&a)
	if err != nil {
		f.o.Logger.Debug("cannot check the file size in the kernel's cache; it may be outdated", "inode", a.Inode, "err", err)
		return nil
	}
	idle := make(chan struct{}, 1) // empty while refreshSize uses fd
	idle <- struct{}{}
	defer func() {
		select {
		case <-idle: // an open descriptor would make an unmount after this read fail
			_ = unix.Close(fd) // nothing was written
		default: // the refresh waits for this read
			f.moving.looks.RLock()
			go func() {
				defer f.moving.looks.RUnlock()
				<-idle
				_ = unix.Close(fd)
			}()
		}
	}()
	for deadline := time.Now().Add(shrinkTimeout); time.Now().Before(deadline); <-time.After(sizePause) {
		if size, err := kernelSize(fd); err != nil || size <= max(end, h.Attr().Size) {
			return err
		}
		if f.dropped.last(a.Inode) == 0 {
			continue // the truncation is this kernel's own
		}
		select {
		case <-idle:
			go f.refreshSize(fd, h, func() { idle <- struct{}{} })
		default:
		}
	}
	return errSizeUnstable
}

// refreshSize makes the kernel fetch the attributes of h. The kernel stores a smaller size at once, but
// then waits for the pages beyond it, which a read may hold.
func (f *filesystem) refreshSize(fd int, h *openFile, fetched func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer f.refreshes.begin(h.Inode(), h)()
	_, _ = f.fetchSize(fd, h.Inode(), unix.AT_STATX_FORCE_SYNC, fetched) // shrinkSize checks the result
}
