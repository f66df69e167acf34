// Package index is the transactional index of a chunk store: its groups, layers, extents and segments as
// of the last commit. It keeps two copies, rebuilds one from the other, and restores both from an archive.
//
// One goroutine at a time makes an Edit and commits it. Lookups may run concurrently with that. A commit
// is atomic and durable.
package index

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
)

// Config says where an index is.
type Config struct {
	Engine sorted.Engine
	// Places are the two copies. The first serves the reads.
	Places  [2]Place
	Archive Place
	// ArchiveSlack is how far the archive may grow before it is compacted, besides half of its size.
	ArchiveSlack uint64
	// ArchiveLeaves is the free space below which the archive is removed, so that commits can go on.
	ArchiveLeaves uint64
	// CacheBytes bounds the decoded rows in memory.
	CacheBytes int
	Logger     *slog.Logger
	// Random draws the IDs and salts.
	Random func() uint64
}

// Index is an open index.
type Index struct {
	rows  mirror
	root  atomic.Pointer[Root]
	cache *cache
	moves atomic.Pointer[moves]
}

// moves describes the last commit that moved extents between parts.
type moves struct {
	commit uint64
	// running has the result while that commit runs.
	running map[Part]extent.List
}

func newIndex(c Config) *Index {
	x := &Index{cache: newCache(c.CacheBytes)}
	x.rows.engine, x.rows.log, x.rows.archive, x.rows.archiveSlack = c.Engine, c.Logger, archive{c.Archive, c.ArchiveLeaves}, c.ArchiveSlack
	x.rows.random = c.Random
	for i, place := range c.Places {
		x.rows.copies[i].Place = place
	}
	x.root.Store(&Root{})
	x.moves.Store(&moves{})
	return x
}

// Create replaces both copies and the archive by an empty index. The index exists only after its first commit.
func Create(c Config) (*Index, error) {
	x := newIndex(c)
	x.rows.commit.store = c.Random()
	if err := c.Archive.FS.RemoveAll(c.Archive.Dir); err != nil {
		return nil, err
	}
	for i := range x.rows.copies {
		if err := x.rows.reset(&x.rows.copies[i]); err != nil {
			x.Close()
			return nil, err
		}
		x.rows.copies[i].setComplete()
	}
	return x, nil
}

// Open opens an index. If a restore from the archive finds gaps, the root says that the store is incomplete.
func Open(c Config) (*Index, error) {
	x := newIndex(c)
	lost, err := x.rows.open()
	if err == nil {
		err = x.loadRoot()
	}
	if lost != nil {
		if restoreErr := x.restore(lost); restoreErr != nil {
			err = errors.Join(errors.New("both copies of the index are lost"), err, restoreErr)
		} else {
			err = nil
		}
	}
	if err != nil {
		x.Close()
		return nil, err
	}
	_ = c.Archive.FS.Remove(path.Join(c.Archive.Dir, suspectName)) // at worst, the next start verifies again
	return x, nil
}

func (x *Index) loadRoot() error {
	root := new(Root)
	ok, err := x.get([]byte{tableRoot}, root)
	switch x.root.Store(root); {
	case root.otherFormat != 0:
		cause := fmt.Errorf("the store has format version %d, but this program reads version %d; install the release that wrote it", root.otherFormat, FormatVersion)
		return ashlar.E("open", ashlar.Version, "", cause)
	case !ok && err == nil:
		return errors.New("the index has no root")
	}
	return err
}

// Close closes the index.
func (x *Index) Close() {
	for i := range x.rows.copies {
		x.rows.copies[i].close()
	}
}

// Root returns the root of the last commit. The caller must not change it.
func (x *Index) Root() *Root { return x.root.Load() }

// Commits returns the number of the last commit. It must not be called during a commit.
func (x *Index) Commits() uint64 { return x.rows.commit.number }

// Suspect reports whether the last copy of an index has failed to read. The next Open then verifies and restores it.
func Suspect(c Config) bool { return newIndex(c).rows.isSuspect() }

// Degraded reports whether only one copy is complete.
func (x *Index) Degraded() bool { return x.rows.degraded() }

// RebuildStep copies some rows to the failed copy of a degraded index. It must not be called during a commit.
func (x *Index) RebuildStep() error { return x.rows.rebuildStep() }

// Verify reads both copies completely. Damage in one of them degrades the index.
func (x *Index) Verify() error { return x.rows.verify() }

func malformed(key []byte, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("row %x of the index: %w", key, err)
}

func decode(key, value []byte, into row) error {
	r := coding.NewReader(value)
	into.read(r)
	return malformed(key, r.Finish())
}

// get reads a row. It leaves into unchanged if there is none.
func (x *Index) get(key []byte, into row) (bool, error) {
	value, ok, err := x.rows.get(key)
	if !ok || err != nil {
		return false, err
	}
	return true, decode(key, value, into)
}

// errStop ends a scan without an error.
var errStop = errors.New("stop")

// stopIf returns errStop if done is set.
func stopIf(done bool) error {
	if done {
		return errStop
	}
	return nil
}

// scan calls f for the rows in [lo, hi) until it returns an error. f must not use the index.
func (x *Index) scan(lo, hi []byte, f func(key, value []byte) error) error {
	var stop error
	err := x.rows.scan(lo, hi, func(key, value []byte) bool {
		stop = f(key, value)
		return stop == nil
	})
	if err == nil && !errors.Is(stop, errStop) {
		return stop
	}
	return err
}

// isNew reports whether a group or part was created after the last commit, and so has no rows.
func (x *Index) isNew(serial uint64) bool { return serial >= x.Root().NextSerial }

// Groups returns all groups by their serial numbers.
func (x *Index) Groups() (map[uint64]Group, error) {
	groups := map[uint64]Group{}
	return groups, x.scan([]byte{tableGroups}, []byte{tableGroups + 1}, func(key, value []byte) error {
		var g Group
		err := decode(key, value, &g)
		groups[be.Uint64(key[1:])] = g
		return err
	})
}

// Group returns a group's row.
func (x *Index) Group(serial uint64) (g Group, ok bool, err error) {
	ok, err = x.get(numberKey(tableGroups, serial), &g)
	return g, ok, err
}

// Values returns the opaque values of a group.
func (x *Index) Values(group uint64) (map[string]string, error) {
	values, prefix := map[string]string{}, contentKey(group, contentValues)
	return values, x.scan(prefix, prefixEnd(prefix), func(key, value []byte) error {
		values[string(key[len(prefix):])] = string(value)
		return nil
	})
}

// Stripes returns the cold bytes of a group in each stripe that it references.
func (x *Index) Stripes(group uint64) (map[string]uint64, error) {
	stripes, prefix := map[string]uint64{}, contentKey(group, contentStripes)
	return stripes, x.scan(prefix, prefixEnd(prefix), func(key, value []byte) error {
		var bytes counter
		err := decode(key, value, &bytes)
		stripes[string(key[len(prefix):])] = uint64(bytes)
		return err
	})
}

// NextLayer returns the first layer of a group from an ID on, or nil.
func (x *Index) NextLayer(from LayerKey) (id ashlar.LayerID, l *Layer, err error) {
	end := prefixEnd(contentKey(from.Group, contentLayers))
	for start := from.key(); start != nil && err == nil; {
		lo := start
		start = nil
		err = x.scan(lo, end, func(key, value []byte) error {
			if len(key) > layerKeySize { // parts whose home is gone
				start = prefixEnd(key[:layerKeySize])
				return errStop
			}
			id, l = ashlar.LayerID(be.Uint64(key[groupKeySize+1:])), new(Layer)
			if err := decode(key, value, l); err != nil {
				return err
			}
			return errStop
		})
	}
	return id, l, err
}

// AppendFamily appends the layers that are or were in a family, except the one with the family's number.
func (x *Index) AppendFamily(layers []ashlar.LayerID, group uint64, family ashlar.LayerID) ([]ashlar.LayerID, error) {
	prefix := be.AppendUint64(contentKey(group, contentFamily), uint64(family))
	err := x.scan(prefix, prefixEnd(prefix), func(key, _ []byte) error {
		layers = append(layers, ashlar.LayerID(be.Uint64(key[len(prefix):])))
		return nil
	})
	return layers, err
}

// Counts returns the size of a part.
func (x *Index) Counts(p Part) (c Counts, err error) {
	if !x.isNew(p.Serial) {
		_, err = x.get(p.key(), &c)
	}
	return c, err
}

// Segment returns a segment's row, which is zero if the index does not know the segment.
func (x *Index) Segment(number uint64) (s Segment, err error) {
	_, err = x.get(numberKey(tableSegments, number), &s)
	return s, err
}

// Segments calls f for each segment below a number. f must not use the index.
func (x *Index) Segments(end uint64, f func(number uint64, s Segment)) error {
	return x.scan([]byte{tableSegments}, numberKey(tableSegments, end), func(key, value []byte) error {
		var s Segment
		err := decode(key, value, &s)
		f(be.Uint64(key[1:]), s)
		return err
	})
}

// Folds returns up to limit layers that have more than one part.
func (x *Index) Folds(limit int) (layers []LayerKey, err error) {
	err = x.scan([]byte{tableFolds}, []byte{tableFolds + 1}, func(key, _ []byte) error {
		layers = append(layers, LayerKey{be.Uint64(key[1:]), ashlar.LayerID(be.Uint64(key[groupKeySize:]))})
		return stopIf(len(layers) == limit)
	})
	return layers, err
}
