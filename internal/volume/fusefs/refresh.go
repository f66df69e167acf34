package fusefs

import (
	"sync"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
)

// When the kernel accepts another size, it afterwards zeroes the rest of the page at that size
// (truncate_pagecache in fuse_change_attributes). By then the file may have grown, and the page may have been
// read again. So a refresh invalidates that page, and the next refresh raises the size only after that.

// refreshes has the threads of this process that make the kernel fetch a file's size.
type refreshes struct {
	mu sync.Mutex
	m  map[uint32]*refresh
}

type refresh struct {
	ino  ashlar.Inode
	from *openFile
	done chan struct{}
}

// begin registers the calling thread, which must be locked to its goroutine, until end is called. It
// waits for the file's earlier refreshes, unless from is set: that refresh lowers the size for a read,
// which the others may wait for. It gets the attributes of from, which need no lease.
func (t *refreshes) begin(ino ashlar.Inode, from *openFile) (end func()) {
	thread, own := uint32(unix.Gettid()), &refresh{ino, from, make(chan struct{})}
	var earlier []*refresh
	t.mu.Lock()
	for _, r := range t.m {
		if r.ino == ino && from == nil {
			earlier = append(earlier, r)
		}
	}
	if t.m == nil {
		t.m = map[uint32]*refresh{}
	}
	t.m[thread] = own
	t.mu.Unlock()
	for _, r := range earlier {
		<-r.done
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.m, thread)
		close(own.done)
	}
}

// by reports whether a thread is refreshing a size, and from which handle.
func (t *refreshes) by(thread uint32) (from *openFile, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.m[thread]; r != nil {
		return r.from, true
	}
	return nil, false
}

// fetchSize is one step of a refresh, for a descriptor of openInode. It returns the size that the
// kernel was told. It calls fetched before the invalidation, which may wait for a read.
func (f *filesystem) fetchSize(fd int, ino ashlar.Inode, sync int, fetched func()) (uint64, error) {
	last := f.dropped.last(ino)
	var st unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|sync, unix.STATX_SIZE, &st)
	if fetched(); err != nil {
		return 0, err
	}
	if a, ok := f.fs.Known(ino); st.Size%metacache.PageSize != 0 && (!ok || a.Size != st.Size || f.dropped.last(ino) != last) {
		f.dropData(ino, st.Size, 1)
	}
	return st.Size, nil
}
