package vfs

import (
	"io"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

type memFile struct {
	m      *Mem
	n      *memNode
	name   string
	closed atomic.Bool

	failures int // of the node that a sync has told of, or that were before it was opened
}

func (f *memFile) check(op string, off int64) error {
	if f.closed.Load() {
		return pathErr(op, f.name, fs.ErrClosed)
	}
	if off < 0 {
		return pathErr(op, f.name, syscall.EINVAL)
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.check("read", off); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off >= f.n.size {
		if len(p) == 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	n := int(min(int64(len(p)), f.n.size-off))
	if done := f.n.read(p[:n], off); done < n {
		return done, pathErr("read", f.name, ErrBadSector)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) ReadNow(p []byte, off int64) bool {
	n, _ := f.ReadAt(p, off)
	return n == len(p)
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.check("write", off); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if off > f.n.size && f.n.splitsBadPage(f.n.size) {
		return 0, pathErr("write", f.name, ErrBadSector)
	}
	n, err := f.m.write(f.n, p, off)
	if err != nil {
		return n, pathErr("write", f.name, err)
	}
	return n, nil
}

func (f *memFile) Sync() error {
	if err := f.check("fdatasync", 0); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.sync()
	return f.told()
}

func (f *memFile) Writeback(off, n int64) error { return f.check("sync_file_range", off) }

func (f *memFile) Preallocate(size int64) error {
	if err := f.check("fallocate", size); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.m.used+uint64(size) > f.m.total() {
		return pathErr("fallocate", f.name, syscall.ENOSPC)
	}
	if err := f.zeroRange(0, size); err != nil {
		return err
	}
	if f.n.size < size {
		f.m.resize(f.n, size)
	}
	f.n.reserved = size
	return nil
}

func (f *memFile) PunchHole(off, n int64) error {
	if err := f.check("fallocate", off); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return f.zeroRange(off, off+n)
}

// zeroRange zeroes the part of [off, end) that is within the file. Mem.mu must be held.
func (f *memFile) zeroRange(off, end int64) error {
	if off < min(end, f.n.size) && (f.n.splitsBadPage(off) || f.n.splitsBadPage(end)) {
		return pathErr("fallocate", f.name, ErrBadSector)
	}
	limit := f.n.size
	if off < limit && f.n.splitsBadPage(limit) {
		limit += memPage - limit%memPage
	}
	f.m.punch(f.n, off, min(end, limit))
	return nil
}

func (f *memFile) Truncate(size int64) error {
	if err := f.check("truncate", size); err != nil {
		return err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if size < f.n.size && f.n.splitsBadPage(size) {
		return pathErr("truncate", f.name, ErrBadSector)
	}
	f.m.resize(f.n, size)
	return nil
}

func (f *memFile) Size() (int64, error) {
	if err := f.check("stat", 0); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return f.n.size, nil
}

func (f *memFile) HoleEnd(off int64) (int64, error) {
	if err := f.check("lseek", off); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	for i := off / memPage; off < f.n.size && !f.n.holds(i); i++ {
		off = min((i+1)*memPage, f.n.size)
	}
	return off, nil
}

func (f *memFile) DataEnd(off int64) (int64, error) {
	if err := f.check("lseek", off); err != nil {
		return 0, err
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	end := off
	for i := off / memPage; end < f.n.size && f.n.holds(i); i++ {
		end = min((i+1)*memPage, f.n.size)
	}
	return end, nil
}

func (f *memFile) Close() error {
	if f.closed.Swap(true) {
		return pathErr("close", f.name, fs.ErrClosed)
	}
	return nil
}

// read fills p, which lies within the file, up to the first unreadable page. Mem.mu must be held.
func (n *memNode) read(p []byte, off int64) (done int) {
	for len(p) > 0 {
		i, at := off/memPage, int(off%memPage)
		c := min(memPage-at, len(p))
		switch page := n.pages[i]; {
		case page == nil:
			clear(p[:c])
		case n.unreadable(page):
			return done
		default:
			copy(p[:c], page[at:])
		}
		p, off, done = p[c:], off+int64(c), done+c
	}
	return done
}

// write stores p. m.mu must be held.
func (m *Mem) write(n *memNode, p []byte, off int64) (int, error) {
	n.mtime = time.Now()
	done := 0
	for done < len(p) {
		i, at := off/memPage, int(off%memPage)
		c := min(memPage-at, len(p)-done)
		if n.pages[i] == nil && i*memPage >= n.reserved && m.used+memPage > m.total() {
			return done, syscall.ENOSPC
		}
		if c < memPage && n.unreadable(n.pages[i]) {
			return done, ErrBadSector
		}
		copy(m.touch(n, i)[at:], p[done:done+c])
		done, off = done+c, off+int64(c)
		n.size = max(n.size, off)
	}
	return done, nil
}

// touch returns page i for writing and remembers what was synced of it. m.mu
// must be held.
func (m *Mem) touch(n *memNode, i int64) []byte {
	page := n.pages[i]
	n.remember(i)
	if page == nil {
		page = newPage(nil)
		n.pages[i] = page
		m.used += memPage
	}
	return page
}

// holds tells whether page i was written. Mem.mu must be held.
func (n *memNode) holds(i int64) bool {
	_, changed := n.old[i]
	return n.pages[i] != nil && (changed || !n.unwritten[i])
}

// remember keeps the synced contents of page i if it is still as synced.
// Mem.mu must be held.
func (n *memNode) remember(i int64) {
	delete(n.flushed, i)
	if _, ok := n.old[i]; ok {
		return
	}
	if n.old == nil {
		n.old = map[int64][]byte{}
	}
	if stale, failed := n.stale[i]; failed {
		n.old[i] = stale
		delete(n.stale, i)
		return
	}
	n.old[i] = nil
	if page := n.pages[i]; page != nil {
		n.old[i] = newPage(page)
	}
}

// sparePages holds the pages that a sync has made obsolete.
var sparePages = sync.Pool{New: func() any { return new([memPage]byte) }}

// newPage returns a page with the given contents, followed by zeros.
func newPage(contents []byte) []byte {
	page := sparePages.Get().(*[memPage]byte)[:]
	clear(page[copy(page, contents):])
	return page
}

// punch zeroes [off, end). m.mu must be held.
func (m *Mem) punch(n *memNode, off, end int64) {
	n.reserved = min(n.reserved, off)
	for off < end {
		i, at := off/memPage, off%memPage
		c := min(memPage-at, end-off)
		if n.pages[i] != nil {
			if c == memPage {
				n.remember(i)
				delete(n.pages, i)
				m.used -= memPage
			} else {
				clear(m.touch(n, i)[at : at+c])
			}
		}
		off += c
	}
}

// resize sets the size. m.mu must be held.
func (m *Mem) resize(n *memNode, size int64) {
	if size < n.size {
		m.punch(n, size, (n.size+memPage-1)/memPage*memPage)
	}
	n.size = size
	n.mtime = time.Now()
}

// sync makes the contents durable. Mem.mu must be held.
func (n *memNode) sync() {
	for i, page := range n.old {
		delete(n.unwritten, i)
		if page != nil {
			sparePages.Put((*[memPage]byte)(page))
		}
	}
	clear(n.old)
	clear(n.flushed)
	n.syncedSize = n.size
}

// free gives back the room of a removed file; its contents stay for those
// who have it open. m.mu must be held.
func (m *Mem) free(n *memNode) {
	if n.dir != nil {
		return
	}
	if n.links--; n.links > 0 {
		return
	}
	m.used -= min(m.used, uint64(len(n.pages))*memPage)
}
