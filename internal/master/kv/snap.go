package kv

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Snap is a consistent view of the store: what was applied when it was made,
// whatever is applied or restored later.
type Snap struct {
	in    *instance
	snap  *pebble.Snapshot
	after uint64 // the view includes at least this batch of in.keys
	once  sync.Once
	err   error
}

// Snapshot returns a view, which must be closed: until then the store keeps
// what it shows.
func (s *Store) Snapshot() (*Snap, error) {
	in, err := s.acquire()
	if err != nil {
		return nil, err
	}
	after := in.keys.committed.Load() // before the engine takes its snapshot
	return &Snap{in: in, snap: in.db.NewSnapshot(), after: after}, nil
}

// Get is Store.Get in the view.
func (v *Snap) Get(key []byte) (value []byte, ok bool, err error) {
	return v.in.get(v.snap, key, v.after)
}

// Scan is Store.Scan in the view.
func (v *Snap) Scan(lo, hi []byte, reverse bool, fn func(k, v []byte) bool) error {
	return v.in.s.checkRead(scan(v.snap, lo, hi, reverse, fn))
}

// Applied returns the index the view is as of.
func (v *Snap) Applied() (uint64, error) { return readApplied(v.snap) }

// Close ends the view; later calls do nothing.
func (v *Snap) Close() error {
	v.once.Do(func() {
		v.err = v.snap.Close()
		v.in.release()
	})
	return v.err
}

// Cursor looks up many keys of a view with one iterator. That is faster than Snap.Get, most of all
// if each key closely follows the one before. It must be closed before its view.
type Cursor struct {
	view *Snap
	it   *pebble.Iterator
}

// Cursor returns a new cursor.
func (v *Snap) Cursor() (*Cursor, error) {
	it, err := v.snap.NewIter(nil)
	if err != nil {
		return nil, v.in.s.checkRead(err)
	}
	return &Cursor{v, it}, nil
}

// Get is Snap.Get.
func (c *Cursor) Get(key []byte) (value []byte, ok bool, err error) {
	if !c.it.SeekPrefixGE(key) { // the prefix of a key is the whole key
		return nil, false, c.view.in.s.checkRead(c.it.Error())
	}
	if value, err = c.it.ValueAndErr(); err != nil {
		return nil, false, c.view.in.s.checkRead(err)
	}
	return append([]byte{}, value...), true, nil
}

// Close releases the iterator. Get has already returned any error of it.
func (c *Cursor) Close() { _ = c.it.Close() }
