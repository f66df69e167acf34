package fusefs

import (
	"bytes"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// Most of what the kernel asks is known here, or is this mount's to change. The
// goroutine that reads answers that itself: to wake another, and with it a thread,
// costs more than the answer.
//
// What was known may have been recalled since, and then it would wait while nobody
// reads, perhaps for something that the kernel has to ask first. So it is watched:
// if it takes long somebody else goes on reading.

// turn is whose turn it is to read: odd while who reads answers, and then counted
// up by them when they are done, or by the watch, which takes the reading away.
type turn struct {
	count atomic.Uint64
	awake atomic.Bool // the watch looks from time to time
	wake  chan struct{}
}

const (
	// stuckAfter is after how long an answer is taken for waiting: at least once
	// and less than twice as long.
	stuckAfter = 2 * time.Millisecond
	// inlineWrite is the most that is copied by who reads, in bytes.
	inlineWrite = 128 << 10
	// watchIdle is for how many times of that the watch stays awake without any.
	watchIdle = 50
)

// begin is called before who reads answers.
func (t *turn) begin() (n uint64) {
	n = t.count.Add(1)
	if !t.awake.Load() {
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
	return n
}

// end tells whether it is still their turn to read.
func (t *turn) end(n uint64) bool { return t.count.CompareAndSwap(n, n+1) }

// watch calls next whenever somebody else has to read, until ended is closed.
func (t *turn) watch(ended <-chan struct{}, next func()) {
	tick := time.NewTimer(stuckAfter)
	defer tick.Stop()
	idle, last := 0, uint64(0)
	for {
		select {
		case <-tick.C:
		case <-ended:
			return
		}
		n := t.count.Load()
		switch {
		case n != last:
			idle, last = 0, n
		case n%2 == 1 && t.count.CompareAndSwap(n, n+1):
			idle, last = 0, n+1
			next()
		default:
			idle++
		}
		if idle >= watchIdle {
			t.awake.Store(false)
			if t.count.Load() == last { // otherwise they saw it awake
				select {
				case <-t.wake:
				case <-ended:
					return
				}
			}
			t.awake.Store(true)
			idle = 0
		}
		tick.Reset(stuckAfter)
	}
}

// known tells whether a request can, as it seems, be answered without waiting for
// anybody.
func (d *requests) known(r *request) bool {
	f, h := d.f, r.header()
	ino := f.inode(h.NodeId)
	if f.fs.Rights().Squash { // the masters may have to be asked whatever is known
		return h.Opcode == opForget || h.Opcode == opBatchForget
	}
	switch h.Opcode {
	case opForget, opBatchForget, opAccess, opOpenDir, opReleaseDir:
		return true
	case opLookup:
		name := r.name(unsafe.Sizeof(*h))
		return name != "." && !f.again.any.Load() && f.fs.View().Finds(ino, name)
	case opGetAttr:
		_, ok := f.fs.Known(ino)
		return ok && f.dropped.last(ino) == 0 && !f.inodes.isExtending(ino, h.Pid)
	case opGetXAttr:
		a, ok := f.fs.Known(ino)
		return ok && (hasNot(&a, r.name(unsafe.Sizeof(fuse.GetXAttrIn{}))) || f.fs.KnowsXattrs(ino))
	case opListXAttr:
		return f.fs.KnowsXattrs(ino)
	case opSetXAttr:
		small := (*fuse.SetXAttrIn)(unsafe.Pointer(h)).Size <= metacache.XattrMax
		return small && (!f.o.NameSync || f.byMaker(h)) && f.fs.Changes(ino, "") && f.fs.KnowsXattrs(ino)
	case opReadDir, opReadDirPlus:
		return f.fs.Lists(ino, readdirBatch)
	case opGetLk:
		o, ok := f.files.get((*fuse.LkIn)(unsafe.Pointer(h)).Fh)
		return ok && o.TestsAtOnce()
	case opOpen:
		_, ok := f.fs.Known(ino)
		return ok && (*fuse.OpenIn)(unsafe.Pointer(h)).Flags&(syscall.O_TRUNC|syscall.O_ACCMODE) == syscall.O_RDONLY
	case opCreate:
		return f.changes(ino, r.name(unsafe.Sizeof(fuse.CreateIn{})))
	case opMkdir:
		return f.changes(ino, r.name(unsafe.Sizeof(fuse.MkdirIn{})))
	case opUnlink, opRmdir:
		return f.changes(ino, r.name(unsafe.Sizeof(*h)))
	case opSetAttr:
		in := (*fuse.SetAttrIn)(unsafe.Pointer(h))
		return in.Valid&fuse.FATTR_SIZE == 0 && f.changes(ino, "") && !f.fs.Pending(ino)
	case opWrite:
		in := (*fuse.WriteIn)(unsafe.Pointer(h))
		o, ok := f.files.get(in.Fh)
		return ok && in.Size <= inlineWrite && in.Flags&syscall.O_DSYNC == 0 && in.WriteFlags == 0 && o.WritesAtOnce(int(in.Size))
	case opSetLk:
		in := (*fuse.LkIn)(unsafe.Pointer(h))
		o, l, status := f.lockRequest(in)
		return status.Ok() && o.LocksAtOnce(&l)
	case opFlush:
		o, ok := f.files.get((*fuse.FlushIn)(unsafe.Pointer(h)).Fh)
		return ok && (!f.o.CloseSync || !o.IsWrite()) && o.ClosesAtOnce()
	case opRelease:
		o, ok := f.files.get((*fuse.ReleaseIn)(unsafe.Pointer(h)).Fh)
		return ok && o.ClosesAtOnce()
	}
	return false
}

// changes tells whether a change is made and answered without the masters.
func (f *filesystem) changes(ino ashlar.Inode, name string) bool {
	return !f.o.NameSync && f.fs.Changes(ino, name)
}

// name returns the name that follows the fixed part of a request.
func (r *request) name(fixed uintptr) string {
	if uintptr(len(r.in)) <= fixed {
		return ""
	}
	name, _, _ := bytes.Cut(r.in[fixed:], []byte{0})
	return unsafe.String(unsafe.SliceData(name), len(name)) // for as long as the request
}
