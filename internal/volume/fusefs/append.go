package fusefs

import (
	"runtime"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// If a cached write begins within a page that the kernel has not read, the kernel sends the rest of that
// page as a request of its own (fuse_fill_write_pages in fs/fuse/file.c). No other client may append
// between that request and the next, and nothing says whether a next one follows. So the lease stays
// here until the next write, or until the thread has left its system call.

// splitPause is the pause between two checks whether the thread still writes.
const splitPause = 2 * time.Millisecond

// writeCalls has the numbers of the system calls that can append, also for 32-bit programs.
var writeCalls = append(map[string][]int{
	"amd64": {4, 146, 181, 248, 334, 379},
	"arm64": {4, 146, 181, 246, 362, 393},
}[runtime.GOARCH], unix.SYS_WRITE, unix.SYS_WRITEV, unix.SYS_PWRITE64, unix.SYS_PWRITEV, unix.SYS_PWRITEV2,
	unix.SYS_IO_SUBMIT, unix.SYS_IO_URING_ENTER)

// mayBeSplit reports whether a request may be the first part of an append.
func mayBeSplit(h *openFile, in *fuse.WriteIn) bool {
	n := uint64(in.Size)
	return in.Flags&unix.O_APPEND != 0 && !h.Bypasses() && n < metacache.PageSize && (in.Offset+n)%metacache.PageSize == 0
}

// splitAppends has the appends whose second part may follow. The kernel allows one for each file.
type splitAppends struct {
	mu sync.Mutex
	m  map[ashlar.Inode]*splitAppend
}

type splitAppend struct {
	thread uint32
	unpin  func()
}

// end lets other clients have the file again. s may be nil.
func (s *splitAppend) end() {
	if s != nil {
		s.unpin()
	}
}

func (t *splitAppends) add(ino ashlar.Inode, s *splitAppend) {
	t.mu.Lock()
	if t.m == nil {
		t.m = map[ashlar.Inode]*splitAppend{}
	}
	earlier := t.m[ino]
	t.m[ino] = s
	t.mu.Unlock()
	earlier.end()
	time.AfterFunc(splitPause, func() { t.watch(ino, s) })
}

// watch ends an append when its thread waits in another system call, or after replyTime. It counts
// pauses, so a pause of this process counts as one.
func (t *splitAppends) watch(ino ashlar.Inode, s *splitAppend) {
	for left := replyTime; left > 0 && t.has(ino, s); left -= splitPause {
		if writes, _ := inSystemCall(s.thread, writeCalls); writes == no {
			break
		}
		<-time.After(splitPause)
	}
	t.remove(ino, func(now *splitAppend) bool { return now == s }).end()
}

func (t *splitAppends) has(ino ashlar.Inode, s *splitAppend) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[ino] == s
}

// remove removes and returns a file's append if it matches, and returns nil otherwise.
func (t *splitAppends) remove(ino ashlar.Inode, matches func(*splitAppend) bool) *splitAppend {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.m[ino]
	if s == nil || !matches(s) {
		return nil
	}
	delete(t.m, ino)
	return s
}

// take returns the append that a write may continue, or nil. End it after that write.
func (t *splitAppends) take(ino ashlar.Inode) *splitAppend {
	return t.remove(ino, func(*splitAppend) bool { return true })
}

// finish ends a thread's append, because the thread syncs or closes the file.
func (t *splitAppends) finish(ino ashlar.Inode, thread uint32) {
	t.remove(ino, func(s *splitAppend) bool { return s.thread == thread }).end()
}
