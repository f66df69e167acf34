package chunkstore

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Beside describes a chunk's file for a direct read by another process (internal/sys/localread). In a
// stack, only one layer may have the chunk. A write to k's layer can outdate the file of a lower layer.
func (d *Disk) Beside(k Key, to *wire.DirectFiles) bool {
	if _, stacked := d.under(k); stacked {
		var found []Key
		for more := true; more && len(found) < 2; k, more = d.under(k) {
			if _, ok, err := d.Info(k); err != nil {
				return false
			} else if ok {
				found = append(found, k)
			}
		}
		if len(found) != 1 {
			return false
		}
		k = found[0]
	}
	c, err := d.get(k)
	if err != nil {
		return false
	}
	defer d.handles.release(c)
	if c.state.Load() != opened {
		return false
	}
	fd, ok := vfs.Descriptor(c.f)
	if !ok || !d.recordsWhole(c) || !c.reference(d).ID.IsZero() { // older clients do not know cold blocks
		return false
	}
	// The descriptor may be another file's when somebody comes.
	if to.Device, to.Node, ok = identityOf(fd); ok {
		to.File, to.ChunkSize, to.Salt = uint32(fd), c.hdr.size, c.salt
	}
	return ok
}

// FileLosses returns a number that rises before a recreated chunk file is used. Direct readers may still
// have the deleted file open, and would miss the later writes (I-15).
func FileLosses(d *Disk) uint64 { return d.rot.losses.Load() }

// recordsWhole reports whether no record of a chunk is lost. Another process cannot check
// records against the catalog.
func (d *Disk) recordsWhole(c *chunk) bool {
	regs, err := d.everyRecord(c)
	return err == nil && !slices.ContainsFunc(regs, func(r region) bool { return r.states == allLost })
}

// Reader reads a chunk's file in another process than the disk's.
type Reader struct {
	f     vfs.File
	size  uint32
	salt  uint32
	pages []atomic.Pointer[seenPage]
}

// seenPage is a page of records as it was during an opening (localread.Reader.Begin).
type seenPage struct {
	opening uint64
	metaPage
}

var errOtherFile = errors.New("the file that was opened for a direct read contains a different chunk than the one requested")

// OpenBeside opens the file that a chunkserver told of, by the name that its descriptor has here.
func OpenBeside(name string, m *wire.DirectFiles) (*Reader, error) {
	if !validChunkSize(m.ChunkSize) {
		return nil, ashlar.E("open", ashlar.Invalid, name, errors.New("the chunkserver reported an invalid chunk size for a direct read (a bug in Ashlar)"))
	}
	f, err := vfs.ReadOnly.Open(name)
	if err != nil {
		return nil, err
	}
	fd, _ := vfs.Descriptor(f)
	if device, node, ok := identityOf(fd); !ok || device != m.Device || node != m.Node {
		return nil, errors.Join(errOtherFile, f.Close())
	}
	last, _ := metaPageOf(int(m.ChunkSize/ashlar.RegionSize) - 1)
	return &Reader{f: f, size: m.ChunkSize, salt: m.Salt, pages: make([]atomic.Pointer[seenPage], last+1)}, nil
}

// Close closes the file.
func (r *Reader) Close() error { return r.f.Close() }

// Read fills p with whole blocks and compares them with their checksums. It returns how much of p
// it has filled: not all if that can not be done, or not without waiting if wait is false. What it read is
// good if the opening still holds by then.
func (r *Reader) Read(opening uint64, p []byte, off uint32, wait bool) (n int) {
	if off%block != 0 || len(p)%block != 0 || len(p) == 0 || uint64(off)+uint64(len(p)) > uint64(r.size) {
		return 0
	}
	read := r.f.ReadNow
	if wait {
		read = r.readAll
	}
	s := scratches.Get().(*scratch)
	defer s.put()
	v := &s.view
	*v = view{b0: int(off / block), b1: int(off/block) + len(p)/block}
	v.r0 = v.b0 / perRegion
	var ok bool
	if s.regs, ok = r.records(opening, v.r0, (v.b1-1)/perRegion, s.regs[:0], read); !ok {
		return 0
	}
	v.regs = s.regs
	return v.readAll(p, func(b int, p []byte) bool { return read(p, dataOff(r.size)+int64(b)*block) })
}

func (r *Reader) readAll(p []byte, off int64) bool {
	n, err := r.f.ReadAt(p, off)
	return err == nil || errors.Is(err, io.EOF) && n == len(p)
}

// records is Disk.records.
func (r *Reader) records(opening uint64, first, last int, out []region, read func([]byte, int64) bool) ([]region, bool) {
	for at := first; at <= last; {
		page, slot := metaPageOf(at)
		seen := r.pages[page].Load()
		if seen == nil || seen.opening != opening {
			var b [pageSize]byte
			if !read(b[:], int64(page)*pageSize) {
				return out, false
			}
			seen = &seenPage{opening: opening}
			if !seen.decode(b[:], page, int(r.size/ashlar.RegionSize), r.salt) { // or one is being restated
				return out, false
			}
			r.pages[page].Store(seen)
		}
		_, n, _ := pageRegions(page)
		n = min(n-slot, last-at+1)
		out = seen.regions.appendTo(out, slot, n)
		at += n
	}
	return out, true
}

// readAll fills p with the blocks of the view, up to the first that has no data, is damaged or
// cannot be read. A zeroed or stale record looks like a hole, so holes are for the chunkserver to answer.
func (v *view) readAll(p []byte, read func(b int, p []byte) bool) (n int) {
	end := v.b0
	for end < v.b1 && v.state(end) == Data && !v.isCold(end) {
		end++
	}
	for size := (end - v.b0) * block; n < size; {
		part := p[n:min(n+nowStep, size)]
		if b := v.b0 + n/block; !read(b, part) || len(v.check(b, part, nil)) > 0 {
			break
		}
		n += len(part)
	}
	return n
}
