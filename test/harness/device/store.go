package device

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
)

// sector is what a medium writes whole or not at all.
const sector = 4096

// cacheMax is how much a disk keeps of what was not flushed, in bytes: above it, the
// oldest goes to the medium by itself.
const cacheMax = 64 << 20

// store is what a disk holds. A read sees everything that was written; the medium has
// what was written before the last flush, and maybe more:
//
//	medium   what is there after a power loss, but for the cache
//	seen     medium and cache, which reads are answered from
//	cache    what was written since the last flush, in order
//
// A flush covers what was answered before it began; what is being written meanwhile may
// be on the medium, too (Documentation/block/writeback_cache_control.rst).
type store struct {
	mu     sync.Mutex
	medium *os.File
	seen   *os.File
	cache  []change
	cached int64 // bytes of it
}

// change is a write, or zeros without data where a range was discarded.
type change struct {
	off, length int64
	data        []byte // nil: zeros
}

// openStore opens the store in a directory. An image that was made by mkfs is "disk";
// it becomes the medium and what is seen.
func openStore(dir string) (*store, error) {
	s := &store{}
	var err error
	if s.seen, err = os.OpenFile(filepath.Join(dir, imageName), os.O_RDWR, 0); err != nil {
		return nil, err
	}
	if s.medium, err = os.Create(filepath.Join(dir, "medium")); err != nil {
		return nil, err
	}
	return s, copyAll(s.medium, s.seen)
}

func (s *store) size() (int64, error) {
	st, err := s.seen.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// read reads what was written last.
func (s *store) read(p []byte, off int64) (int, error) {
	n, err := s.seen.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// write takes p into the cache. It does not keep p.
func (s *store) write(p []byte, off int64) error {
	return s.change(change{off, int64(len(p)), append([]byte(nil), p...)})
}

// zero discards a range.
func (s *store) zero(off, n int64) error { return s.change(change{off: off, length: n}) }

func (s *store) change(c change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := c.apply(s.seen); err != nil {
		return err
	}
	s.cache = append(s.cache, c)
	s.cached += int64(len(c.data))
	for s.cached > cacheMax {
		if err := s.settle(1); err != nil {
			return err
		}
	}
	return nil
}

// flush brings the cache to the medium.
func (s *store) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settle(len(s.cache))
}

// settle brings the first n changes to the medium. s.mu must be held.
func (s *store) settle(n int) error {
	for _, c := range s.cache[:n] {
		if err := c.apply(s.medium); err != nil {
			return err
		}
		s.cached -= int64(len(c.data))
	}
	s.cache = s.cache[n:]
	if len(s.cache) == 0 {
		s.cache = nil
	}
	return nil
}

// cut is a loss of power: the medium keeps some sectors of the cache, and that is
// what is seen from then on. A disk orders its writes as it likes; some write all in
// order, some lose all.
func (s *store) cut(rng *rand.Rand) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	keep := func() bool { return rng.IntN(2) == 0 }
	switch rng.IntN(4) {
	case 0:
		keep = func() bool { return false }
	case 1:
		left := rng.IntN(sectors(s.cache) + 1)
		keep = func() bool { left--; return left >= 0 }
	}
	for _, c := range s.cache {
		for _, p := range c.sectors() {
			if keep() {
				if err := p.apply(s.medium); err != nil {
					return err
				}
			}
		}
	}
	for _, c := range s.cache { // the two differ nowhere else
		if err := copyRange(s.seen, s.medium, c.off, c.length); err != nil {
			return err
		}
	}
	s.cache, s.cached = nil, 0
	return nil
}

// close closes the files, with all that was written on both.
func (s *store) close() error {
	return errors.Join(s.flush(), s.medium.Close(), s.seen.Close())
}

// apply makes the change in a file.
func (c *change) apply(f *os.File) error {
	if c.data == nil {
		return punch(f, c.off, c.length)
	}
	_, err := f.WriteAt(c.data, c.off)
	return err
}

// sectors cuts a change into what is written whole or not at all. A discarded range
// is one.
func (c *change) sectors() (out []change) {
	if c.data == nil {
		return []change{*c}
	}
	for at := int64(0); at < c.length; {
		n := min(sector-(c.off+at)%sector, c.length-at)
		out = append(out, change{c.off + at, n, c.data[at : at+n]})
		at += n
	}
	return out
}

func sectors(cache []change) (n int) {
	for _, c := range cache {
		n += len(c.sectors())
	}
	return n
}
