package wal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"sort"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
)

// spanTarget is the size at which a span is closed, in bytes. It is the unit of reading.
const spanTarget = 256 << 10

// ErrNoEntry means that the log does not contain the entry, or no longer does.
var ErrNoEntry = errors.New("the Raft log does not contain the entry")

// Index is a sparse index of the durable entries of a log. It lets a caller read entries back
// without keeping them in memory. Its methods may be called while the log is appended to.
type Index struct {
	o Options

	mu    sync.Mutex
	spans []span // in ascending order, without gaps
}

// extent is a range of whole frames in one segment.
type extent struct {
	sequence uint64
	off, end int64
}

// span is a run of entries of one term. Its frames may contain other entries as well.
type span struct {
	first, last, term uint64
	extent
}

// add records an entry. The entry replaces all entries at and above its index.
func (x *Index) add(e *raftpb.Entry, frame extent) {
	x.mu.Lock()
	defer x.mu.Unlock()
	index := e.GetIndex()
	if n := len(x.spans); n > 0 {
		s := &x.spans[n-1]
		switch {
		case index > s.last+1:
			x.spans = nil // a mark must cover the gap
		case index <= s.last:
			x.spans = x.spans[:sort.Search(n, func(i int) bool { return x.spans[i].first >= index })]
			if n = len(x.spans); n > 0 {
				x.spans[n-1].last = index - 1
			}
		case s.term == e.GetTerm() && s.sequence == frame.sequence && s.adjoins(frame):
			s.last, s.end = index, frame.end
			return
		}
	}
	x.spans = append(x.spans, span{first: index, last: index, term: e.GetTerm(), extent: frame})
}

// adjoins reports whether a frame of the same segment can become part of the span.
func (s *span) adjoins(frame extent) bool {
	return frame.end == s.end || frame.off == s.end && s.end-s.off < spanTarget
}

// mark drops the entries that a mark makes obsolete, and reports whether those are all of them.
func (x *Index) mark(m *Mark) (replaced bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.spans = x.spans[x.search(m.Index):]
	if len(x.spans) > 0 && x.spans[0].first <= m.Index && x.spans[0].term != m.Term {
		x.spans = nil // a checkpoint has replaced the log
	}
	return len(x.spans) == 0
}

// search returns the position of the first span that ends at or after index. x.mu must be held.
func (x *Index) search(index uint64) int {
	return sort.Search(len(x.spans), func(i int) bool { return x.spans[i].last >= index })
}

func (x *Index) find(index uint64) (span, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if i := x.search(index); i < len(x.spans) && x.spans[i].first <= index {
		return x.spans[i], true
	}
	return span{}, false
}

// Term returns the term of an entry, without reading from the disk.
func (x *Index) Term(index uint64) (term uint64, ok bool) {
	s, ok := x.find(index)
	return s.term, ok
}

// Read returns entry lo and some of the entries that follow it, all below hi. Unless it returns
// only one entry, their data totals at most maxBytes. Damage is an error of kind Corrupt.
func (x *Index) Read(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	s, ok := x.find(lo)
	if !ok {
		return nil, ErrNoEntry
	}
	name := path.Join(x.o.Dir, segmentName(s.sequence))
	entries, err := x.readSpan(name, s, lo, min(hi, s.last+1))
	if err != nil {
		if _, ok := x.find(lo); !ok {
			return nil, ErrNoEntry // the segment was removed meanwhile
		}
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var size uint64
	for i, e := range entries {
		if size += uint64(len(e.Data)); size > maxBytes && i > 0 {
			return entries[:i:i], nil
		}
	}
	return entries[:len(entries):len(entries)], nil
}

// ReadAll returns the entries from lo to hi, without hi.
func (x *Index) ReadAll(lo, hi uint64) (all []*raftpb.Entry, err error) {
	for lo < hi {
		entries, err := x.Read(lo, hi, segmentMax)
		if err != nil {
			return nil, err
		}
		all, lo = append(all, entries...), lo+uint64(len(entries))
	}
	return all, nil
}

func (x *Index) readSpan(name string, s span, lo, hi uint64) (entries []*raftpb.Entry, err error) {
	f, err := x.o.FS.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, s.end-s.off)
	n, err := f.ReadAt(b, s.off)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	v := visitor{
		entry: func(e *raftpb.Entry) error {
			if e.GetIndex() == lo && lo < hi && e.GetTerm() == s.term {
				entries, lo = append(entries, e), lo+1
			}
			return nil
		},
		hard:    func(Hard) error { return nil },
		mark:    func(Mark) error { return nil },
		pending: func(Mark) error { return nil },
	}
	for at := 0; lo < hi; {
		payload, size, _, ok := decodeFrame(b[min(at, n):n], s.sequence)
		if !ok {
			return nil, corrupt("the Raft log frame at offset %d is damaged", s.off+int64(at))
		}
		if err := decodeRecords(payload, v); err != nil {
			return nil, err
		}
		at += size
	}
	return entries, nil
}
