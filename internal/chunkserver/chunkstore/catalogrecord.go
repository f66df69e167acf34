package chunkstore

import (
	"math/bits"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A body of the catalog's log is a kind u8 and, in the encoding of package wire
// (docs/internals/format/catalog.md):
//
//	4 state     memory text, as in the boot record of the dirty marks; catalog u64, tables u64, frame u32
//	5 chunk     name, row
//	6 in doubt  name
//	7 removed   name
//	8 deletion  name, epoch u64
//	9 group     group u32, horizon u64, rebuilt in u64, unproven bool, unlisted 4 u64, list of epoch u64 and count u32
//
// A name is group u32, layer u64, index u32. Later bodies replace earlier ones. Kinds 1 to 3 are those
// of the inventory of releases 0.6.0 to 0.8.0, which is read at an upgrade:
//
//	1 opening   memory text
//	2 chunk     name, epoch u64, durable bool, partial bool, list of written u32 and versions u32
//	3 removal   name
const (
	inventoryOpening = 1
	inventoryChunk   = 2
	inventoryRemoval = 3

	recordState    = 4
	recordChunk    = 5
	recordInDoubt  = 6
	recordRemoved  = 7
	recordDeletion = 8
	recordGroup    = 9

	// recordPendingBounds directly precedes the row of its chunk, and has the bounds that include
	// unsynced writes. Its field durable says that the row is partial only because the chunk
	// is new. For older releases, that row replaces it.
	recordPendingBounds = inventoryChunk

	// pagesMost is how many pages of records the largest chunk has.
	pagesMost = 1 + (regionsMost-firstPage+perPage-1)/perPage
)

// catalogRecord is one body of the log.
type catalogRecord struct {
	kind byte

	state catalogState
	key   Key
	row   row
	epoch ashlar.Epoch // of a deletion
	group groupState   // of key.Group
}

// catalogState ties a log to an opening of the disk and to its tables.
type catalogState struct {
	memory string
	id     uint64
	tables tablesStamp // zero if there are none
}

// groupState is what the log has about a group.
type groupState struct {
	// horizon is the epoch above which all changes and deletions are known.
	horizon ashlar.Epoch
	// rebuiltIn is the group's epoch when its last rebuild from the files began.
	rebuiltIn ashlar.Epoch
	// unproven says that the group was rebuilt, and not compared with other replicas since.
	unproven bool
	// unlisted has a bit for each directory that may have files which the catalog lacks.
	unlisted [fanout / 64]uint64
	deleted  []deletedIn // in order
}

// deletedIn counts the remembered deletions of one epoch.
type deletedIn struct {
	epoch ashlar.Epoch
	count uint32
}

func (r *catalogRecord) fields(c *wire.Codec) {
	wire.U8(c, &r.kind)
	switch r.kind {
	case inventoryOpening:
		wire.Text(c, &r.state.memory, bootIDMax)
	case inventoryChunk:
		r.key.fields(c)
		r.row.inventoryFields(c)
	case recordState:
		wire.Text(c, &r.state.memory, bootIDMax)
		wire.U64(c, &r.state.id)
		r.state.tables.fields(c)
	case recordChunk:
		r.key.fields(c)
		r.row.fields(c)
	case inventoryRemoval, recordInDoubt, recordRemoved:
		r.key.fields(c)
	case recordDeletion:
		r.key.fields(c)
		wire.U64(c, &r.epoch)
	case recordGroup:
		wire.U32(c, &r.key.Group)
		r.group.fields(c)
	default:
		c.Fail("the disk's catalog has a record of the unknown kind %d", r.kind)
	}
}

func (k *Key) fields(c *wire.Codec) {
	wire.U32(c, &k.Group)
	wire.U64(c, &k.Layer)
	wire.U32(c, &k.Index)
}

func (r *row) fields(c *wire.Codec) {
	wire.U64(c, &r.epoch)
	wire.U64(c, &r.header)
	wire.U64(c, &r.opening)
	wire.U64(c, &r.modified)
	wire.Bool(c, &r.durable)
	wire.Bool(c, &r.partial)
	wire.Bool(c, &r.unread)
	wire.Bool(c, &r.missing)
	wire.List(c, &r.synced, pagesMost, func(c *wire.Codec, t *tally) {
		wire.U32(c, &t.written)
		wire.U32(c, &t.versions)
		wire.U16(c, &t.blocks)
	})
	hasStripe := r.stripe != stripeRow{}
	if c.More() || len(r.digests) > 0 || r.truncation != nil || r.blockMap != "" || hasStripe {
		wire.U64s(c, &r.digests, pagesMost)
	}
	if c.More() {
		r.truncation = new(wire.Truncation)
	}
	if r.truncation != nil {
		r.truncation.Fields(c)
	} else if r.blockMap != "" || hasStripe {
		new(wire.Truncation).Fields(c)
	}
	if c.More() || r.blockMap != "" || hasStripe {
		wire.Text(c, (*string)(&r.blockMap), blockMapMax)
	}
	if c.More() || hasStripe {
		r.stripe.fields(c)
	}
}

// inventoryFields reads a record of an older release. Until the file is read, every written region
// counts as full.
func (r *row) inventoryFields(c *wire.Codec) {
	r.unread = true
	wire.U64(c, &r.epoch)
	wire.Bool(c, &r.durable)
	wire.Bool(c, &r.partial)
	wire.List(c, &r.synced, pagesMost, func(c *wire.Codec, t *tally) {
		wire.U32(c, &t.written)
		wire.U32(c, &t.versions)
		t.blocks = uint16(bits.OnesCount32(t.written) * perRegion)
	})
}

func (g *groupState) fields(c *wire.Codec) {
	wire.U64(c, &g.horizon)
	wire.U64(c, &g.rebuiltIn)
	wire.Bool(c, &g.unproven)
	for i := range g.unlisted {
		wire.U64(c, &g.unlisted[i])
	}
	wire.List(c, &g.deleted, deletionEpochsMax, func(c *wire.Codec, d *deletedIn) {
		wire.U64(c, &d.epoch)
		wire.U32(c, &d.count)
	})
}

// encodeFields returns what a function writes to a codec.
func encodeFields(fields func(*wire.Codec)) []byte {
	c := wire.Encoder(make([]byte, 0, 80))
	fields(c)
	return c.Bytes()
}

// decodeFields has a function read all of b.
func decodeFields(b []byte, fields func(*wire.Codec)) error {
	c := wire.Decoder(b)
	fields(c)
	return c.Finish()
}

// stateRecord encodes the state of the catalog. v.mu must be held.
func (v *catalog) stateRecord() []byte {
	r := catalogRecord{kind: recordState, state: catalogState{memory: v.memory, id: v.id}}
	if v.tables != nil {
		r.state.tables = v.tables.stamp
	}
	return encodeFields(r.fields)
}

// record encodes an entry. catalog.mu must be held.
func (e *entry) record() []byte {
	r := catalogRecord{kind: recordInDoubt, key: e.key}
	switch e.state {
	case live:
		r.kind, r.row = recordChunk, e.row
		r.row.partial = e.partial || e.age != established
	case removed:
		r.kind = recordRemoved
	case released, vacant:
	}
	c := wire.Encoder(make([]byte, 0, 64+10*len(e.synced)+8*len(e.digests)))
	r.fields(c)
	return c.Bytes()
}

func deletionRecord(c groupChange) []byte {
	r := catalogRecord{kind: recordDeletion, key: Key{c.group, c.Layer, c.Index}, epoch: c.Epoch}
	return encodeFields(r.fields)
}

// groupRecord encodes the state of a group. v.mu must be held.
func (v *catalog) groupRecord(g ashlar.PGID) []byte {
	r := catalogRecord{kind: recordGroup, key: Key{Group: g}, group: v.groups[g].groupState}
	return encodeFields(r.fields)
}
