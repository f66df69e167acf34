package vfs

import (
	"bytes"
	"fmt"
	"slices"
	"syscall"
)

// Overwrite changes bytes of a file as a faulty device does: in the cache and on stable
// storage at once. The file's size and time stay, and nothing else of it is synced.
func (m *Mem) Overwrite(name string, p []byte, off int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("write", name)
	if err != nil {
		return err
	}
	if n.dir != nil || off < 0 || off+int64(len(p)) > n.size {
		return pathErr("write", name, syscall.EINVAL)
	}
	for len(p) > 0 {
		i, at := off/memPage, off%memPage
		if n.pages[i] == nil {
			n.pages[i] = make([]byte, memPage)
			m.used += memPage
		}
		c := copy(n.pages[i][at:], p)
		if old := n.old[i]; old != nil {
			copy(old[at:], p)
		}
		p, off = p[c:], off+int64(c)
	}
	return nil
}

// ErrBadSector is the EIO of a page that MakeUnreadable has damaged.
var ErrBadSector = fmt.Errorf("%w", syscall.EIO)

// badSector is stored in place of an unreadable sector. Syncs, clones and power losses therefore treat
// the error like any other content. No read returns these bytes.
var badSector = bytes.Repeat([]byte("\x00vfs: bad sector"), memSector/16)

// MakeUnreadable gives the 4 KiB page at an offset a latent sector error, as if the page had left the cache.
// Reads fail with EIO until the whole page is overwritten, punched or truncated away. A change of a part
// of the page also fails, because Linux must first read the rest. So does a write beyond a file that ends
// inside the page, because XFS zeroes the rest.
func (m *Mem) MakeUnreadable(name string, off int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.lookup("write", name)
	if err != nil {
		return err
	}
	i := off / memPage
	if off < 0 || n.pages[i] == nil { // a hole has no sector
		return pathErr("write", name, syscall.EINVAL)
	}
	n.hadBadSector = true
	for _, page := range [][]byte{n.pages[i], n.old[i], n.stale[i]} {
		for sector := range slices.Chunk(page, memSector) {
			copy(sector, badSector)
		}
	}
	return nil
}

// unreadable reports whether a page of the file has a bad sector. Mem.mu must be held.
func (n *memNode) unreadable(page []byte) bool {
	for at := 0; n.hadBadSector && at < len(page); at += memSector {
		if bytes.HasPrefix(page[at:], badSector) {
			return true
		}
	}
	return false
}

// splitsBadPage reports whether an offset is strictly inside an unreadable page. Mem.mu must be held.
func (n *memNode) splitsBadPage(off int64) bool {
	return off%memPage != 0 && n.unreadable(n.pages[off/memPage])
}
