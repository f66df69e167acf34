package file_test

import (
	"encoding/binary"
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

// pageOf is the first page of a file as the kernel of one mount has it, mapped.
type pageOf struct {
	mu    sync.Mutex // the lock of the page: held while it is read, written and dropped
	h     *file.Handle
	data  []byte // nil if the kernel does not have it
	dirty bool

	writing sync.Mutex // held while pages are written, or the size of the file is set
}

// mappedBy returns a view of a volume whose kernel has mapped a page of the file that open opens.
func mappedBy(t *testing.T, c *filetest.Cluster, open func(*file.FS) *file.Handle) *pageOf {
	p := new(pageOf)
	fs, _ := newFSWith(c, func(ino ashlar.Inode, off, _ uint64) {
		if ino == 0 || off > 0 { // another page
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.write(t)
		p.data = nil
	})
	h := open(fs)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.h = h
	return p
}

// write writes the page if it is dirty. mu must be held.
func (p *pageOf) write(t *testing.T) {
	if p.dirty {
		p.writing.Lock()
		defer p.writing.Unlock()
		if err := p.h.WriteBack(ctx, p.data, 0); err != nil {
			t.Error(err)
		}
		p.dirty = false
	}
}

// touch calls f with the page, which is read if need be.
func (p *pageOf) touch(t *testing.T, f func(b []byte) (stored bool)) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.data == nil {
		b := make([]byte, 4096)
		n, err := p.h.ReadAt(ctx, b, 0)
		ok(t, err)
		p.data = b[:n]
	}
	p.dirty = f(p.data) || p.dirty
}

// sync is msync(2).
func (p *pageOf) sync(t *testing.T) {
	t.Helper()
	p.mu.Lock()
	p.write(t)
	p.mu.Unlock()
	ok(t, p.h.Sync(ctx, false))
}

// truncate is ftruncate(2), for which the kernel holds writing back off.
func (p *pageOf) truncate(t *testing.T, size uint64) {
	t.Helper()
	p.writing.Lock()
	defer p.writing.Unlock()
	ok(t, p.h.Truncate(ctx, size))
}

// twoMapped has two mounts map one file.
func twoMapped(t *testing.T, c *filetest.Cluster) (a, b *pageOf) {
	a = mappedBy(t, c, func(fs *file.FS) *file.Handle {
		h := create(t, fs, "f")
		ok(t, h.WriteAt(ctx, make([]byte, 4096), 0))
		ok(t, h.Sync(ctx, false))
		return h
	})
	return a, mappedBy(t, c, func(fs *file.FS) *file.Handle { return open(t, fs, "f", rw) })
}

// Two mounts store into one page at the same time, each into bytes of its own. No store is
// lost, whichever kernel writes the page first, and each mount reads its own.
func TestStoresOfTwoMountsIntoOnePageAreKept(t *testing.T) {
	c := filetest.New()
	a, b := twoMapped(t, c)
	const rounds = 200
	var g sync.WaitGroup
	for k, p := range []*pageOf{a, b} {
		g.Go(func() {
			for n := range uint64(rounds) {
				p.touch(t, func(page []byte) bool {
					at := page[8*k : 8*k+8]
					if got := binary.LittleEndian.Uint64(at); got != n {
						t.Errorf("mount %d has stored %d and reads %d", k, n, got)
					}
					binary.LittleEndian.PutUint64(at, n+1)
					return true
				})
				switch n % 5 {
				case 1, 2:
					p.sync(t)
				case 3:
					if k == 0 {
						p.truncate(t, 4096)
					}
				}
			}
			p.sync(t)
		})
	}
	g.Wait()
	third, _ := newFS(c)
	got := contents(t, open(t, third, "f", file.Read))
	for k := range 2 {
		if n := binary.LittleEndian.Uint64(got[8*k:]); n != rounds {
			t.Errorf("the file has %d of mount %d, want %d", n, k, rounds)
		}
	}
}

// While a file's size is set the kernel writes none of its pages, and can drop none that is
// dirty. Two mounts that do so at the same time do not wait for each other for ever.
func TestTwoMountsSetTheSizeOfAMappedFile(t *testing.T) {
	a, b := twoMapped(t, filetest.New())
	var g sync.WaitGroup
	for k, p := range []*pageOf{a, b} {
		g.Go(func() {
			for range 20 {
				p.touch(t, func(page []byte) bool { page[k]++; return true })
				p.truncate(t, 4096)
			}
		})
	}
	g.Wait()
}
