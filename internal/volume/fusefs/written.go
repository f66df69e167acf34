package fusefs

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// lockedPause is the pause between two checks whether an invalidation waits for a locked page.
const lockedPause = 200 * time.Microsecond

// dropWritten invalidates the pages of a cached write of n bytes before its reply. The kernel has put the
// data at guess, and the file has it at off. If the two are equal, the pages may have been dropped and read
// again before the write arrived.
func (f *filesystem) dropWritten(h *openFile, guess, off, n uint64) {
	page := metacache.PageSize
	last := (guess + n - 1) &^ (page - 1)
	aroundLast := func(from, to uint64) {
		if from < last {
			f.dropData(h.Inode(), from, min(to, last)-from)
		}
		if from = max(from, last+page); from < to {
			f.dropData(h.Inode(), from, to-from)
		}
	}
	if aroundLast(guess, guess+n); off != guess {
		aroundLast(off, off+n)
	}
	f.dropUnlessLocked(h, last)
}

// dropUnlessLocked invalidates the last page of a cached write. If the kernel had not read that page, it
// keeps the page locked until the reply, and reads it afterwards. Only the state of the invalidating
// thread tells that case from a slow invalidation.
func (f *filesystem) dropUnlessLocked(h *openFile, off uint64) {
	started, done := make(chan uint32), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- uint32(unix.Gettid())
		f.dropData(h.Inode(), off, metacache.PageSize)
	}()
	thread := <-started
	for deadline := time.Now().Add(metacache.DropMax); time.Now().Before(deadline); {
		filling := h.IsFilling(off, metacache.PageSize) // then a read has the lock, and may bring the old data
		select {
		case <-done:
			return
		case <-time.After(lockedPause):
		}
		if blocked, known := blockedInKernel(thread); !filling && (blocked || !known) {
			return
		}
	}
}
