// Package journal is a ring of records in a preallocated file. The file has two copies of the ring, so
// that a damaged record can be told from one whose write was interrupted.
//
// An offset counts the bytes since the journal was created, and never wraps. Each record contains its
// offset, the hash of the previous record, and the offset up to which the journal was flushed. After a
// flush the next record starts a new page, so a flushed page is never changed.
//
// A record survives the end of the process when Append returns, and a power loss when Flush returns.
package journal

import (
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/flush"
)

const (
	// PageSize is the unit of all writes, in bytes.
	PageSize = 4096
	// Copies is the number of copies of each record.
	Copies = 2
	// RecordMax is the size of the largest payload, in bytes.
	RecordMax = 256 << 10
	// pendingMax is the number of bytes at which the second copy is written without a flush.
	pendingMax = 1 << 20
)

// ErrFull says that a record would overwrite one that has not been released.
var ErrFull = errors.New("the journal is full")

// Config describes a journal. Its size and seed must be the same each time that the journal is opened.
type Config struct {
	// Size is the size of one copy of the ring, a multiple of PageSize.
	Size uint64
	// Seed is a secret that seeds the hashes, so that users' data cannot pass for a record.
	Seed uint64
	// LastEnd, unless nil, is 8 bytes that outlive the process. They receive the end of each record.
	LastEnd []byte
}

// Journal is an open journal. Its methods may be called concurrently. After a failed write or flush,
// all later ones fail.
type Journal struct {
	ring

	appended atomic.Uint64
	flushes  flush.Group

	mu       sync.Mutex
	released uint64 // the records before this offset may be overwritten
	previous uint64 // the hash of the last record
	// pending is the end of the journal, from the page boundary pendingAt on. Only the first copy has it.
	pending   []byte
	pendingAt uint64
	// spare has the pages of the last flush, from spareAt on.
	spare   []byte
	spareAt uint64
	err     error
}

// Append adds a record. It returns the record's offset and its end.
func (j *Journal) Append(payload []byte) (offset, end uint64, err error) {
	sum := xxh3.Hash(payload)
	j.mu.Lock()
	defer j.mu.Unlock()
	offset = j.end()
	end = offset + HeaderSize + uint64(len(payload))
	switch {
	case j.err != nil:
		return 0, 0, j.err
	case len(payload) > RecordMax || roundUp(end)-roundDown(j.released) > j.Size:
		return 0, 0, ErrFull
	}
	h := header{offset: offset, previous: j.previous, flushed: j.flushes.Durable(), size: uint32(len(payload))}
	j.pending, j.previous = j.appendHeader(j.pending, h, sum)
	j.pending = append(j.pending, payload...)
	// Whole pages are written, because Linux would first read a page that is not cached.
	pages := padded(j.pending)
	j.pending = pages[:len(j.pending)]
	if j.err = j.write(0, pages[roundDown(offset)-j.pendingAt:], roundDown(offset)); j.err == nil && len(j.pending) >= pendingMax {
		whole := roundDown(uint64(len(j.pending)))
		j.err = j.write(1, j.pending[:whole], j.pendingAt)
		j.pending, j.pendingAt = append(j.pending[:0], j.pending[whole:]...), j.pendingAt+whole
	}
	if j.appended.Store(end); j.LastEnd != nil {
		binary.LittleEndian.PutUint64(j.LastEnd, end)
	}
	return offset, end, j.err
}

// end returns the offset of the next record. j.mu must be held.
func (j *Journal) end() uint64 { return j.pendingAt + uint64(len(j.pending)) }

// End returns the end of the last record.
func (j *Journal) End() uint64 { return j.appended.Load() }

// Flush makes both copies of all records up to an offset durable. Concurrent callers share a flush.
func (j *Journal) Flush(end uint64) error { return j.flushes.Reach(end, j.flush) }

func (j *Journal) flush() (end uint64, err error) {
	j.mu.Lock()
	end, err = j.end(), j.err
	pages, at := padded(j.pending), j.pendingAt
	j.pending, j.pendingAt, j.spare, j.spareAt = j.spare[:0], roundUp(end), pages, at
	j.mu.Unlock()
	if err == nil {
		err = j.write(1, pages, at)
	}
	if err == nil {
		err = j.file.Sync()
	}
	if err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.err = err
	}
	return end, err
}

// ReadSecond reads from the second copy, including buffered bytes. The caller must verify the bytes.
func (j *Journal) ReadSecond(p []byte, offset uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	_ = j.ReadAt(1, p, offset) // the bytes may be in memory
	overlay := func(b []byte, at uint64) {
		if start := max(offset, at); start < min(offset+uint64(len(p)), at+uint64(len(b))) {
			copy(p[start-offset:], b[start-at:])
		}
	}
	overlay(j.spare, j.spareAt)
	overlay(j.pending, j.pendingAt)
}

// Release allows the records before an offset to be overwritten.
func (j *Journal) Release(offset uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.released = offset
}

// Close closes the file without a flush.
func (j *Journal) Close() error { return j.file.Close() }
