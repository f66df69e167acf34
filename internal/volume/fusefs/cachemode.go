package fusefs

import (
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// A file has one cache mode at a time: its readers use the page cache, or its writers bypass it, but not
// both. A cached read takes a page and only then looks at the size (filemap_read in mm/filemap.c). If a
// direct write extends the file in between, the read returns the page's zeros, whatever was invalidated.
//
// An open file cannot change its mode, so the first one decides. Direct mode suits appends better, because
// only the mount knows where the file ends. See append.go for appends in cached mode.

// replyTime is how long a thread may take to run again and apply the reply to its request.
const replyTime = time.Second

// openInodes has the files that the kernel has open or is truncating.
type openInodes struct {
	mu sync.Mutex
	m  map[ashlar.Inode]*openInode
}

type openInode struct {
	handles       int
	cachedReaders int
	directWriters int
	truncations   int // that the kernel may not have applied yet

	extender uint32 // the thread of the last write that extended the file
	extended time.Time
}

// mode adds file.Direct to the flags of a new handle that must bypass the page cache.
func (o *openInode) mode(flags file.Flags, empty bool) file.Flags {
	direct := o.directWriters > 0
	switch {
	case flags&file.Through != 0: // the kernel bypasses the cache for O_DIRECT in either mode
		direct = true
	case flags&file.Write == 0: // the reader of an empty file waits for appends, as tail -f does
		direct = direct || empty
	case flags&file.Append != 0:
		direct = o.cachedReaders == 0
	default:
		direct = direct && o.cachedReaders == 0
	}
	if direct {
		flags |= file.Direct
	}
	return flags
}

func (o *openInode) count(flags file.Flags, n int) {
	o.handles += n
	switch {
	case flags&(file.Direct|file.Read) == file.Read:
		o.cachedReaders += n
	case flags&(file.Direct|file.Write) == file.Direct|file.Write:
		o.directWriters += n
	}
}

// update calls change with a file's entry. The entry exists only while it counts something.
func (t *openInodes) update(ino ashlar.Inode, change func(*openInode)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.m[ino]
	if o == nil {
		if t.m == nil {
			t.m = map[ashlar.Inode]*openInode{}
		}
		o = new(openInode)
		t.m[ino] = o
	}
	if change(o); o.handles == 0 && o.truncations == 0 {
		delete(t.m, ino)
	}
}

// claim counts a new handle, and returns its flags with the cache mode. Pass them to release.
func (t *openInodes) claim(ino ashlar.Inode, flags file.Flags, empty bool) file.Flags {
	t.update(ino, func(o *openInode) {
		flags = o.mode(flags, empty)
		o.count(flags, 1)
	})
	return flags
}

func (t *openInodes) release(ino ashlar.Inode, flags file.Flags) {
	t.update(ino, func(o *openInode) { o.count(flags, -1) })
}

// truncate records a request that sets a file's size. Call done before the reply.
func (t *openInodes) truncate(ino ashlar.Inode) (done func()) {
	t.update(ino, func(o *openInode) { o.truncations++ })
	return func() {
		time.AfterFunc(replyTime, func() { t.update(ino, func(o *openInode) { o.truncations-- }) })
	}
}

func (t *openInodes) isTruncating(ino ashlar.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.m[ino]
	return o != nil && o.truncations > 0
}

// extend records that a thread is about to write beyond the end of a file.
func (t *openInodes) extend(ino ashlar.Inode, thread uint32) {
	t.update(ino, func(o *openInode) { o.extender, o.extended = thread, time.Now() })
}

// isExtending reports whether another thread may be extending a file that is open more than once.
func (t *openInodes) isExtending(ino ashlar.Inode, thread uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	o := t.m[ino]
	return o != nil && o.handles > 1 && (o.extender != thread || thread == 0) && time.Since(o.extended) < replyTime
}
