package store

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Txn is changes of one group that take effect together, in order. It can be committed once. The data
// passed to it must not change until Commit returns.
//
// Changing the contents of a layer that does not exist creates it as a bottom layer.
type Txn struct {
	Group ashlar.PGID
	// Mark is the group's version, for the change list. With the zero version, the list omits the transaction.
	Mark extent.Version
	// Claim says how much of the disk's reserve the transaction may use.
	Claim Claim
	// Time is the time of the extents that are added next, in seconds since 1970, or 0 for now.
	Time uint32

	ops []op
	err error
}

// opKind is the kind of a change. The values are stored.
type opKind uint8

const (
	opExtent opKind = iota
	opSetLayer
	opDeleteLayer
	opMerge
	opSetValue
	opForgetChanges
	opDeleteGroup
	opAdopt
)

// op is one change. Each kind uses some of the fields.
type op struct {
	kind  opKind
	layer ashlar.LayerID

	extent extent.Extent
	blocks []byte // of the extent, until they are written

	record          index.Record // for opMerge and opForgetChanges, only its Version
	lower, survivor ashlar.LayerID
	name, value     string
	adoption        *adoption
}

// Write stores data at a block boundary, within one chunk. Zeros complete its last block. crcs has the
// verified CRC-32C of each whole block, or is nil.
func (t *Txn) Write(layer ashlar.LayerID, position uint64, data []byte, crcs []uint32, v extent.Version) {
	t.addBlocks(layer, extent.Extent{Start: position, Version: v}, data, crcs)
}

// WriteMissing records that this disk lacks the bytes of a version. It keeps data for a salvage instead.
func (t *Txn) WriteMissing(layer ashlar.LayerID, position uint64, data []byte, v extent.Version) {
	t.addBlocks(layer, extent.Extent{Start: position, Version: v, Kind: extent.Missing}, data, nil)
}

// WriteCold records that a stripe has size bytes of a version, with the checksums of their blocks.
func (t *Txn) WriteCold(layer ashlar.LayerID, position, size uint64, stripe string, sums extent.Sums, v extent.Version) {
	e := extent.Extent{Start: position, End: position + extent.RoundUp(size), Version: v, Kind: extent.Cold, Stripe: stripe, Sums: slices.Clone(sums)}
	if e.Pad = uint16(e.Size() - size); size > extent.DataMax || !extent.WithinChunk(e.Start, e.End) || len(sums) != e.Blocks()*extent.SumSize || stripe == "" {
		t.fail(fmt.Errorf("cannot record %d cold bytes at position %d: they need a stripe and checksums, and the limits of a write apply", size, position))
		return
	}
	t.addExtent(layer, e, nil)
}

func (t *Txn) addBlocks(layer ashlar.LayerID, e extent.Extent, data []byte, crcs []uint32) {
	size := uint64(len(data))
	e.End = e.Start + extent.RoundUp(size)
	if size == 0 || size > extent.DataMax || !extent.WithinChunk(e.Start, e.End) {
		t.fail(fmt.Errorf("cannot write %d bytes at position %d: data must start at a block boundary, stay in one chunk, and have 1 to %d bytes", size, e.Start, extent.DataMax))
		return
	}
	if e.Pad = uint16(e.Size() - size); e.Pad > 0 {
		data = append(data[:size:size], make([]byte, e.Pad)...)
	}
	e.Sums = extent.Sum(data, crcs[:min(len(crcs), int(size/extent.BlockSize))])
	t.addExtent(layer, e, data)
}

func (t *Txn) addExtent(layer ashlar.LayerID, e extent.Extent, blocks []byte) {
	e.Time = t.Time
	t.ops = append(t.ops, op{layer: layer, extent: e, blocks: blocks})
}

func (t *Txn) fail(err error) { t.err = errors.Join(t.err, err) }

// Zero makes a range read as zeros. It can start at any byte, and must end at a block boundary. A
// truncation ends at extent.Endless.
func (t *Txn) Zero(layer ashlar.LayerID, start, end uint64, v extent.Version) {
	if start >= end || end > extent.Endless || end%extent.BlockSize != 0 {
		t.fail(fmt.Errorf("cannot zero [%d, %d): the range must not be empty, and must end at a block boundary", start, end))
		return
	}
	t.addExtent(layer, extent.Extent{Start: start, End: end, Version: v, Kind: extent.Zero}, nil)
}

// MarkMissing records that this disk lacks the bytes of a version, for whole blocks of one chunk.
func (t *Txn) MarkMissing(layer ashlar.LayerID, start, end uint64, v extent.Version) {
	if !extent.WithinChunk(start, end) {
		t.fail(fmt.Errorf("the range [%d, %d) is not whole blocks of one chunk", start, end))
		return
	}
	t.addExtent(layer, extent.Extent{Start: start, End: end, Version: v, Kind: extent.Missing}, nil)
}

// Erase removes the extents in whole blocks, so that the layer's parent shows there. One checkpoint removes
// them all, so the caller must bound their number.
func (t *Txn) Erase(layer ashlar.LayerID, start, end uint64) {
	if start >= end || end > extent.Endless || (start|end)%extent.BlockSize != 0 {
		t.fail(fmt.Errorf("cannot erase [%d, %d): the range must be whole blocks", start, end))
		return
	}
	t.addExtent(layer, extent.Extent{Start: start, End: end, Kind: extent.Erased}, nil)
}

// SetLayer creates a layer, or changes its record. If the record has no family, the layer keeps its own,
// takes its parent's, or starts a new one. To freeze a layer, create its children.
func (t *Txn) SetLayer(layer ashlar.LayerID, r index.Record) {
	t.ops = append(t.ops, op{kind: opSetLayer, layer: layer, record: r})
}

// DeleteLayer deletes a layer, if it exists. Its children then fail to read what they have inherited, so
// the caller must not use its ID again.
func (t *Txn) DeleteLayer(layer ashlar.LayerID) {
	t.ops = append(t.ops, op{kind: opDeleteLayer, layer: layer})
}

// Merge joins a layer and its parent. The survivor is one of the two. It keeps its attributes, reads what
// upper has read, and lies on the parent of lower. The other layer is deleted, and the caller must give
// its children a new parent.
func (t *Txn) Merge(lower, upper, survivor ashlar.LayerID, v extent.Version) {
	t.ops = append(t.ops, op{kind: opMerge, layer: upper, lower: lower, survivor: survivor, record: index.Record{Version: v}})
}

// SetValue stores a value of the group, such as its configuration or the result of a write. An empty value deletes it.
func (t *Txn) SetValue(name, value string) {
	t.ops = append(t.ops, op{kind: opSetValue, name: name, value: value})
}

// ForgetChanges lets the group's change list drop the changes up to a mark.
func (t *Txn) ForgetChanges(upTo extent.Version) {
	t.ops = append(t.ops, op{kind: opForgetChanges, record: index.Record{Version: upTo}})
}

// DeleteGroup deletes the group with everything in it. It must be the transaction's only change.
func (t *Txn) DeleteGroup() { t.ops = append(t.ops, op{kind: opDeleteGroup}) }

// append appends the transaction's record. It sets the offsets of the blocks that the record contains,
// counted from the start of b.
func (t *Txn) append(b []byte) []byte {
	b = t.Mark.Append(coding.AppendUints(b, recordTxn, uint64(t.Group)))
	for i := range t.ops {
		o := &t.ops[i]
		switch b = coding.AppendUints(b, uint64(o.kind), uint64(o.layer)); o.kind {
		case opExtent:
			if b = o.extent.Append(coding.AppendUints(b, o.extent.End)); o.extent.InJournal() {
				o.extent.Offset = uint64(len(b))
				b = append(b, o.blocks...)
			}
		case opSetLayer:
			b = o.record.Append(b)
		case opMerge:
			b = o.record.Version.Append(coding.AppendUints(b, uint64(o.lower), uint64(o.survivor)))
		case opSetValue:
			b = coding.AppendBytes(coding.AppendBytes(b, o.name), o.value)
		case opForgetChanges:
			b = o.record.Version.Append(b)
		case opAdopt:
			b = o.adoption.append(b)
		}
	}
	return b
}

// readTxn decodes the rest of a record that has the given size.
func readTxn(r *coding.Reader, size int) *Txn {
	t := &Txn{Group: ashlar.PGID(r.UintUpTo(math.MaxUint32)), Mark: extent.ReadVersion(r)}
	for r.Len() > 0 {
		o := op{kind: opKind(r.UintUpTo(uint64(opAdopt))), layer: ashlar.LayerID(r.Uint())}
		switch o.kind {
		case opExtent:
			o.extent = extent.Read(r, r.Uint())
			if r.Require(o.extent.Ref.Blocks == 0 && (o.extent.Kind != extent.Cold || o.extent.Segment == 0)); o.extent.InJournal() {
				o.extent.Offset = uint64(size - r.Len())
				r.Take(int(o.extent.Size()))
			}
		case opSetLayer:
			o.record = index.ReadRecord(r)
		case opMerge:
			o.lower, o.survivor, o.record.Version = ashlar.LayerID(r.Uint()), ashlar.LayerID(r.Uint()), extent.ReadVersion(r)
		case opSetValue:
			o.name, o.value = string(r.Bytes()), string(r.Bytes())
		case opForgetChanges:
			o.record.Version = extent.ReadVersion(r)
		case opAdopt:
			o.adoption = readAdoption(r)
		}
		t.ops = append(t.ops, o)
	}
	return t
}

// frames calls f for each extent whose blocks were appended to a segment.
func (t *Txn) frames(f func(*extent.Extent)) {
	for i := range t.ops {
		if e := &t.ops[i].extent; e.Segment != 0 {
			f(e)
		}
	}
}
