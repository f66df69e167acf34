package harddisk

import (
	"maps"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

type timedFile struct {
	vfs.File
	d *Disk
	n *inode
}

// pagesOf returns the first page of a range of bytes, and the page after its last.
func pagesOf(off, n int64) (first, end int64) {
	return off / pageSize, (off + n + pageSize - 1) / pageSize
}

func (d *Disk) weight(n *inode, index int64) int64 {
	if d.conf.Weight == nil {
		return 1
	}
	return d.conf.Weight(n.name, index*pageSize)
}

// longestRequest returns how many pages of a weight one request transfers at most.
func longestRequest(weight int64) int64 { return max(1, requestPages/weight) }

func (d *Disk) inMemory(n *inode, index int64) bool {
	_, dirty := n.dirty[index]
	return dirty || d.cache.hit(page{n.number, index})
}

// read brings the stored pages of a range into the cache. d.mu must be held, and is released meanwhile.
func (d *Disk) read(n *inode, first, end int64, stored func(index int64) bool) {
	for first < end {
		next, weight := first, d.weight(n, first)
		for next < min(end, first+longestRequest(weight)) && d.weight(n, next) == weight && !d.inMemory(n, next) && stored(next) {
			d.cache.add(page{n.number, next})
			next++
		}
		if next > first {
			d.submit(&d.stats.Reads, page{n.number, first}, next-first, weight)
			d.wait()
		}
		first = max(next, first+1)
	}
}

// writeBack submits the dirty pages of a range. With wait it waits for each request. d.mu must be
// held, and is released meanwhile.
func (d *Disk) writeBack(n *inode, first, end int64, wait bool) {
	take := func(index int64) bool {
		_, dirty := n.dirty[index]
		if dirty = dirty && index >= first && index < end; dirty {
			delete(n.dirty, index)
			d.dirtyPages--
			d.cache.add(page{n.number, index})
		}
		return dirty
	}
	for _, start := range slices.Sorted(maps.Keys(n.dirty)) {
		next, weight := start, d.weight(n, start)
		for next < start+longestRequest(weight) && d.weight(n, next) == weight && take(next) {
			next++
		}
		if next == start {
			continue
		}
		if d.submit(&d.stats.Writes, page{n.number, start}, next-start, weight); wait {
			d.wait()
		}
	}
}

// writeOldest writes back the file that has been dirty longest. d.mu must be held, and is released
// meanwhile.
func (d *Disk) writeOldest() {
	n := d.dirtyFiles[0]
	d.dirtyFiles = d.dirtyFiles[1:]
	d.writeBack(n, 0, math.MaxInt64, true)
}

// discard forgets the dirty pages of a file. d.mu must be held.
func (d *Disk) discard(n *inode) {
	d.dirtyPages -= int64(len(n.dirty))
	n.dirty = nil
}

// stored returns a function that reports whether a page is not a hole. It must be asked in
// ascending order.
func (f *timedFile) stored() func(index int64) bool {
	size, _ := f.File.Size() // the call that is timed reports the errors
	var holeEnd int64
	return func(index int64) bool {
		off := index * pageSize
		if off >= holeEnd && off < size {
			holeEnd, _ = f.File.HoleEnd(off)
		}
		return off >= holeEnd && off < size
	}
}

func (f *timedFile) ReadAt(p []byte, off int64) (int, error) {
	first, end := pagesOf(off, int64(len(p)))
	f.d.mu.Lock()
	if f.d.conf.Readahead > 0 && off == f.n.readEnd && !f.d.inMemory(f.n, end-1) {
		end = max(end, first+f.d.conf.Readahead/pageSize)
	}
	f.n.readEnd = off + int64(len(p))
	f.d.read(f.n, first, end, f.stored())
	f.d.mu.Unlock()
	return f.File.ReadAt(p, off)
}

func (f *timedFile) ReadNow(p []byte, off int64) bool {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	stored := f.stored()
	for index, end := pagesOf(off, int64(len(p))); index < end; index++ {
		if !f.d.inMemory(f.n, index) && stored(index) {
			return false
		}
	}
	return f.File.ReadNow(p, off)
}

func (f *timedFile) WriteAt(p []byte, off int64) (int, error) {
	d, n := f.d, f.n
	first, end := pagesOf(off, int64(len(p)))
	d.mu.Lock()
	if off%pageSize != 0 {
		d.read(n, first, first+1, f.stored())
	}
	if (off+int64(len(p)))%pageSize != 0 {
		d.read(n, end-1, end, f.stored())
	}
	f.dirty(first, end)
	d.mu.Unlock()
	return f.File.WriteAt(p, off)
}

// Preallocate writes zeros, as vfs.OS does.
func (f *timedFile) Preallocate(size int64) error {
	f.d.mu.Lock()
	first, end := pagesOf(0, size)
	f.dirty(first, end)
	f.n.preallocated = end
	f.d.mu.Unlock()
	return f.File.Preallocate(size)
}

// dirty marks pages as changed. It first writes back other pages if too many are dirty. d.mu must be
// held, and is released meanwhile.
func (f *timedFile) dirty(first, end int64) {
	d, n := f.d, f.n
	for d.dirtyPages > int64(d.cache.capacity/dirtyShare) && len(d.dirtyFiles) > 0 {
		d.writeOldest()
	}
	if len(n.dirty) == 0 {
		n.dirty, d.dirtyFiles = map[int64]struct{}{}, append(d.dirtyFiles, n)
	}
	stored := f.stored()
	for index := first; index < end; index++ {
		if _, dirty := n.dirty[index]; dirty {
			continue
		}
		n.dirty[index] = struct{}{}
		d.dirtyPages++
		if index >= n.preallocated && !stored(index) {
			n.grown, d.uncommitted = true, true
		}
	}
}

func (f *timedFile) Sync() error {
	d, n := f.d, f.n
	d.mu.Lock()
	grown := n.grown
	n.grown = false
	d.writeBack(n, 0, math.MaxInt64, true)
	d.flush(grown)
	for len(d.dirtyFiles) > 0 && len(d.dirtyFiles[0].dirty) == 0 {
		d.dirtyFiles = d.dirtyFiles[1:]
	}
	d.mu.Unlock()
	return f.File.Sync()
}

func (f *timedFile) Flush() error {
	f.d.mu.Lock()
	f.d.writeBack(f.n, 0, math.MaxInt64, true)
	f.d.mu.Unlock()
	return f.File.Flush()
}

func (f *timedFile) Writeback(off, n int64) error {
	first, end := pagesOf(off, n)
	if n == 0 { // to the end of the file
		end = math.MaxInt64
	}
	f.d.mu.Lock()
	f.d.writeBack(f.n, first, end, false)
	f.d.mu.Unlock()
	return f.File.Writeback(off, n)
}

// reallocate notes a change of the file's allocation.
func (f *timedFile) reallocate() {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	f.n.grown, f.d.uncommitted = true, true
}

func (f *timedFile) PunchHole(off, n int64) error {
	f.reallocate()
	return f.File.PunchHole(off, n)
}

func (f *timedFile) Truncate(size int64) error {
	f.reallocate()
	return f.File.Truncate(size)
}
