// Package spool is the write-ahead log of a mount. It keeps the buffered metadata changes and the
// data of closed files outside the mount's process, until the cluster has them. If the process
// dies, another process of the machine completes them with a Recovery.
//
// A spool is never synced, so it does not survive its machine. Each record is one write with a
// checksum, so a process may die at any instruction. docs/internals/format/spool.md has the format.
//
// Spool.mu is a leaf in every lock order, apart from the session's mutex.
package spool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// Storage holds a spool. An os.File is one.
type Storage interface {
	io.ReaderAt
	io.WriterAt
	Truncate(size int64) error
}

// Session is a client's session with the masters. masterconn.Conn is one.
type Session interface {
	Session() ashlar.SessionID
	Cluster() (ashlar.ClusterID, ashlar.History)
}

// Spool is the buffered changes of one mount. Its methods may be called concurrently.
type Spool struct {
	storage Storage

	mu      sync.Mutex
	session Session // that makes the changes; nil in a loaded spool
	header  header
	made    uint64   // number of the last change
	changes []Change // of a loaded spool: those after header.done
	files   []*Entry // by offset
	free    []int    // released file slots, the last released at the end
	slots   int      // file slots that have been used
	used    bool     // a record was written since the last Trim
	broken  error    // why nothing more is accepted
	buf     []byte
}

// Entry is a closed file in a spool. Spool.mu guards it.
type Entry struct {
	spool     *Spool
	slot      int
	record    fileRecord
	abandoned bool
	after     uint64 // the last change before it was abandoned
}

// New starts an empty spool. boot identifies the current boot of the machine.
func New(storage Storage, session Session, volume ashlar.Inode, boot string) (*Spool, error) {
	s := &Spool{storage: storage, session: session, header: header{root: volume, boot: boot}}
	s.header.cluster, s.header.history = session.Cluster()
	return s, s.put(0, headerSize, &s.header)
}

var errDisabled = errors.New("the spool is disabled")

// Full returns a spool that accepts nothing, so that a mount buffers nothing that it would have to keep.
func Full() *Spool { return &Spool{broken: errDisabled} }

// Disable makes the spool accept nothing more, and reports whether it has accepted changes until now.
func (s *Spool) Disable() (wasEnabled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasEnabled, s.broken = s.broken == nil, errDisabled
	return wasEnabled
}

// Load reads the spool of a process that has died. boot is as for New.
func Load(storage Storage, boot string) (*Spool, error) {
	s := &Spool{storage: storage}
	b := make([]byte, fileSlots*fileSlotSize)
	if err := read(storage, b[:headerSize], 0); err != nil {
		return nil, err
	}
	if !decode(b[:headerSize], &s.header) {
		return nil, ashlar.E("read spool", ashlar.Corrupt, "", errors.New("the header is damaged, or a newer release wrote it"))
	}
	if s.header.boot != boot { // a power loss may have undone any of the writes
		s.header.history = unknownHistory
	}
	for s.made = s.header.done; len(s.changes) < changeSlots; s.made++ {
		if err := read(storage, b[:changeSlotSize], changeOffset(s.made+1)); err != nil {
			return nil, err
		}
		var c Change
		if !decode(b[:changeSlotSize], &c) || c.Number != s.made+1 {
			break
		}
		s.changes = append(s.changes, c)
	}
	if err := read(storage, b, filesStart); err != nil {
		return nil, err
	}
	for slot := range fileSlots {
		e := &Entry{spool: s, slot: slot, abandoned: true}
		if decode(b[slot*fileSlotSize:][:fileSlotSize], &e.record) {
			s.files = append(s.files, e)
		}
	}
	return s, nil
}

// read fills b. The storage is a sparse file, so it has zeros beyond its end.
func read(storage Storage, b []byte, off int64) error {
	n, err := storage.ReadAt(b, off)
	if clear(b[n:]); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("cannot read the spool: %w", err)
	}
	return nil
}

// put writes a record into a slot. mu must be held.
func (s *Spool) put(off int64, size int, r record) (err error) {
	if s.buf, err = encode(s.buf[:0], size, r); err == nil {
		s.used = s.used || off > 0
		_, err = s.storage.WriteAt(s.buf, off)
	}
	return err
}

// rewrite is put for a slot that is in use. Its space is allocated, so only a failing file system
// refuses it. mu must be held.
func (s *Spool) rewrite(off int64, size int, r record) {
	s.broken = cmp.Or(s.broken, s.put(off, size, r))
}

// noteSession keeps the session in the header current. mu must be held.
func (s *Spool) noteSession() {
	if s.session == nil {
		return
	}
	_, history := s.session.Cluster() // first: the ID of an old session must not pass for one of a new history
	if id := s.session.Session(); id != 0 && (id != s.header.session || history != s.header.history) {
		s.header.session, s.header.history = id, history
		s.rewrite(0, headerSize, &s.header)
	}
}

// AddChange keeps the metadata change that follows the last one, and reports whether there was space for it.
func (s *Spool) AddChange(c *Change) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteSession()
	if s.broken != nil || c.Number-s.header.done > changeSlots || s.put(changeOffset(c.Number), changeSlotSize, c) != nil {
		return false
	}
	s.made = c.Number
	return true
}

// Sending notes that the masters may apply the changes up to a number from now on.
func (s *Spool) Sending(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteSession()
	s.header.sent = number
	s.rewrite(0, headerSize, &s.header)
}

// Done releases the changes up to a number. The masters have applied none of the later changes.
func (s *Spool) Done(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.header.sent, s.header.done = number, number
	s.rewrite(0, headerSize, &s.header)
}

// AddFile keeps a closed file, in place of old unless that is nil. It returns nil, and keeps old, if
// there is no space.
func (s *Spool) AddFile(f *File, data []byte, old *Entry) *Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteSession()
	e := &Entry{spool: s, slot: s.slots, record: fileRecord{File: *f, size: uint32(len(data)), sum: checksum.Of(data)}}
	switch {
	case old != nil:
		e.slot = old.slot
	case len(s.free) > 0:
		e.slot = s.free[len(s.free)-1]
	}
	at := 0 // first fit, which keeps the storage small
	for ; at < len(s.files) && s.files[at].record.offset < e.record.end(); at++ {
		e.record.offset = s.files[at].record.end()
	}
	if s.broken != nil || e.slot == fileSlots || len(data) > FileSizeMax || e.record.end() > dataMax {
		return nil
	}
	s.used = true
	if _, err := s.storage.WriteAt(data, dataStart+int64(e.record.offset)); err != nil || s.put(e.offset(), fileSlotSize, &e.record) != nil {
		return nil
	}
	s.files = slices.Insert(s.files, at, e)
	switch {
	case old != nil:
		s.remove(old)
	case e.slot == s.slots:
		s.slots++
	default:
		s.free = s.free[:len(s.free)-1]
	}
	return e
}

// remove frees the data of an entry. mu must be held.
func (s *Spool) remove(e *Entry) {
	at := slices.Index(s.files, e)
	s.files = slices.Delete(s.files, at, at+1)
}

func (e *Entry) offset() int64 { return filesStart + int64(e.slot)*fileSlotSize }

// Update changes the description of the file.
func (e *Entry) Update(change func(*File)) {
	s := e.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteSession()
	change(&e.record.File)
	s.rewrite(e.offset(), fileSlotSize, &e.record)
}

// Release removes the file from the spool. The entry must not be used afterwards.
func (e *Entry) Release() {
	s := e.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.storage.WriteAt(make([]byte, frameSize), e.offset())
	s.broken = cmp.Or(s.broken, err)
	s.remove(e)
	s.free = append(s.free, e.slot)
}

// Abandon leaves a file that the mount cannot write to a Recovery. The caller must not use the entry afterwards.
func (e *Entry) Abandon() {
	s := e.spool
	s.mu.Lock()
	defer s.mu.Unlock()
	e.abandoned, e.after = true, s.made
}

// abandoned returns the files that are left to a Recovery, once the changes that create them are done.
func (s *Spool) abandoned() []*Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.files), func(e *Entry) bool { return !e.abandoned || e.after > s.header.done })
}

// NeedsRecovery reports whether a Recovery has anything to do.
func (s *Spool) NeedsRecovery() bool { return len(s.changes) > 0 || len(s.abandoned()) > 0 }

// Empty reports whether the cluster has everything that the spool was given.
func (s *Spool) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.empty()
}

func (s *Spool) empty() bool { return s.made <= s.header.done && len(s.files) == 0 }

// Trim frees the storage of an empty spool that has been idle since the previous call. A busy spool
// keeps its pages, because allocating them costs more than filling them.
func (s *Spool) Trim() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.used && s.empty() {
		_ = s.storage.Truncate(headerSize) // the next call tries again
	}
	s.used = false
}
