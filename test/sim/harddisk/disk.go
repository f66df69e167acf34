// Package harddisk models the timing of a local file system on a hard disk. It wraps a vfs.FS, which
// keeps the data, and makes each call wait as long as the disk would take.
//
// The disk serves one request at a time, in the order of arrival. A request costs a seek unless it
// continues the previous one. Each cache flush costs a seek too. These calls reach the disk:
//
//   - A read of pages that are neither cached nor holes. There is no readahead by default.
//   - A sync, or another write-back, of dirty pages. A write waits only if too many pages are dirty,
//     or if it changes a part of a page that is not cached.
//   - The lookup of a name whose directory block or inode block is not cached.
//   - The listing of a directory whose blocks are not cached.
//   - The removal of a file, which changes an allocation bitmap.
//   - A journal commit, at the first sync after names or allocations have changed.
package harddisk

import (
	"cmp"
	"sync"
	"time"
)

const (
	pageSize = 4096
	// requestPages is the size of the largest request. Other requests can pass between the parts of
	// a longer transfer.
	requestPages = 256
	// dirtyShare is the fraction of the cache that may be dirty.
	dirtyShare = 4

	seekDefault      = 8 * time.Millisecond
	bandwidthDefault = 200e6
	cacheDefault     = 64 << 20
)

// Config describes a disk. The zero value is an ordinary hard disk.
type Config struct {
	Seek      time.Duration // 0 for 8 ms
	Bandwidth int64         // in bytes per second; 0 for 200 MB/s
	Cache     int64         // bytes of data and metadata in the kernel's caches; 0 for 64 MiB
	// Readahead is the number of bytes to which a read grows if it continues the file's previous one.
	Readahead int64
	// Weight returns how many bytes each byte at an offset of a file stands for. It lets a small
	// amount of data take the time of a large one. If it is nil, each byte stands for itself.
	Weight func(name string, off int64) int64
}

// Stats counts the requests that a disk has received.
type Stats struct {
	Reads, Writes, Flushes int
	Busy                   time.Duration // the time to serve them
}

// Sub returns the requests that s counts in addition to earlier.
func (s Stats) Sub(earlier Stats) Stats {
	return Stats{s.Reads - earlier.Reads, s.Writes - earlier.Writes, s.Flushes - earlier.Flushes, s.Busy - earlier.Busy}
}

// Disk is a hard disk and the kernel's caches of it. Its methods may be called concurrently.
type Disk struct {
	conf Config

	mu      sync.Mutex // never held during a wait
	stats   Stats
	instant bool
	idleAt  time.Time // when the last queued request ends
	head    page      // where that request ends
	cache   cache

	inodes     map[string]*inode // by path
	lastNumber int64
	dirtyPages int64
	dirtyFiles []*inode // oldest first; some may be clean again
	// uncommitted says that the journal lacks a change of a name or of an allocation.
	uncommitted bool
}

// page is an address on the disk. Only consecutive pages of one file are contiguous.
type page struct{ file, index int64 }

// The file system's own structures count as files with these numbers.
const (
	inodeTable = -1 - iota
	journal
	bitmaps
)

// New returns an idle disk with empty caches.
func New(conf Config) *Disk {
	conf.Seek = cmp.Or(conf.Seek, seekDefault)
	conf.Bandwidth = cmp.Or(conf.Bandwidth, bandwidthDefault)
	conf.Cache = cmp.Or(conf.Cache, cacheDefault)
	return &Disk{conf: conf, cache: newCache(int(conf.Cache / pageSize)), inodes: map[string]*inode{}}
}

// Stats returns the counts since the disk was created.
func (d *Disk) Stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stats
}

// SetInstant makes requests end at once, or take their time again. They are counted in both cases.
func (d *Disk) SetInstant(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.instant = on
}

// DropCaches evicts everything but the dirty pages.
func (d *Disk) DropCaches() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cache = newCache(d.cache.capacity)
}

// PowerLoss forgets the queue, the caches and the dirty pages.
func (d *Disk) PowerLoss() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.dirtyFiles {
		d.discard(n)
	}
	d.cache, d.idleAt, d.uncommitted = newCache(d.cache.capacity), time.Time{}, false
}

// submit queues a transfer of pages. Each counts weight times. d.mu must be held.
func (d *Disk) submit(count *int, at page, pages, weight int64) {
	cost := time.Duration(float64(pages*pageSize*weight) / float64(d.conf.Bandwidth) * float64(time.Second))
	if at != d.head {
		cost += d.conf.Seek
	}
	d.head = page{at.file, at.index + pages}
	d.enqueue(count, cost)
}

func (d *Disk) enqueue(count *int, cost time.Duration) {
	*count++
	d.stats.Busy += cost
	if d.instant {
		return
	}
	if now := time.Now(); d.idleAt.Before(now) {
		d.idleAt = now
	}
	d.idleAt = d.idleAt.Add(cost)
}

// wait returns when all queued requests have ended. d.mu must be held, and is released meanwhile.
func (d *Disk) wait() {
	if left := time.Until(d.idleAt); left > 0 {
		d.mu.Unlock()
		defer d.mu.Lock()
		time.Sleep(left)
	}
}

// flush commits the journal if necessary, and flushes the drive's cache. d.mu must be held, and is
// released meanwhile.
func (d *Disk) flush(commit bool) {
	if commit && d.uncommitted {
		d.uncommitted = false
		d.submit(&d.stats.Writes, page{journal, 0}, 1, 1)
	}
	d.head = page{}
	d.enqueue(&d.stats.Flushes, d.conf.Seek)
	d.wait()
}

// cache is a bounded set of pages. It approximates LRU with two generations.
type cache struct {
	capacity      int
	recent, older map[page]struct{}
}

func newCache(capacity int) cache { return cache{capacity: capacity, recent: map[page]struct{}{}} }

func (c *cache) add(p page) {
	if _, ok := c.recent[p]; !ok && len(c.recent) >= c.capacity/2 {
		c.recent, c.older = map[page]struct{}{}, c.recent
	}
	c.recent[p] = struct{}{}
}

// hit reports whether a page is cached, and marks it as recently used if so.
func (c *cache) hit(p page) bool {
	if _, ok := c.recent[p]; ok {
		return true
	}
	_, ok := c.older[p]
	if ok {
		c.add(p)
	}
	return ok
}
