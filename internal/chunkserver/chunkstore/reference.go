package chunkstore

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A chunk references at most one stripe, which has the bytes of its cold blocks. The reference is in the catalog's row,
// and in the chunk file just before the data. The row counts if it has one. Every block from a stripe is verified against
// its record, so a wrong reference causes damage, and never wrong data (I-15).

// referenceSize is the space for the reference in a chunk file. It usually occupies only the first page.
const referenceSize = 2 * pageSize

var referenceMagic = []byte("ASHLSREF")

func referenceOff(chunkSize uint32) int64 { return dataOff(chunkSize) - referenceSize }

// reference is a chunk's reference. It is immutable.
type reference struct {
	wire.StripeRef
	// inFile is the stripe that the chunk file names. It differs from ID if that copy is damaged or outdated.
	inFile wire.StripeID
	// released has a bit for each region whose data was punched out. Like data, it shows that a blank record was lost (I-11).
	released [regionsMost / 8]byte
	// salt and versions replace the evidence that the released data would give about the records. versions has the
	// low bits of each record's version before the last release, or 0.
	salt     uint32
	versions []uint16
}

var noReference = new(reference)

func (r *reference) wasReleased(region int) bool { return r.released[region/8]>>(region%8)&1 != 0 }

func (r *reference) fields(c *wire.Codec) {
	r.StripeRef.Fields(c)
	wire.Fixed(c, r.released[:])
	wire.U32(c, &r.salt)
	wire.List(c, &r.versions, regionsMost, wire.U16[uint16])
}

// successor returns the reference that replaces r.
func (r *reference) successor(to wire.StripeRef) reference {
	if r.ID == to.ID && len(to.Layout) == 0 {
		to.Layout = r.Layout
	}
	return reference{StripeRef: to, released: r.released, versions: r.versions}
}

func (r *reference) setReleased(region int) { r.released[region/8] |= 1 << (region % 8) }

// withoutLeftovers returns r without the released regions that have no record, or nil if there are none. A power loss
// during a copy of cold blocks leaves these. A rebuild of the catalog would take their records for lost.
func (r *reference) withoutLeftovers(regs []region) *reference {
	next := *r
	for i := range regs {
		if regs[i].version == 0 && regs[i].states == 0 {
			next.released[i/8] &^= 1 << (i % 8)
		}
	}
	if next.released == r.released {
		return nil
	}
	return &next
}

// missedWritesMax bounds the writes that an outdated record can lack. A larger difference means that it has wrapped around.
const missedWritesMax = 16

// outdates reports whether a record is older than a release of its region. It may then lack cold blocks.
func (r *reference) outdates(index int, record *region) bool {
	if index >= len(r.versions) || r.versions[index] == 0 || record.cold != 0 {
		return false
	}
	missed := r.versions[index] - uint16(record.version)
	return missed > 0 && missed <= missedWritesMax
}

// encode returns whole pages: the magic, the length and CRC-32C of the fields, and the fields.
func (r *reference) encode() []byte {
	le, body := binary.LittleEndian, encodeFields(r.fields)
	b := le.AppendUint32(le.AppendUint32(bytes.Clone(referenceMagic), uint32(len(body))), checksum.Of(body))
	b = append(b, body...)
	return append(b, make([]byte, -len(b)&(pageSize-1))...)
}

// decodeReference returns noReference unless b has an intact reference.
func decodeReference(b []byte) *reference {
	le := binary.LittleEndian
	b, ok := bytes.CutPrefix(b, referenceMagic)
	if !ok || len(b) < 8 || uint64(le.Uint32(b)) > uint64(len(b)-8) {
		return noReference
	}
	r, body := new(reference), b[8:][:le.Uint32(b)]
	if checksum.Of(body) != le.Uint32(b[4:]) || decodeFields(body, r.fields) != nil || r.ID.IsZero() {
		return noReference
	}
	r.inFile = r.ID
	return r
}

// readReference reads the reference in a chunk file.
func readReference(f io.ReaderAt, chunkSize uint32) (*reference, error) {
	b, err := readPart(f, referenceOff(chunkSize), pageSize)
	if r := decodeReference(b); err != nil || r != noReference || !bytes.HasPrefix(b, referenceMagic) {
		return r, err
	}
	b, err = readPart(f, referenceOff(chunkSize), referenceSize)
	return decodeReference(b), err
}

// loadReference combines the reference in a chunk's file with its row. An error says that neither is known.
func loadReference(d *Disk, k Key, f io.ReaderAt, chunkSize uint32) (*reference, error) {
	listed, known := d.catalog.stripeOf(k)
	if listed == (stripeRow{}) && (known || !StripesEnabled(d)) {
		return noReference, nil
	}
	r, err := readReference(f, chunkSize)
	if listed.id.IsZero() || listed.id == r.ID {
		return r, err
	}
	newer := *r
	newer.StripeRef = wire.StripeRef{ID: listed.id}
	return &newer, nil
}

// reference returns the reference of an opened chunk, or noReference.
func (c *chunk) reference(d *Disk) *reference {
	if r := c.ref.Load(); r != nil {
		return r
	}
	r, err := loadReference(d, c.key, c.f, c.hdr.size)
	if err != nil || c.ref.CompareAndSwap(nil, r) { // a read error may pass
		return r
	}
	return c.ref.Load()
}

// verifyReference restores a damaged reference in a chunk's file from its row. The row has no layout, so the next audit
// rewrites the reference. That fails while the chunk has lost blocks.
func (c *chunk) verifyReference(d *Disk) {
	if !HasStripe(d, c.key) {
		return
	}
	c.wmu.Lock()
	defer c.wmu.Unlock()
	known := *c.reference(d)
	stored, _ := readReference(c.f, c.hdr.size)
	if stored.ID == known.ID {
		return
	}
	known.inFile = stored.ID
	c.ref.Store(&known)
	if d.catalog.markUnfinished(c.entry); !stored.ID.IsZero() || c.headless || c.isUnlinked(d) {
		return
	}
	defer c.keepModTime(d)()
	if d.markDirty(c) == nil && c.writeReference(d, known) == nil { // otherwise the audit tries again, or the disk has failed
		_ = syncFile(d, c.f)
	}
}

// cleanReference durably applies withoutLeftovers to a chunk that was compared with the other replicas. c.wmu must be held.
func (c *chunk) cleanReference(d *Disk, regs []region) error {
	next := c.reference(d).withoutLeftovers(regs)
	if next == nil {
		return nil
	}
	defer c.keepModTime(d)()
	if err := d.markDirty(c); err != nil {
		return err
	}
	if err := c.setReference(d, *next); err != nil {
		return err
	}
	return syncFile(d, c.f)
}

// findData is findDataAt for a region of an opened chunk. Released data counts too.
func (c *chunk) findData(d *Disk, region int) (bool, error) {
	if c.reference(d).wasReleased(region) {
		return true, nil
	}
	return findDataAt(c.f, c.at(region*perRegion))
}

// setReference makes a chunk reference a stripe. The stripe must have all blocks that are cold, also according to
// the records on stable storage. The row is durable afterwards, and the file's copy after its next sync.
// c.wmu must be held, and the chunk must be marked dirty.
func (c *chunk) setReference(d *Disk, next reference) error {
	if err := EnableStripes(d); err != nil {
		return err
	}
	old := c.reference(d)
	if err := d.catalog.beginReference(c.entry, next.ID, old.inFile); err != nil {
		return err
	}
	return c.writeReference(d, next)
}

// writeReference writes a reference that the row names into the file. c.wmu must be held, and the chunk must be marked dirty.
func (c *chunk) writeReference(d *Disk, next reference) error {
	next.salt = c.salt
	unwritten := next
	unwritten.inFile = wire.StripeID{}
	c.ref.Store(&unwritten)
	if _, err := c.f.WriteAt(next.encode(), referenceOff(c.hdr.size)); err != nil {
		return d.ioErr("write stripe reference of", c.key, err)
	}
	next.inFile = next.ID
	c.ref.Store(&next)
	return nil
}

// removeReference durably ends a chunk file's reference. No record on stable storage may have a cold or unresolved block.
// c.wmu must be held, and the chunk must be marked dirty.
func (c *chunk) removeReference(d *Disk) error {
	if err := c.f.PunchHole(referenceOff(c.hdr.size), referenceSize); err != nil {
		return d.ioErr("remove stripe reference of", c.key, err)
	}
	if err := syncFile(d, c.f); err != nil {
		return err
	}
	c.ref.Store(noReference)
	d.catalog.endReference(c.entry, wire.StripeID{}, 0)
	return nil
}

func syncFile(d *Disk, f vfs.File) error {
	if err := f.Sync(); err != nil {
		return d.lose(err)
	}
	return nil
}

// EnableStripes durably keeps releases before 0.15.0 from opening a disk. It precedes the first reference or shard.
func EnableStripes(d *Disk) error { return setStripesFeature(d, true) }

// DisableStripes undoes EnableStripes, unless a chunk has a reference. The disk must have no shards.
func DisableStripes(d *Disk) error {
	for _, g := range d.catalog.groupIDs() {
		used := false
		err := d.catalog.eachSurveyedRow(g, func(r *namedRow) { used = used || r.unsure || r.stripe != stripeRow{} })
		if err != nil || used {
			return err
		}
	}
	if err := d.catalog.syncProofs(); err != nil {
		return err
	}
	return setStripesFeature(d, false)
}

// StripesEnabled reports whether the disk may have references or shards.
func StripesEnabled(d *Disk) bool { return d.groups.stripes.Load() }

func setStripesFeature(d *Disk, on bool) error {
	if err := d.Failed(); err != nil {
		return err
	}
	s := d.groups
	s.order.Lock()
	defer s.order.Unlock()
	if s.wantStripes == on {
		return nil
	}
	s.wantStripes = on
	if err := s.rewrite(); err != nil {
		s.wantStripes = !on
		return ashlar.E("update the features of", ashlar.KindOf(err), d.dir, err)
	}
	return nil
}
