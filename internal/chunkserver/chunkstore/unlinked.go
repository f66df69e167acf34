package chunkstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// A chunk file that was deleted while it was open still serves reads and writes. Its descriptor may be
// the last copy (I-16). So the chunk stays open until its content has been copied to a new file.

// keepUnlinked protects a chunk from eviction until RestoreUnlinked has handled it.
func (h *handles) keepUnlinked(k Key) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.m[k] != nil {
		h.unlinked[k] = true
	}
}

// IsUnlinked reports whether a chunk is open although its file is known to be missing.
func IsUnlinked(d *Disk, k Key) bool {
	c := d.handles.peek(k)
	if c == nil {
		return false
	}
	c.wmu.Lock() // waits for a copy in progress
	defer d.unlock(c)
	return c.isUnlinked(d)
}

// isUnlinked implements IsUnlinked. c.wmu must be held.
func (c *chunk) isUnlinked(d *Disk) bool {
	return c.f != nil && c.state.Load() != gone && d.catalog.isMissing(c.key)
}

// RestoreUnlinked recreates the missing files that are still open, and returns their number. They stay
// Incomplete until they are verified. A file that cannot be copied waits for the next call.
func RestoreUnlinked(ctx context.Context, d *Disk) (restored int, err error) {
	h := &d.handles
	h.mu.Lock()
	keys := slices.SortedFunc(maps.Keys(h.unlinked), compareKeys)
	h.mu.Unlock()
	for _, k := range keys {
		if err := cmp.Or(ctx.Err(), d.Failed()); err != nil {
			return restored, err
		}
		c := h.peek(k)
		if c == nil {
			continue
		}
		c.wmu.Lock()
		done, failure := c.restoreIfUnlinked(d)
		d.unlock(c)
		if err = cmp.Or(failure, err); done {
			restored++
		}
	}
	return restored, err
}

// restoreIfUnlinked is RestoreUnlinked for one chunk. c.wmu must be held.
func (c *chunk) restoreIfUnlinked(d *Disk) (restored bool, err error) {
	if err := d.checkPresent(); err != nil || c.state.Load() == gone {
		return false, err
	}
	h := &d.handles
	h.mu.Lock()
	delete(h.unlinked, c.key) // before the copy, which may be deleted too
	h.mu.Unlock()
	if !c.isUnlinked(d) {
		return false, nil
	}
	if err = c.restoreFile(d); err != nil {
		h.keepUnlinked(c.key)
	}
	return err == nil, err
}

// restoreFile durably replaces the chunk's deleted file by a copy. Reads continue meanwhile. c.wmu must be held.
func (c *chunk) restoreFile(d *Disk) error {
	// The copy may use the reserve, because closing the deleted file frees as much.
	if err := d.space.take(amount{bytes: MissingBytes(d, c.key), inodes: 1}, Ordered); err != nil {
		return err
	}
	if err := c.f.Flush(); err != nil { // as before every closing: handles.leave
		return d.lose(err)
	}
	_, unborn := d.unborn.Load(c.key)
	f, err := placeFile(d, c.key, func(f vfs.File) error { return copySparse(f, c.f) })
	if err != nil {
		return err
	}
	if unborn {
		d.unborn.Store(c.key, true)
	}
	c.f.replace(f)
	d.rot.emptied(c.key) // revokes direct reads of the deleted file
	if err := d.syncDir(c.key.Group, slotOf(c.key.Layer)); err != nil {
		return err
	}
	d.handles.evictIfSole(c) // frees the deleted file
	return nil
}

// copySparse copies a file with its holes. A bad sector gets bytes that fail all checksums. A read error
// that may pass is returned as NotReady.
func copySparse(dst, src vfs.File) error {
	size, err := src.Size()
	if err != nil {
		return err
	}
	buf := make([]byte, min(size, ashlar.IOMax))
	for off := int64(0); off < size; {
		end, err := src.DataEnd(off)
		if err == nil && end <= off {
			if next, err := src.HoleEnd(off); err == nil && next > off {
				off = next
				continue
			}
		}
		if err != nil || end <= off {
			end = size
		}
		p := buf[:min(end-off, int64(len(buf)))]
		if _, err := src.ReadAt(p, off); err != nil && !errors.Is(err, io.EOF) {
			p = p[:min(len(p), pageSize)]
			if err := readPage(src, int(off/pageSize), p); errors.Is(err, errBadSector) {
				copy(p, slices.Repeat([]byte{0xff}, len(p)))
			} else if err != nil {
				return ashlar.E("copy deleted chunk file", ashlar.NotReady, "", err)
			}
		}
		if _, err := dst.WriteAt(p, off); err != nil {
			return err
		}
		off += int64(len(p))
	}
	return dst.Truncate(size)
}

// replaceableFile is a file that can be replaced by a copy while it is in use. The former files stay open
// until Close, because readers hold no lock.
type replaceableFile struct {
	current atomic.Pointer[fileVersion]
	first   fileVersion
}

type fileVersion struct {
	vfs.File
	former *fileVersion
}

func replaceable(f vfs.File) *replaceableFile {
	r := &replaceableFile{first: fileVersion{File: f}}
	r.current.Store(&r.first)
	return r
}

// replace switches to a synced copy. The caller keeps writers out.
func (r *replaceableFile) replace(f vfs.File) { r.current.Store(&fileVersion{f, r.current.Load()}) }

func (r *replaceableFile) Close() (err error) {
	for v := r.current.Load(); v != nil; v = v.former {
		err = errors.Join(err, v.Close())
	}
	return err
}

func (r *replaceableFile) file() vfs.File { return r.current.Load().File }

func (r *replaceableFile) ReadAt(p []byte, off int64) (int, error)  { return r.file().ReadAt(p, off) }
func (r *replaceableFile) WriteAt(p []byte, off int64) (int, error) { return r.file().WriteAt(p, off) }
func (r *replaceableFile) ReadNow(p []byte, off int64) bool         { return r.file().ReadNow(p, off) }
func (r *replaceableFile) Sync() error                              { return r.file().Sync() }
func (r *replaceableFile) Writeback(off, n int64) error             { return r.file().Writeback(off, n) }
func (r *replaceableFile) Flush() error                             { return r.file().Flush() }
func (r *replaceableFile) Preallocate(size int64) error             { return r.file().Preallocate(size) }
func (r *replaceableFile) PunchHole(off, n int64) error             { return r.file().PunchHole(off, n) }
func (r *replaceableFile) Truncate(size int64) error                { return r.file().Truncate(size) }
func (r *replaceableFile) Size() (int64, error)                     { return r.file().Size() }
func (r *replaceableFile) DataEnd(off int64) (int64, error)         { return r.file().DataEnd(off) }
func (r *replaceableFile) HoleEnd(off int64) (int64, error)         { return r.file().HoleEnd(off) }
func (r *replaceableFile) Descriptor() (int, bool)                  { return vfs.Descriptor(r.file()) }
