package replica

import (
	"errors"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Edit is one transaction.
type Edit struct {
	// Mark is where the change list records the changes.
	Mark    extent.Version
	Changes []protocol.Change
	Values  []Value
	// Forget lets the change list drop the entries up to a mark.
	Forget extent.Version
	Claim  store.Claim
}

// Value is a named value of a group.
type Value struct{ Name, Value string }

// Disk is one group in a chunk store. The methods of store.Store with the same names describe it.
type Disk interface {
	Commit(Edit) error
	Sync() error
	Move(mark extent.Version, moves []extent.Move) error
	Release(mark extent.Version, releases []extent.Release) error
	Relabel(mark extent.Version, spans []extent.Span, nonce uint64) error
	Stripes() (map[string]uint64, error)
	Life() uint64
	Incomplete() string
	Full() bool
	MakeRoom(bytes uint64, claim store.Claim) error

	Values() (map[string]string, error)
	Layer(ashlar.LayerID) (protocol.Layer, error)
	Layers() ([]ashlar.LayerID, error)
	Family(ashlar.LayerID) ([]ashlar.LayerID, error)
	// Changes represents the record of a layer by its first block.
	Changes(after extent.Version) (spans []extent.Span, complete bool, err error)
	Scan(span extent.Span, limit int) (_ extent.List, end uint64, err error)
	Sums(*extent.Extent) extent.Sums

	// Visible returns the extents that a read of a span uses.
	Visible(extent.Span) (extent.List, error)
	// Read returns the positions of the damaged blocks, and no error for them.
	Read(layer ashlar.LayerID, position uint64, dst []byte) (crcs []uint32, damaged []uint64, err error)
	Fetch(layer ashlar.LayerID, blocks []extent.Block) error
	Verify([]extent.Span) ([]extent.Block, error)
}

// InStore returns the Disk of a group.
func InStore(s *store.Store, group ashlar.PGID) Disk { return storeDisk{s, group} }

type storeDisk struct {
	*store.Store
	group ashlar.PGID
}

func (d storeDisk) Commit(e Edit) error { return d.Store.Commit(e.Txn(d.group)) }

// Txn returns the edit as a transaction of a store.
func (e Edit) Txn(group ashlar.PGID) *store.Txn {
	t := &store.Txn{Group: group, Mark: e.Mark, Claim: e.Claim}
	for _, c := range e.Changes {
		switch t.Time = c.Time; c.Kind {
		case protocol.SetLayer:
			t.SetLayer(c.Layer, index.Record{Parent: c.Record.Parent, Family: c.Record.Family, Version: c.Version, Attributes: attributes(c.Record)})
		case protocol.DeleteLayer:
			t.DeleteLayer(c.Layer)
		case protocol.MergeLayer:
			t.Merge(min(c.Layer, c.Merged), max(c.Layer, c.Merged), c.Layer, c.Version) // a parent has the lower number
		case protocol.PutZeros:
			t.Zero(c.Layer, c.Start, c.End, c.Version)
		case protocol.PutData:
			t.Write(c.Layer, c.Start, c.Data, nil, c.Version)
		case protocol.PutMissing:
			if c.Data != nil {
				t.WriteMissing(c.Layer, c.Start, c.Data, c.Version)
			} else {
				t.MarkMissing(c.Layer, c.Start, extent.RoundUp(c.End), c.Version)
			}
		case protocol.PutCold:
			t.WriteCold(c.Layer, c.Start, c.End-c.Start, c.Stripe, c.Data, c.Version)
		case protocol.Erase:
			t.Erase(c.Layer, c.Start, c.End)
		}
	}
	for _, v := range e.Values {
		t.SetValue(v.Name, v.Value)
	}
	if e.Forget != (extent.Version{}) {
		t.ForgetChanges(e.Forget)
	}
	return t
}

// attributes encodes the fields of a layer's record that the store does not know.
func attributes(l protocol.Layer) string {
	return string(coding.AppendUints(nil, uint64(l.Generation), coding.Flag(l.Tombstone)))
}

func (d storeDisk) Layer(id ashlar.LayerID) (protocol.Layer, error) {
	record, ok, err := d.Store.Layer(d.group, id)
	l := protocol.Layer{Parent: record.Parent, Family: record.Family}
	if !ok || record.Attributes == "" {
		return l, err
	}
	r := coding.NewReader([]byte(record.Attributes))
	l.Generation, l.Tombstone = ashlar.Generation(r.Uint()), r.Flag()
	return l, r.Finish()
}

func (d storeDisk) Changes(after extent.Version) (spans []extent.Span, complete bool, err error) {
	changes, complete, err := d.Store.Changes(d.group, after)
	for _, c := range changes {
		spans = append(spans, extent.Span{Layer: c.Layer, Start: c.First * ashlar.ChunkSizeMax, End: max(c.End*ashlar.ChunkSizeMax, extent.BlockSize)})
	}
	return spans, complete, err
}

func (d storeDisk) Release(mark extent.Version, releases []extent.Release) error {
	return d.Store.Release(d.group, mark, releases)
}

func (d storeDisk) Relabel(mark extent.Version, spans []extent.Span, nonce uint64) error {
	return d.Store.Relabel(d.group, mark, spans, nonce)
}

func (d storeDisk) Stripes() (map[string]uint64, error) { return d.Store.Stripes(d.group) }

func (d storeDisk) Read(layer ashlar.LayerID, position uint64, dst []byte) (crcs []uint32, damaged []uint64, err error) {
	crcs, err = d.Store.Read(d.group, layer, position, dst, nil)
	if damage, ok := errors.AsType[*store.Damage](err); ok {
		return crcs, damage.Positions, nil
	}
	return crcs, nil, err
}

func (d storeDisk) Sync() error                        { return d.Store.Sync(d.group) }
func (d storeDisk) Values() (map[string]string, error) { return d.Store.Values(d.group) }
func (d storeDisk) Layers() ([]ashlar.LayerID, error)  { return d.Store.Layers(d.group, 0, math.MaxInt) }

func (d storeDisk) Move(mark extent.Version, moves []extent.Move) error {
	return d.Store.Move(d.group, mark, moves)
}

func (d storeDisk) Family(id ashlar.LayerID) ([]ashlar.LayerID, error) {
	return d.Store.Family(d.group, id)
}

func (d storeDisk) Scan(span extent.Span, limit int) (extent.List, uint64, error) {
	return d.Store.Scan(d.group, span, limit)
}

func (d storeDisk) Visible(s extent.Span) (extent.List, error) {
	return d.Extents(d.group, s.Layer, s.Start, s.End, true)
}

func (d storeDisk) Fetch(layer ashlar.LayerID, blocks []extent.Block) error {
	return d.Store.Fetch(d.group, layer, blocks)
}

func (d storeDisk) Verify(spans []extent.Span) ([]extent.Block, error) {
	return d.Store.Verify(d.group, spans)
}
