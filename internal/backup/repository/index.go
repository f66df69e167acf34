package repository

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The tables of an index. Each key is the table, an inode and a suffix. A sequence number counts the
// records of the whole chain.
const (
	tableBlocks  = 'b' // a segment in place of the inode, and no suffix: the segment's data blocks
	tableEntries = 'e' // sequence number: a Create or Link record in this directory
	tableInodes  = 'i' // slot: a record of this inode
	tableNames   = 'n' // name: the last Create, Link or Unlink record of this name in an increment
	tableParents = 'p' // no suffix: the last Create or Link record of this directory
)

// The slots of an inode. One scan finds all records of a file.
const (
	slotCreate     = 0
	slotResize     = 1  // the last Resize record
	slotAttributes = 2  // the last Attributes record; its MoreXattrs records follow
	slotContent    = 64 // plus the offset, and followed by the sequence number: a record that sets a range
)

const (
	indexCache = 32 << 20
	batchBytes = 8 << 20
	scanBatch  = 256
	// endless is the size of a range that reaches beyond the end of every file.
	endless = 1 << 62
)

// index holds the records of a chain in temporary files, so that memory does not limit the
// number of files.
type index struct {
	files    *tempFS
	db       sorted.Store
	batch    []sorted.Op
	batched  int
	sequence uint64
	// backupStart is the sequence number of the first record of the backup that is being added.
	backupStart uint64
	// incremental is set once records can replace earlier ones.
	incremental bool
	changedDirs map[ashlar.Inode]bool // the directories that have keys in tableNames
	hasClones   bool
}

// item is a record in the index.
type item struct {
	stream.Record
	sequence uint64
	segment  uint32 // position in the chain's list of segments
	location
	sourceBefore uint64 // of a Clone record: the sequence number from which the records of the source do not count
}

func (it *item) code(c *wire.Codec) {
	it.Code(c)
	wire.U64(c, &it.sequence)
	wire.U32(c, &it.segment)
	wire.U32(c, &it.block)
	wire.U32(c, &it.offset)
	if it.Kind == stream.Clone {
		wire.U64(c, &it.sourceBefore)
	}
}

func (it *item) encode() []byte {
	c := wire.Encoder(make([]byte, 0, 96))
	it.code(c)
	return c.Bytes()
}

func (it *item) end() uint64 { return it.Offset + it.Size }

func decodeItem(b []byte) (*item, error) {
	it, c := new(item), wire.Decoder(b)
	it.code(c)
	return it, c.Finish()
}

func newIndex() (*index, error) {
	files, err := newTempFS()
	if err != nil {
		return nil, err
	}
	db, err := pebbleenv.NewEngine(indexCache).Open(files, "/index")
	if err != nil {
		files.discard()
		return nil, err
	}
	return &index{files: files, db: db, changedDirs: map[ashlar.Inode]bool{}}, nil
}

func (x *index) close() error {
	defer x.files.discard()
	return x.db.Close()
}

func key(table byte, ino ashlar.Inode, suffix ...uint64) []byte {
	k := binary.BigEndian.AppendUint64(append(make([]byte, 0, 9+8*len(suffix)), table), uint64(ino))
	for _, n := range suffix {
		k = binary.BigEndian.AppendUint64(k, n)
	}
	return k
}

func nameKey(dir ashlar.Inode, name string) []byte { return append(key(tableNames, dir), name...) }

// add applies the next record of the chain. The records of deleted inodes stay, because a clone may need them.
func (x *index) add(it *item) error {
	x.sequence++
	if it.sequence, it.sourceBefore = x.sequence, x.sequence; it.Older {
		it.sourceBefore = x.backupStart
	}
	value := it.encode()
	switch it.Kind {
	case stream.Create:
		x.put(key(tableInodes, it.Inode, slotCreate), value)
		x.addName(it, value)
		if x.incremental && it.Type == ashlar.TypeFile { // a rollback brings deleted inodes back
			x.zeroFrom(it, 0)
		}
	case stream.Link, stream.Unlink:
		x.addName(it, value)
	case stream.Resize:
		x.put(key(tableInodes, it.Inode, slotResize), value)
		x.zeroFrom(it, it.Size)
	case stream.Data, stream.Zero, stream.Clone, stream.Unreadable:
		x.put(key(tableInodes, it.Inode, slotContent+it.Offset, it.sequence), value)
		x.hasClones = x.hasClones || it.Kind == stream.Clone
	case stream.Attributes:
		x.put(key(tableInodes, it.Inode, slotAttributes), value)
	case stream.MoreXattrs:
		x.put(key(tableInodes, it.Inode, slotAttributes+min(max(it.At.Offset, 1), slotContent-slotAttributes-1)), value)
	}
	if x.batched < batchBytes {
		return nil
	}
	return x.flush()
}

func (x *index) addName(it *item, value []byte) {
	if x.incremental = x.incremental || it.Kind == stream.Unlink; x.incremental {
		x.put(nameKey(it.Dir, it.Name), value)
		x.changedDirs[it.Dir] = true
	}
	if it.Kind == stream.Unlink {
		return
	}
	x.put(key(tableEntries, it.Dir, it.sequence), value)
	if it.Type == ashlar.TypeDir {
		x.put(key(tableParents, it.Inode), value)
	}
}

// zeroFrom records that a record discards the data of its file from an offset on.
func (x *index) zeroFrom(it *item, offset uint64) {
	zero := item{Record: stream.Record{Kind: stream.Zero, Offset: offset, Size: endless}, sequence: it.sequence}
	x.put(key(tableInodes, it.Inode, slotContent+offset, it.sequence), zero.encode())
}

func (x *index) addBlocks(segment uint32, blocks []block) {
	c := wire.Encoder(nil)
	codeBlocks(c, &blocks)
	x.put(key(tableBlocks, ashlar.Inode(segment)), c.Bytes())
}

func (x *index) put(k, value []byte) {
	x.batch = append(x.batch, sorted.Op{Key: k, Value: value})
	x.batched += len(k) + len(value)
}

// flush makes the added records visible.
func (x *index) flush() error {
	batch := x.batch
	x.batch, x.batched = nil, 0
	return x.db.Apply(batch)
}

func (x *index) blocks(segment uint32) (blocks []block, err error) {
	b, _, err := x.db.Get(key(tableBlocks, ashlar.Inode(segment)))
	if err != nil {
		return nil, err
	}
	c := wire.Decoder(b)
	codeBlocks(c, &blocks)
	return blocks, c.Finish()
}

// get returns nil if the key does not exist.
func (x *index) get(k []byte) (*item, error) {
	b, ok, err := x.db.Get(k)
	if err != nil || !ok {
		return nil, err
	}
	return decodeItem(b)
}

// entries calls f for the entries of a directory, in the order in which they were stored. f may use the index.
func (x *index) entries(dir ashlar.Inode, f func(*item) error) error {
	c := x.scan(tableEntries, dir, 0)
	for e := c.peek(); e != nil; e = c.advance() {
		if x.changedDirs[dir] {
			if last, err := x.get(nameKey(dir, e.Name)); err != nil {
				return err
			} else if last != nil && last.sequence != e.sequence {
				continue
			}
		}
		if err := f(e); err != nil {
			return err
		}
	}
	return c.err
}

// cursor reads a range of keys in batches. It ends early if err is set.
type cursor struct {
	db        sorted.Store
	next, end []byte // next is nil after the last batch
	items     []*item
	err       error
}

// scan returns the records of an inode in a table, from a suffix on.
func (x *index) scan(table byte, ino ashlar.Inode, from uint64) *cursor {
	return &cursor{db: x.db, next: key(table, ino, from), end: key(table, ino, 1<<64-1)}
}

// peek returns the current record, or nil at the end.
func (c *cursor) peek() *item {
	if len(c.items) == 0 && c.next != nil {
		c.fill()
	}
	if len(c.items) == 0 {
		return nil
	}
	return c.items[0]
}

// advance moves to the next record, and returns it.
func (c *cursor) advance() *item {
	c.items = c.items[1:]
	return c.peek()
}

func (c *cursor) fill() {
	from := c.next
	c.next = nil
	err := c.db.Scan(from, c.end, func(k, value []byte) bool {
		if len(c.items) == scanBatch {
			c.next = bytes.Clone(k)
			return false
		}
		var it *item
		it, c.err = decodeItem(bytes.Clone(value))
		c.items = append(c.items, it)
		return c.err == nil
	})
	if c.err = errors.Join(c.err, err); c.err != nil {
		c.items, c.next = nil, nil
	}
}
