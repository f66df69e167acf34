// Package history keeps rows of numbers over time in a file of fixed size: three rings, of
// which each has longer periods than the one before. docs/internals/format/history.md is its format.
//
// Where a record lies follows from its time alone, and it says which time it is of. So there is no
// head that a crash could lose or a wrong clock could move, and nothing needs to be synced: what
// did not reach the disk whole is a gap.
package history

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
)

const (
	day = 24 * 60 * 60

	fineSlots   = 3 * day / 10
	mediumSlots = 60 * day / 300
	coarseSlots = 730 * day / 1800

	// Kept is how far the history goes back.
	Kept = 730 * day * time.Second
	// PeriodsMax is the most periods of a Span.
	PeriodsMax = 2048
	// timeMax is later than any clock says, in seconds, and far from where sums overflow.
	timeMax = 1 << 40
	// readSlots is how many records are read at a time.
	readSlots = 512
)

// ring is a part of the file. Slot 0 of the file is its header.
type ring struct{ step, first, slots int64 }

var rings = [...]ring{{10, 1, fineSlots}, {300, 1 + fineSlots, mediumSlots}, {1800, 1 + fineSlots + mediumSlots, coarseSlots}}

func (g ring) slot(t int64) int64   { return t / g.step % g.slots }
func (g ring) offset(t int64) int64 { return (g.first + g.slot(t)) * RecordSize }

// File is a history. Its methods may be called concurrently.
type File struct {
	mu sync.Mutex // no record is read while it is written
	f  vfs.File
}

// Open opens a history. One that is not there, is of another cluster, or whose header is damaged
// begins anew. That of a later release is left alone, with an error of kind ashlar.Version.
func Open(fsys vfs.FS, name string, cluster ashlar.ClusterID) (*File, error) {
	want := header.Header{Magic: header.Magic([]byte("ASHLHIST")), Version: 1, Cluster: cluster}
	f, err := open(fsys, name, want)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ashlar.Corrupt) || errors.Is(err, ashlar.WrongCluster) {
		f, err = vfs.Replace(fsys, name, want.Encode(), 0)
	}
	if err != nil {
		return nil, err
	}
	return &File{f: f}, nil
}

func open(fsys vfs.FS, name string, want header.Header) (vfs.File, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	b := make([]byte, header.Size)
	if err = readAt(f, b, 0); err == nil {
		_, err = header.Decode(b, want, name)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// readAt reads zeros after the end of the file.
func readAt(f vfs.File, b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if errors.Is(err, io.EOF) {
		clear(b[n:])
		return nil
	}
	return err
}

// Close closes the file.
func (h *File) Close() error { return h.f.Close() }

// Add notes means that were measured over a short while around at.
func (h *File) Add(at time.Time, over time.Duration, means [Columns]float64) error {
	t := at.Unix()
	if t < 0 || over <= 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	b := make([]byte, RecordSize)
	for _, g := range rings {
		if err := readAt(h.f, b, g.offset(t)); err != nil {
			return err
		}
		r, ok := Decode(b)
		if start := t - t%g.step; !ok || r.Start != start {
			r = Record{Start: start}
		}
		r.merge(&Record{Covered: over.Seconds(), Means: means})
		r.Covered = min(r.Covered, float64(g.step)) // a clock that was set back passes it twice
		if _, err := h.f.WriteAt(r.Append(b[:0]), g.offset(t)); err != nil {
			return err
		}
	}
	return nil
}

// Span is Count periods of Step seconds, of which the first begins From seconds after 1970.
type Span struct{ From, Step, Count int64 }

// Last returns a Span that covers d before now with about as many periods as given, or as there are.
func Last(now time.Time, d time.Duration, periods int) Span {
	length, n := int64(min(max(d, time.Second), Kept)/time.Second), int64(min(max(periods, 1), PeriodsMax-2))
	step := (length + n - 1) / n
	g := rings[0]
	for _, next := range rings[1:] {
		if length > g.step*g.slots || step >= next.step {
			g = next
		}
	}
	step = (step + g.step - 1) / g.step * g.step
	end := max(now.Unix(), 0)
	first := max(end-length, 0) / step
	return Span{From: first * step, Step: step, Count: end/step - first + 1}
}

// Index returns which period has the time t, and whether one has.
func (s Span) Index(t int64) (int, bool) {
	return int((t - s.From) / s.Step), t >= s.From && t < s.From+s.Step*s.Count
}

// ring returns the coarsest ring whose periods make up those of s.
func (s Span) ring() (ring, error) {
	if s.From >= 0 && s.From < timeMax && s.Step > 0 && s.Step < timeMax && s.Count > 0 && s.Count <= PeriodsMax {
		for _, g := range slices.Backward(rings[:]) {
			if s.Step%g.step == 0 && s.From%g.step == 0 {
				return g, nil
			}
		}
	}
	return ring{}, ashlar.E("read history", ashlar.Invalid, "",
		fmt.Errorf("invalid chart history range of %d periods of %d s from %d: the count must be 1 to %d, and the times must be multiples of %d s", s.Count, s.Step, s.From, PeriodsMax, rings[0].step))
}

// Read returns a record for each period of which something is known, the oldest first.
func (h *File) Read(s Span) ([]Record, error) {
	g, err := s.ring()
	if err != nil {
		return nil, err
	}
	out := make([]Record, s.Count)
	buf := make([]byte, readSlots*RecordSize)
	for t, left := s.From, min(s.Count*s.Step/g.step, g.slots); left > 0; {
		n := min(left, readSlots, g.slots-g.slot(t))
		h.mu.Lock()
		err := readAt(h.f, buf[:n*RecordSize], g.offset(t))
		h.mu.Unlock()
		if err != nil {
			return nil, err
		}
		for b := range slices.Chunk(buf[:n*RecordSize], RecordSize) {
			r, ok := Decode(b)
			if i, within := s.Index(r.Start); ok && within {
				out[i].Start = s.From + int64(i)*s.Step
				out[i].merge(&r)
			}
		}
		t, left = t+n*g.step, left-n
	}
	return slices.DeleteFunc(out, func(r Record) bool { return r.Covered == 0 }), nil
}
