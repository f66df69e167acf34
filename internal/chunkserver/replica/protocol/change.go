// Package protocol has the messages and the decisions of a placement group's replication. It has no disk,
// network, clock or goroutine. Package replica carries the decisions out.
//
// docs/internals/protocol/versions.md specifies the protocol.
package protocol

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Layer is the record of a layer. Replicas compare it by value. The zero value is a layer that does not exist.
type Layer struct {
	Parent, Family ashlar.LayerID
	Generation     ashlar.Generation
	// Tombstone says that the layer was merged away. It has no extents, and rejects all requests (I-10).
	Tombstone bool
}

// Live reports whether the layer exists and can have extents.
func (l Layer) Live() bool { return l.Family != 0 && !l.Tombstone }

// Append appends the encoded record.
func (l Layer) Append(b []byte) []byte {
	return coding.AppendUints(b, uint64(l.Parent), uint64(l.Family), uint64(l.Generation), coding.Flag(l.Tombstone))
}

// ReadLayer decodes a record.
func ReadLayer(r *coding.Reader) Layer {
	return Layer{ashlar.LayerID(r.Uint()), ashlar.LayerID(r.Uint()), ashlar.Generation(r.Uint()), r.Flag()}
}

// ChangeKind says what a Change does. The values are stored.
type ChangeKind uint8

const (
	// SetLayer creates the layer, or changes its record.
	SetLayer ChangeKind = iota
	// DeleteLayer deletes the layer, if it exists.
	DeleteLayer
	// MergeLayer joins the layer with Merged, which is its parent or its child, and deletes Merged.
	MergeLayer
	// PutZeros makes the span read as zeros. It can start at any byte.
	PutZeros
	// PutData stores Data at the start of the span.
	PutData
	// PutMissing records that the disk lacks the span's bytes. It keeps Data, if any, for a salvage.
	PutMissing
	// PutCold records that Stripe has the span's bytes. Data has their checksums.
	PutCold
	// Erase removes the extents in the span, so that the parent shows.
	Erase
)

// Change is one change of a layer.
type Change struct {
	Kind ChangeKind
	extent.Span
	Version extent.Version
	// Time is when the extent was first written, in seconds since 1970.
	Time   uint32
	Record Layer
	Merged ashlar.LayerID
	Stripe string
	// Data ends before the span if only zeros complete its last block.
	Data []byte
}

// Covers returns the blocks that the change can affect.
func (c *Change) Covers() extent.Span {
	if c.Kind < PutZeros {
		return extent.Whole(c.Layer)
	}
	return extent.Span{Layer: c.Layer, Start: extent.RoundDown(c.Start), End: extent.RoundUp(c.End)}
}

// Op is a numbered operation. Each replica applies it in one transaction.
type Op struct {
	Version extent.Version
	Changes []Change
	// Layer is the record of the layer that a write changes, for a replica that lacks the layer.
	Layer Layer
	// Receipt names the client's request. It is zero for all other operations.
	Receipt Receipt
	// Releases replace Changes in an operation that makes blocks cold. The blocks keep their versions (I-18).
	Releases []extent.Release
}

// ChangesLayers reports whether the operation is a freeze, truncation, deletion or merge. Those have no data.
func (op *Op) ChangesLayers() bool { return op.Layer == Layer{} && op.Releases == nil }

// Spans returns what the operation must lock.
func (op *Op) Spans() (spans []extent.Span) {
	if op.Releases != nil {
		return []extent.Span{StripesSpan}
	}
	for _, c := range op.Changes {
		spans = append(spans, c.Covers())
	}
	return spans
}

// Number gives the operation its version and its time.
func (op *Op) Number(v extent.Version, time uint32) {
	op.Version = v
	for i := range op.Changes {
		op.Changes[i].Version, op.Changes[i].Time = v, time
	}
}

// appendLayerOp appends an operation that has no data.
func appendLayerOp(b []byte, op *Op) []byte {
	b = coding.AppendUints(op.Version.Append(b), uint64(len(op.Changes)))
	for _, c := range op.Changes {
		b = c.Record.Append(coding.AppendUints(b, uint64(c.Kind), uint64(c.Layer), c.Start, c.End, uint64(c.Time), uint64(c.Merged)))
	}
	return b
}

func readLayerOp(r *coding.Reader) *Op {
	op := &Op{Version: extent.ReadVersion(r)}
	for range r.Count() {
		op.Changes = append(op.Changes, Change{
			Kind: ChangeKind(r.UintUpTo(uint64(PutZeros))), Span: extent.Span{Layer: ashlar.LayerID(r.Uint()), Start: r.Uint(), End: r.Uint()},
			Version: op.Version, Time: uint32(r.UintUpTo(1<<32 - 1)), Merged: ashlar.LayerID(r.Uint()), Record: ReadLayer(r),
		})
	}
	return op
}

// WriteChanges returns the changes that write data to a span, or zeros if data is nil. head and tail complete its first and last block.
func WriteChanges(s extent.Span, head, data, tail []byte) (changes []Change) {
	put := func(start uint64, b []byte) {
		if len(b) > 0 {
			changes = append(changes, Change{Kind: PutData, Span: extent.Span{Layer: s.Layer, Start: start, End: start + uint64(len(b))}, Data: b})
		}
	}
	switch first, inner, last := extent.RoundDown(s.Start), extent.RoundUp(s.Start), extent.RoundDown(s.End); {
	case data != nil && len(head)+len(tail) == 0:
		put(first, data)
	case data != nil:
		put(first, slices.Concat(head, data, tail))
	case inner >= last:
		put(first, slices.Concat(head, make([]byte, s.End-s.Start), tail))
	default:
		put(first, head)
		changes = append(changes, Change{Kind: PutZeros, Span: extent.Span{Layer: s.Layer, Start: inner, End: last}})
		put(last, append(make([]byte, s.End-last), tail...))
	}
	return changes
}

// Cut raises the generation of a layer (I-10). It also truncates or freezes the layer.
type Cut struct {
	Layer      ashlar.LayerID
	Generation ashlar.Generation
	// Zeros are the ranges that a truncation removes. Their layer does not matter.
	Zeros []extent.Span
	// Children are the new layers of a freeze.
	Children []ashlar.LayerID
}

// Changes returns the changes of a cut, given the layer's record. There are none if the cut is a repetition.
func (c *Cut) Changes(l Layer) []Change {
	if l.Tombstone || l.Generation >= c.Generation {
		return nil
	}
	if l.Generation = c.Generation; l.Family == 0 {
		l.Family = c.Layer
	}
	changes := []Change{setLayer(c.Layer, l)}
	for _, z := range c.Zeros {
		changes = append(changes, Change{Kind: PutZeros, Span: extent.Span{Layer: c.Layer, Start: z.Start, End: z.End}})
	}
	for _, child := range c.Children {
		changes = append(changes, setLayer(child, Layer{Parent: c.Layer, Family: l.Family}))
	}
	return changes
}

// MergeChanges returns the changes that merge a layer into its only child.
func MergeChanges(lower, upper, family ashlar.LayerID) []Change {
	return []Change{{Kind: MergeLayer, Span: extent.Span{Layer: upper}, Merged: lower}, setLayer(lower, Layer{Family: family, Tombstone: true})}
}

// MergeDownChanges returns the changes that merge a frozen layer into its parent. The layer remains as an empty
// one, so that its children can be moved in steps.
func MergeDownChanges(lower, upper, family ashlar.LayerID) []Change {
	return []Change{{Kind: MergeLayer, Span: extent.Span{Layer: lower}, Merged: upper}, setLayer(upper, Layer{Parent: lower, Family: family, Generation: Merging})}
}

func setLayer(id ashlar.LayerID, l Layer) Change {
	return Change{Kind: SetLayer, Span: extent.Span{Layer: id}, Record: l}
}

// RecordChanges returns the changes that turn one record of a layer into another.
func RecordChanges(id ashlar.LayerID, own, want Layer, v extent.Version) (changes []Change) {
	if own == want {
		return nil
	}
	if !want.Live() {
		changes = append(changes, Change{Kind: DeleteLayer, Span: extent.Span{Layer: id}})
	}
	if want.Family != 0 {
		changes = append(changes, Change{Kind: SetLayer, Span: extent.Span{Layer: id}, Record: want, Version: v})
	}
	return changes
}
