package chunkstore

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The keys of the catalog's tables (docs/internals/format/catalog.md). Integers in keys are big-endian,
// and values are in the encoding of package wire.
//
//	'c' group layer index        the row of a chunk
//	'd' group slot               totals of a directory: chunks, blocks, digest, unread, top layer, all u64
//	'e' group epoch layer index  no value: the chunk's row has this header epoch
//	'm'                          version u32, tables u64, frame u32
//	'x' group epoch layer index  no value: the chunk was deleted
const (
	keyChunk     = 'c'
	keyDirectory = 'd'
	keyChange    = 'e'
	keyStamp     = 'm'
	keyDeletion  = 'x'

	// catalogName is the directory of the tables on the disk itself.
	catalogName = "catalog"
)

// tables is the part of a catalog that is not in memory.
type tables struct {
	store sorted.Store
	dir   string
	stamp tablesStamp // of the last checkpoint; changed under catalog.checkpointMu and catalog.mu
}

// tablesStamp ties tables to a log.
type tablesStamp struct {
	id    uint64 // random
	frame uint32 // the tables have nothing that was logged after this frame
}

func (s *tablesStamp) fields(c *wire.Codec) {
	wire.U64(c, &s.id)
	wire.U32(c, &s.frame)
}

// storedFields is the value of keyStamp.
func (s *tablesStamp) storedFields(c *wire.Codec) {
	version := uint32(catalogVersion)
	if wire.U32(c, &version); version != catalogVersion {
		c.Fail("the catalog's tables have the unknown version %d", version)
	}
	s.fields(c)
}

func (s tablesStamp) op() sorted.Op {
	return sorted.Op{Key: []byte{keyStamp}, Value: encodeFields(s.storedFields)}
}

// matches returns an error unless tables with this stamp belong to a log.
func (s tablesStamp) matches(log *replayed) error {
	switch want := log.state.tables; {
	case s.id != want.id:
		return errors.New("the tables belong to another disk or to an earlier catalog")
	case precedes(s.frame, want.frame):
		return errors.New("the tables are older than the catalog's log")
	case precedes(log.last, s.frame):
		return errors.New("the tables are newer than the catalog's log")
	}
	return nil
}

// directoryRow is the value of keyDirectory.
type directoryRow struct {
	sums
	top ashlar.LayerID // at least the highest layer
}

func (r *directoryRow) fields(c *wire.Codec) {
	wire.U64(c, &r.chunks)
	wire.U64(c, &r.blocks)
	wire.U64(c, &r.digest)
	wire.U64(c, &r.unread)
	wire.U64(c, &r.top)
	if c.More() || r.cold != 0 {
		wire.U64(c, &r.cold)
	}
}

var errTableKey = errors.New("the catalog's tables have a malformed key")

func groupPrefix(kind byte, g ashlar.PGID) []byte {
	return binary.BigEndian.AppendUint32(append(make([]byte, 0, 25), kind), uint32(g))
}

// groupEnd returns a key above all keys of one kind and group.
func groupEnd(kind byte, g ashlar.PGID) []byte {
	b := groupPrefix(kind, g)
	for len(b) <= 25 {
		b = append(b, 0xFF)
	}
	return b
}

func appendName(b []byte, k wire.ChunkKey) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(k.Layer)), k.Index)
}

func decodeName(b []byte) wire.ChunkKey {
	return wire.ChunkKey{Layer: ashlar.LayerID(binary.BigEndian.Uint64(b)), Index: binary.BigEndian.Uint32(b[8:])}
}

func chunkKey(k Key) []byte           { return appendName(groupPrefix(keyChunk, k.Group), k.inGroup()) }
func directoryKey(dir slotKey) []byte { return append(groupPrefix(keyDirectory, dir.group), dir.slot) }

func changeKey(c groupChange) []byte {
	kind := byte(keyChange)
	if c.Deleted {
		kind = keyDeletion
	}
	return appendName(binary.BigEndian.AppendUint64(groupPrefix(kind, c.group), uint64(c.Epoch)), c.ChunkKey)
}

// get decodes the value of a key, and reports whether there is one.
func (t *tables) get(key []byte, fields func(*wire.Codec)) (bool, error) {
	b, ok, err := t.store.Get(key)
	if err != nil || !ok {
		return false, err
	}
	return true, decodeFields(b, fields)
}

// scan calls f for the keys in [lo, hi), which have n bytes, until f returns false or an error.
func (t *tables) scan(lo, hi []byte, n int, f func(g ashlar.PGID, rest, value []byte) (bool, error)) error {
	var failure error
	err := t.store.Scan(lo, hi, func(key, value []byte) (more bool) {
		if failure = errTableKey; len(key) == n {
			more, failure = f(ashlar.PGID(binary.BigEndian.Uint32(key[1:])), key[5:], value)
		}
		return more && failure == nil
	})
	return errors.Join(err, failure)
}

// row returns the row of a chunk, or nil.
func (t *tables) row(k Key) (*row, error) {
	r := new(row)
	if ok, err := t.get(chunkKey(k), r.fields); !ok || err != nil {
		return nil, err
	}
	return r, nil
}

// rows calls f for the rows of chunks in [lo, hi) until it returns false.
func (t *tables) rows(lo, hi []byte, f func(*entry) bool) error {
	return t.scan(lo, hi, 17, func(g ashlar.PGID, rest, value []byte) (bool, error) {
		name := decodeName(rest)
		e := entry{key: Key{g, name.Layer, name.Index}}
		err := decodeFields(value, e.row.fields)
		return err == nil && f(&e), err
	})
}

// changes calls f for the changes or deletions in [lo, hi) until it returns false.
func (t *tables) changes(lo, hi []byte, f func(groupChange) bool) error {
	return t.scan(lo, hi, 25, func(g ashlar.PGID, rest, _ []byte) (bool, error) {
		return f(groupChange{g, Change{ashlar.Epoch(binary.BigEndian.Uint64(rest)), decodeName(rest[8:]), lo[0] == keyDeletion}}), nil
	})
}

// directories returns the totals of all directories.
func (t *tables) directories() (map[slotKey]directoryRow, error) {
	out := map[slotKey]directoryRow{}
	return out, t.scan([]byte{keyDirectory}, []byte{keyDirectory + 1}, 6, func(g ashlar.PGID, rest, value []byte) (bool, error) {
		var r directoryRow
		err := decodeFields(value, r.fields)
		out[slotKey{g, rest[0]}] = r
		return true, err
	})
}

// ErrTablesIncomplete says that tables have no stamp, as in a mirror that is still being filled.
var ErrTablesIncomplete = errors.New("the tables are incomplete")

// readStamp reads the stamp of tables that were just opened.
func (t *tables) readStamp() error {
	ok, err := t.get([]byte{keyStamp}, t.stamp.storedFields)
	if err == nil && !ok {
		return ErrTablesIncomplete
	}
	return err
}

func (d *Disk) ownTablesDir() string { return path.Join(d.dir, catalogName) }

// externalTablesDir returns the directory of the tables on another file system, or "".
func (d *Disk) externalTablesDir() string {
	if d.catalogDir == "" {
		return ""
	}
	return path.Join(d.catalogDir, FormatUUID(d.id.uuid))
}

// checkCatalogDir returns why the tables cannot be kept in Config.CatalogDir, or nil.
func (d *Disk) checkCatalogDir() error {
	// The disk's own tables can be removed, with all that is in their directory.
	for _, own := range []string{d.ownTablesDir(), d.ownTablesDir() + MirrorSuffix} {
		if strings.HasPrefix(path.Clean(d.catalogDir)+"/", own+"/") {
			return fmt.Errorf("%s is reserved for the disk's own catalog", own)
		}
	}
	_, err := d.fs.Stat(d.catalogDir)
	return err
}

// openTablesIn opens the tables in a directory if they belong to a log, and returns their totals.
func (v *catalog) openTablesIn(dir string, log *replayed) (t *tables, totals map[slotKey]directoryRow, err error) {
	if _, err := v.fs.Stat(dir); err != nil {
		return nil, nil, err
	}
	t = &tables{dir: dir}
	if t.store, err = v.d.engine.Open(v.fs, dir); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", dir, err)
	}
	if err = t.readStamp(); err == nil {
		err = t.stamp.matches(log)
	}
	if err == nil {
		totals, err = t.directories()
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", dir, err), t.store.Close())
	}
	return t, totals, nil
}

// createTables makes empty tables in a directory, in place of what is there.
func (v *catalog) createTables(dir string) (*tables, error) {
	if err := v.d.emptyDirectory(dir); err != nil {
		return nil, err
	}
	store, err := v.d.engine.Open(v.fs, dir)
	if err != nil {
		return nil, err
	}
	return &tables{store: store, dir: dir, stamp: tablesStamp{id: randomID()}}, nil
}

// removeTables frees the space of tables that are outdated or damaged. A leftover does no harm.
func (d *Disk) removeTables(dir string) {
	if d.Failed() != nil { // its errors prove no damage
		return
	}
	if err := d.fs.RemoveAll(dir); err != nil {
		d.log.Warn("cannot remove an outdated chunk catalog", "dir", dir, "err", err)
	}
}

func (d *Disk) emptyDirectory(dir string) error {
	if _, err := d.fs.Stat(path.Dir(dir)); err != nil { // do not create an unmounted file system's directories
		return err
	}
	if err := d.fs.RemoveAll(dir); err != nil {
		return err
	}
	return vfs.MakeDir(d.fs, dir)
}

// randomID returns a random number other than 0.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:]) | 1
}
