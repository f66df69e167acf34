package segment

import (
	"slices"
	"sync"
)

// Span says how far a writer has filled a segment.
type Span struct {
	Segment uint64
	End     uint64 // of the data
	Open    bool   // the segment can still grow
}

// Writer appends to one segment after another. Its methods may be called concurrently.
type Writer struct {
	files           *Files
	size, writeback uint64

	mu    sync.Mutex
	spans []Span // only the last can be open
}

// NewWriter returns a writer of segments with up to size bytes of data. It starts the write-back
// whenever it has appended another writeback bytes.
func (s *Files) NewWriter(size, writeback uint64) *Writer {
	return &Writer{files: s, size: size, writeback: writeback}
}

// Allocate returns the address of n new bytes, for Write.
func (w *Writer) Allocate(n uint64) (number, offset uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if last := len(w.spans) - 1; last < 0 || !w.spans[last].Open || w.spans[last].End+n > w.size {
		if number, err = w.files.create(); err != nil {
			return 0, 0, err
		}
		w.closeLast()
		w.spans = append(w.spans, Span{Segment: number, Open: true})
	}
	s := &w.spans[len(w.spans)-1]
	s.End += n
	return s.Segment, s.End - n, nil
}

// Write writes newly allocated blocks.
func (w *Writer) Write(number uint64, p []byte, offset uint64) error {
	return w.files.use(number, true, func(f *file) error {
		if _, err := f.WriteAt(p, int64(DataStart+offset)); err != nil {
			return err
		}
		if end := (offset + uint64(len(p))) / w.writeback * w.writeback; end > offset {
			return f.Writeback(int64(DataStart+end-w.writeback), int64(w.writeback))
		}
		return nil
	})
}

// CloseSegment makes the next allocation start a new segment.
func (w *Writer) CloseSegment() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeLast()
}

func (w *Writer) closeLast() {
	if len(w.spans) > 0 {
		w.spans[len(w.spans)-1].Open = false
	}
}

// Spans returns the open segment, and the closed ones that Forget has not been told of.
func (w *Writer) Spans() []Span {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.spans)
}

// Forget drops the closed spans that the index has recorded.
func (w *Writer) Forget(recorded []Span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.spans = slices.DeleteFunc(w.spans, func(s Span) bool { return !s.Open && slices.Contains(recorded, s) })
}
