package repository

import (
	"encoding/binary"
	"errors"
	"os"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The tables of an index. Each key is the table, an inode and a suffix. A sequence number counts the
// records of the whole chain.
const (
	tableCreate     = 'c' // no suffix: the Create record
	tableAttributes = 'a' // 0: the newest Attributes record; 1 and up: its MoreXattrs records
	tableContent    = 'd' // sequence number: a Resize, Data or Zero record
	tableEntries    = 'e' // sequence number: a Create or Link record in this directory
	tableNames      = 'n' // name: the Create or Link record that now holds the name
)

const (
	indexCache = 32 << 20
	batchBytes = 4 << 20
	scanBatch  = 1024
)

// index holds the records of a chain in a temporary directory, so that memory does not limit the
// number of files.
type index struct {
	dir      string
	db       sorted.Store
	batch    []sorted.Op
	batched  int
	sequence uint64
}

// item is a record in the index.
type item struct {
	stream.Record
	sequence uint64
	segment  uint32 // position in the chain's list of segments
	location
}

func (it *item) code(c *wire.Codec) {
	it.Code(c)
	wire.U64(c, &it.sequence)
	wire.U32(c, &it.segment)
	wire.U32(c, &it.block)
	wire.U32(c, &it.offset)
}

func decodeItem(b []byte) (*item, error) {
	it, c := new(item), wire.Decoder(b)
	it.code(c)
	return it, c.Finish()
}

func newIndex() (*index, error) {
	dir, err := os.MkdirTemp("", "ashlar-restore-")
	if err != nil {
		return nil, err
	}
	db, err := pebbleenv.NewEngine(indexCache).Open(vfs.OS, dir)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &index{dir: dir, db: db}, nil
}

func (x *index) close() error { return errors.Join(x.db.Close(), os.RemoveAll(x.dir)) }

func key(table byte, ino ashlar.Inode, suffix ...uint64) []byte {
	k := binary.BigEndian.AppendUint64([]byte{table}, uint64(ino))
	for _, n := range suffix {
		k = binary.BigEndian.AppendUint64(k, n)
	}
	return k
}

func nameKey(dir ashlar.Inode, name string) []byte { return append(key(tableNames, dir), name...) }

// add applies the next record of the chain. The records of deleted inodes stay, but no name leads to them.
func (x *index) add(it *item) error {
	x.sequence++
	it.sequence = x.sequence
	c := wire.Encoder(nil)
	it.code(c)
	put := func(k []byte) {
		x.batch = append(x.batch, sorted.Op{Key: k, Value: c.Bytes(), Delete: it.Kind == stream.Unlink})
		x.batched += len(k) + len(c.Bytes())
	}
	switch it.Kind {
	case stream.Create:
		put(key(tableCreate, it.Inode))
		fallthrough
	case stream.Link:
		put(key(tableEntries, it.Dir, it.sequence))
		put(nameKey(it.Dir, it.Name))
	case stream.Unlink:
		put(nameKey(it.Dir, it.Name))
	case stream.Resize, stream.Data, stream.Zero:
		put(key(tableContent, it.Inode, it.sequence))
	case stream.Attributes:
		put(key(tableAttributes, it.Inode, 0))
	case stream.MoreXattrs:
		put(key(tableAttributes, it.Inode, it.At.Offset))
	}
	if x.batched < batchBytes {
		return nil
	}
	return x.flush()
}

func (x *index) flush() error {
	batch := x.batch
	x.batch, x.batched = nil, 0
	return x.db.Apply(batch)
}

// get returns nil if the key does not exist.
func (x *index) get(k []byte) (*item, error) {
	b, ok, err := x.db.Get(k)
	if err != nil || !ok {
		return nil, err
	}
	return decodeItem(b)
}

// scan calls f for the records of an inode in a table, from a sequence number on. f may use the index.
func (x *index) scan(table byte, ino ashlar.Inode, from uint64, f func(*item) error) error {
	for {
		var items []*item
		var decodeErr error
		err := x.db.Scan(key(table, ino, from), key(table, ino, x.sequence+1), func(_, value []byte) bool {
			var it *item
			it, decodeErr = decodeItem(value)
			items = append(items, it)
			return decodeErr == nil && len(items) < scanBatch
		})
		if err := errors.Join(err, decodeErr); err != nil {
			return err
		}
		for _, it := range items {
			if err := f(it); err != nil {
				return err
			}
			from = it.sequence + 1
		}
		if len(items) < scanBatch {
			return nil
		}
	}
}
