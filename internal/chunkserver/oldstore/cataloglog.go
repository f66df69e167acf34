package oldstore

import (
	"cmp"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/header"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kinds of records in the log of a catalog. An inventory has only the first three.
const (
	inventoryStart = 1 + iota
	inventoryChunk
	inventoryRemoval
	logState
	logChunk
	logInDoubt
	logRemoval
	logDeletion
	logGroup
)

const logStart = 72

// bound is what a page of records has at least. Both fields only grow while the chunk exists.
type bound struct {
	// written has a bit for each record that is not blank, and versions is the sum of their versions.
	written, versions uint32
}

// row is what a catalog has about a chunk.
type row struct {
	// changed is at least the epoch of the last change, or 0 if that is unknown.
	changed ashlar.Epoch
	// modified is the time of the last write in seconds since 1970, or 0.
	modified uint64
	bounds   []bound
	// blocks is the number of blocks with data.
	blocks uint32
	stripe wire.StripeID
	// durable says that the file's name was synced, partial that the file may be ahead of the bounds, and unread
	// that they may even lack synced records.
	durable, partial, unread bool
}

func (r *row) decode(c *wire.Codec) {
	var content ashlar.Epoch
	wire.U64(c, &content)
	wire.U64(c, &r.changed)
	wire.U64(c, new(uint64)) // the opening
	wire.U64(c, &r.modified)
	for _, flag := range []*bool{&r.durable, &r.partial, &r.unread, new(bool)} {
		wire.Bool(c, flag)
	}
	wire.List(c, &r.bounds, pagesMax, func(c *wire.Codec, b *bound) {
		b.decode(c)
		var blocks uint16
		wire.U16(c, &blocks)
		r.blocks += uint32(blocks)
	})
	r.changed = max(r.changed, content)
	// Each later release has added a field.
	if c.More() {
		wire.U64s(c, new([]uint64), pagesMax) // the content digests
	}
	if c.More() {
		wire.Fixed(c, make([]byte, 33)) // the last truncation
	}
	if c.More() {
		wire.Text(c, new(string), math.MaxUint16) // the block map
	}
	if c.More() {
		var unfinished bool
		r.stripe.Fields(c)
		wire.U16(c, new(uint16)) // the number of cold blocks
		if wire.Bool(c, &unfinished); unfinished {
			new(wire.StripeID).Fields(c)
		}
	}
}

func (r *row) decodeFromInventory(c *wire.Codec) {
	r.unread = true
	wire.U64(c, &r.changed)
	wire.Bool(c, &r.durable)
	wire.Bool(c, &r.partial)
	wire.List(c, &r.bounds, pagesMax, func(c *wire.Codec, b *bound) { b.decode(c) })
}

func (b *bound) decode(c *wire.Codec) {
	wire.U32(c, &b.written)
	wire.U32(c, &b.versions)
}

// catalogGroup is what a catalog has about a group.
type catalogGroup struct {
	// horizon is the epoch after which the catalog knows all changes.
	horizon ashlar.Epoch
	// rebuilt says that the catalog was rebuilt from the files, and not compared with another replica since.
	rebuilt bool
	// unlisted has a bit for each directory whose files the catalog may lack.
	unlisted [directories / 64]uint64
}

func (g *catalogGroup) decode(c *wire.Codec) {
	wire.U64(c, &g.horizon)
	wire.U64(c, new(uint64)) // the epoch of the rebuild
	wire.Bool(c, &g.rebuilt)
	for i := range g.unlisted {
		wire.U64(c, &g.unlisted[i])
	}
	wire.List(c, new([][12]byte), math.MaxUint16, func(c *wire.Codec, deletions *[12]byte) { wire.Fixed(c, deletions[:]) })
}

// catalogLog is the content of the log of a catalog, or of an inventory.
type catalogLog struct {
	// hasState says that the records are there with which the file was created. damaged says that the disk
	// should have a log, but that is unusable.
	hasState, damaged, isInventory bool

	cache         string // the page cache identity
	id            uint64
	tablesID      uint64 // 0 without tables
	tablesFrame   uint32
	last, lastAny uint32 // the last frame before a gap, and the last of all

	// rows has nil for the chunks that were removed, or whose names are in doubt.
	rows      map[Key]*row
	inDoubt   map[Key]bool
	deletions map[Key]ashlar.Epoch
	groups    map[ashlar.PGID]catalogGroup
	// unsynced has the bounds that count only while the page cache survives.
	unsynced map[Key][]cell
	// tail has the durable chunks in the frames after the last gap.
	tail map[Key]*row
}

func newCatalogLog() *catalogLog {
	return &catalogLog{rows: map[Key]*row{}, inDoubt: map[Key]bool{}, deletions: map[Key]ashlar.Epoch{}, groups: map[ashlar.PGID]catalogGroup{}, unsynced: map[Key][]cell{}}
}

// readCatalogLog reads the log or the inventory, which must reach a frame unless that is 0. If it is damaged,
// the result omits the entries that the damage may have outdated.
func (d *Disk) readCatalogLog(m *marks, frame uint32) (*catalogLog, error) {
	name, magic := "catalog.log", "ASHLCTLG"
	if d.catalogID == 0 {
		if name, magic = "inventory", "ASHLINVT"; !d.hasInventory {
			return newCatalogLog(), nil
		}
	}
	l, unusable := newCatalogLog(), newCatalogLog()
	unusable.damaged = true
	b, err := d.config.read(name)
	if err == nil {
		err = l.decode(b, expected(magic, 1, d.Cluster), name)
	}
	if ashlar.KindOf(err) == ashlar.Version {
		return nil, err
	}
	reaches := func(last uint32) bool {
		return (frame == 0 || !precedes(last, frame)) && (m.catalogID != d.catalogID || m.catalogFrame == 0 || !precedes(last, m.catalogFrame))
	}
	switch {
	case err != nil, !l.hasState, l.id != d.catalogID, !reaches(l.lastAny):
		return unusable, nil
	case !reaches(l.last):
		for k := range l.tail { // a missing file of these must not read as a hole (I-15)
			unusable.rows[k] = unreadRow()
		}
		return unusable, nil
	}
	l.isInventory = d.catalogID == 0
	return l, nil
}

// unreadRow returns the row of a chunk of which only the name is known.
func unreadRow() *row { return &row{durable: true, partial: true, unread: true} }

func (l *catalogLog) decode(b []byte, want header.Header, name string) error {
	_, err := header.Decode(b, want, name)
	if err != nil || len(b) < logStart || checksum.Of(b[64:68]) != le.Uint32(b[68:]) {
		return cmp.Or(err, corrupt(name, "the header is truncated, or has a wrong checksum"))
	}
	first, pending := true, map[Key][]cell{}
	eachFrame(b[logStart:], le.Uint32(b[64:]), func(f frame) {
		if !first && f.number != l.lastAny+1 || f.afterGap && l.tail == nil {
			l.tail = map[Key]*row{}
		}
		if first, l.lastAny = false, f.number; l.tail == nil {
			l.last = f.number
		}
		for _, record := range f.records {
			err = cmp.Or(err, decode(record, func(c *wire.Codec) { l.apply(c, pending) }))
		}
	})
	return err
}

// apply applies a record. After a gap it notes only that a file may have been touched. pending has the unsynced
// bounds that await their row.
func (l *catalogLog) apply(c *wire.Codec, pending map[Key][]cell) {
	var kind byte
	var k Key
	wire.U8(c, &kind)
	to, r := l, new(row)
	if l.tail != nil {
		to = newCatalogLog()
	}
	switch kind {
	case inventoryStart, logState:
		to.decodeState(c, kind)
	case logGroup:
		var g catalogGroup
		wire.U32(c, &k.Group)
		g.decode(c)
		to.groups[k.Group] = g
	case inventoryChunk:
		k.decode(c)
		r.decodeFromInventory(c)
		to.rows[k], pending[k] = r, nil
		for page, b := range r.bounds {
			pending[k] = append(pending[k], cell{bound: b, page: page})
		}
	case logChunk:
		k.decode(c)
		r.decode(c)
		to.rows[k], to.unsynced[k], to.inDoubt[k] = r, pending[k], false
		if delete(pending, k); l.tail != nil && r.durable {
			l.tail[k] = r
		}
	case logDeletion:
		var epoch ashlar.Epoch
		k.decode(c)
		wire.U64(c, &epoch)
		to.deletions[k] = max(to.deletions[k], epoch)
	case inventoryRemoval, logInDoubt, logRemoval:
		k.decode(c)
		l.rows[k], l.unsynced[k], l.inDoubt[k] = nil, nil, kind == logInDoubt || l.tail != nil
		delete(l.tail, k)
	default:
		c.Fail("a record has the unknown kind %d", kind)
	}
}

func (l *catalogLog) decodeState(c *wire.Codec, kind byte) {
	l.hasState = true
	if wire.Text(c, &l.cache, math.MaxUint16); kind == logState {
		wire.U64(c, &l.id)
		wire.U64(c, &l.tablesID)
		wire.U32(c, &l.tablesFrame)
	}
}
