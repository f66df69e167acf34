// Package sortedtest is a small, deterministic sorted.Engine for tests. A store keeps its rows in memory,
// and replaces its only file at each change.
package sortedtest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Engine implements sorted.Engine.
type Engine struct{}

type row struct{ key, value []byte }

type store struct {
	fs   vfs.FS
	name string
	rows atomic.Pointer[[]row] // nil after Close
}

// Open implements sorted.Engine.
func (Engine) Open(fsys vfs.FS, dir string) (sorted.Store, error) {
	s := &store{fs: fsys, name: path.Join(dir, "rows")}
	rows, err := s.load()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s.rows.Store(&rows)
	if err == nil { // a process may have ended before it synced the name
		return s, fsys.SyncDir(dir)
	}
	return s, nil
}

// OpenReadOnly implements sorted.Engine.
func (e Engine) OpenReadOnly(fsys vfs.FS, dir string) (sorted.Store, error) { return e.Open(fsys, dir) }

// ForHardDisk implements sorted.Engine.
func (e Engine) ForHardDisk() sorted.Engine { return e }

func (s *store) load() (rows []row, err error) {
	f, err := s.fs.Open(s.name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	b := make([]byte, size)
	if err == nil {
		_, err = f.ReadAt(b, 0)
	}
	if err != nil || len(b) < 4 || binary.LittleEndian.Uint32(b) != checksum.Of(b[4:]) {
		return nil, errors.Join(fmt.Errorf("%s is damaged", s.name), err)
	}
	b = b[4:]
	next := func() []byte {
		size, n := binary.Uvarint(b)
		field := b[n:][:size]
		b = b[n+len(field):]
		return field
	}
	for len(b) > 0 {
		rows = append(rows, row{next(), next()})
	}
	return rows, nil
}

func search(rows []row, key []byte) (int, bool) {
	return slices.BinarySearchFunc(rows, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

func (s *store) Get(key []byte) (value []byte, ok bool, err error) {
	err = s.Scan(key, append(bytes.Clone(key), 0), func(_, v []byte) bool {
		value, ok = bytes.Clone(v), true
		return false
	})
	return value, ok, err
}

func (s *store) Scan(lo, hi []byte, f func(key, value []byte) bool) error {
	rows := s.rows.Load()
	if rows == nil {
		return fs.ErrClosed
	}
	first, _ := search(*rows, lo)
	for _, r := range (*rows)[first:] {
		if bytes.Compare(r.key, hi) >= 0 || !f(r.key, r.value) {
			break
		}
	}
	return nil
}

func (s *store) Apply(ops []sorted.Op) error {
	old := s.rows.Load()
	if old == nil {
		return fs.ErrClosed
	}
	rows := slices.Clone(*old)
	for _, op := range ops {
		first, found := search(rows, op.Key)
		end := first
		if op.Delete && op.End != nil {
			end, _ = search(rows, op.End)
		} else if found {
			end++
		}
		if op.Delete {
			rows = slices.Delete(rows, first, end)
		} else {
			rows = slices.Replace(rows, first, end, row{bytes.Clone(op.Key), bytes.Clone(op.Value)})
		}
	}
	b := make([]byte, 4)
	for _, r := range rows {
		b = append(binary.AppendUvarint(b, uint64(len(r.key))), r.key...)
		b = append(binary.AppendUvarint(b, uint64(len(r.value))), r.value...)
	}
	binary.LittleEndian.PutUint32(b, checksum.Of(b[4:]))
	if err := vfs.ReplaceFile(s.fs, s.name, b); err != nil {
		return fmt.Errorf("%w: %w", sorted.ErrWrite, err)
	}
	s.rows.Store(&rows)
	return nil
}

func (s *store) Close() error {
	s.rows.Store(nil)
	return nil
}
