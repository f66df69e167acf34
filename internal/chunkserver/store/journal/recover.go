package journal

import (
	"encoding/binary"
	"fmt"
	"path"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// readAhead is the size of the reads and writes of a recovery, in bytes.
const readAhead = 1 << 20

// Recovery reads the records of a journal that is not open.
type Recovery struct {
	ring
	copies [Copies]window

	start uint64
	last  header // of the last record of the chain
	found bool   // the chain has a record
	lost  bool   // flushed records follow the chain
}

// Recover opens a journal for reading, and creates an empty file if there is none. start is the offset of
// a flushed record that was not released.
func Recover(fsys vfs.FS, name string, c Config, start uint64) (*Recovery, error) {
	f, _, err := fsys.OpenOrCreate(name)
	if err != nil {
		return nil, err
	}
	if err := fsys.SyncDir(path.Dir(name)); err != nil {
		f.Close()
		return nil, err
	}
	r := &Recovery{ring: ring{f, c}, start: start}
	for i := range r.copies {
		r.copies[i] = window{ring: r.ring, copyIndex: i}
	}
	return r, nil
}

// Replay calls f for each record in order, up to the first one that is bad in both copies. The payload
// is valid only during the call. Replay may be called again.
func (r *Recovery) Replay(f func(offset uint64, payload []byte) error) error {
	r.last, r.found = header{}, false
	h, payload, ok := r.record(r.start, func(h header) bool { return h.offset == r.start })
	for ok {
		r.last, r.found = h, true
		if err := f(h.offset, payload); err != nil {
			return err
		}
		h, payload, ok = r.successor(h)
	}
	return nil
}

// successor returns the record that follows another, directly or on the next page.
func (r *Recovery) successor(of header) (header, []byte, bool) {
	for _, offset := range [...]uint64{of.end(), roundUp(of.end())} {
		if h, payload, ok := r.record(offset, func(h header) bool { return h.offset == offset && h.previous == of.hash }); ok {
			return h, payload, true
		}
	}
	return header{}, nil, false
}

// record returns an intact record at an offset from either copy, if its header is the expected one.
func (r *Recovery) record(offset uint64, expected func(header) bool) (header, []byte, bool) {
	for i := range r.copies {
		w := &r.copies[i]
		h := decodeHeader(w.read(offset, HeaderSize))
		if h.size > RecordMax || !expected(h) {
			continue
		}
		b := w.read(offset, HeaderSize+uint64(h.size))
		if r.seal(b, xxh3.Hash(b[HeaderSize:])) == h.hash {
			return h, b[HeaderSize:], true
		}
	}
	return header{}, nil, false
}

// end returns the end of the replayed records.
func (r *Recovery) end() uint64 {
	if !r.found {
		return r.start
	}
	return r.last.end()
}

// Room returns the bytes of the ring that the replayed records leave.
func (r *Recovery) Room() uint64 { return r.Size - min(r.Size, roundUp(r.end())-roundDown(r.start)) }

// Found reports whether Replay has found the record at the start.
func (r *Recovery) Found() bool { return r.found }

// Rewound reports whether Replay may have missed unflushed records. closed says that the journal was closed after a flush.
func (r *Recovery) Rewound(closed bool) bool {
	if r.LastEnd == nil || binary.LittleEndian.Uint64(r.LastEnd) == 0 {
		return !closed
	}
	return binary.LittleEndian.Uint64(r.LastEnd) > r.end()
}

// Loss returns an error if flushed records follow those that Replay has found. It reads the rest of the ring.
func (r *Recovery) Loss() error {
	// Every flush is followed by a record at a page boundary. The search accepts later laps too.
	for page := roundUp(r.end()); page < r.start+r.Size; page += PageSize {
		h, _, ok := r.record(page, func(h header) bool { return h.offset >= page && (h.offset-page)%r.Size == 0 })
		for ; ok; h, _, ok = r.successor(h) {
			if h.flushed > r.end() {
				r.lost = true
				return fmt.Errorf("both copies of the journal are damaged at offset %d, but it was flushed up to %d", r.end(), h.flushed)
			}
			page = max(page, roundDown(h.offset))
		}
	}
	return nil
}

// Resume makes both copies of the replayed records durable, and opens the journal for appending. It erases
// the evidence of a loss, so the caller must have recorded that. The first new record must be unique, or
// unflushed records of the previous run could follow it.
//
// It writes the records again, because a process may have ended before its flush, a copy may be
// damaged, and Linux marks pages as clean after a failed flush. It flushes one copy before it touches the other.
func (r *Recovery) Resume() (*Journal, error) {
	end, last := r.end(), r.last.hash
	size, err := r.file.Size()
	if err != nil {
		return nil, err
	}
	erase := r.lost || !r.found || uint64(size) < Copies*r.Size
	for copyIndex := range Copies {
		if erase {
			if err := r.erase(copyIndex, roundUp(end), roundDown(r.start)+r.Size); err != nil {
				return nil, err
			}
		}
		if err := r.rewrite(copyIndex); err != nil {
			return nil, err
		}
		if r.end() != end {
			return nil, fmt.Errorf("the journal changed while it was read: it ended at offset %d, and now at %d", end, r.end())
		}
		if err := r.file.Sync(); err != nil {
			return nil, err
		}
	}
	j := &Journal{ring: r.ring, released: r.start, previous: last, pendingAt: roundUp(end)}
	j.appended.Store(end)
	return j, j.flushes.Reach(end, func() (uint64, error) { return end, nil })
}

// erase writes zeros. That also allocates the file, so that later flushes change no metadata.
func (r *Recovery) erase(copyIndex int, offset, end uint64) error {
	zeros := make([]byte, min(readAhead, r.Size))
	for ; offset < end; offset += uint64(len(zeros)) {
		if err := r.write(copyIndex, zeros[:min(uint64(len(zeros)), end-offset)], offset); err != nil {
			return err
		}
	}
	return nil
}

func (r *Recovery) rewrite(copyIndex int) error {
	at := roundDown(r.start)
	var buf []byte
	err := r.Replay(func(offset uint64, payload []byte) (err error) {
		buf = append(buf, make([]byte, int(offset-at)-len(buf))...)
		buf, _ = r.appendHeader(buf, r.last, xxh3.Hash(payload))
		if buf = append(buf, payload...); len(buf) >= readAhead {
			whole := roundDown(uint64(len(buf)))
			err = r.write(copyIndex, buf[:whole], at)
			buf, at = append(buf[:0], buf[whole:]...), at+whole
		}
		return err
	})
	if err != nil {
		return err
	}
	buf = append(buf, make([]byte, int(roundUp(r.end())-at)-len(buf))...)
	return r.write(copyIndex, buf, at)
}

// Close closes the file. It must not be called after a successful Resume.
func (r *Recovery) Close() error { return r.file.Close() }

// window buffers the reads of one copy.
type window struct {
	ring      ring
	copyIndex int
	at        uint64
	buf       []byte
}

// read returns n bytes. Unreadable pages are zeros, which no record matches.
func (w *window) read(offset, n uint64) []byte {
	if offset < w.at || offset+n > w.at+uint64(len(w.buf)) {
		w.at = roundDown(offset)
		w.buf = append(w.buf[:0], make([]byte, max(min(readAhead, w.ring.Size), roundUp(offset+n)-w.at))...)
		vfs.ReadPages(w.buf, func(p []byte, skip int) error { return w.ring.ReadAt(w.copyIndex, p, w.at+uint64(skip)) })
	}
	return w.buf[offset-w.at:][:n]
}
