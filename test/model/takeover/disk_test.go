package takeover

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	// layerCount is 1 more than the highest layer.
	layerCount    = 7
	operationsMax = 3
	life          = 1
)

type layer struct {
	record  protocol.Layer
	extents extent.List
	// changed is the mark of the layer's last change. The model lists only whole layers.
	changed extent.Version
}

// image is a group after a transaction. It never changes.
type image struct {
	layers [layerCount]layer
	values map[string]string

	state protocol.State
	// outcomes has the receipts of the operations.
	outcomes [operationsMax]protocol.Outcome
	// content encodes the records and the versions.
	content string
	// hash covers all that a later takeover can depend on.
	hash uint64
	// withoutPast omits the change list, the in-sync set, the life, and of the history all but a mark in the first term.
	withoutPast uint64
	lost        *image
	// next has the images that with has returned, by a hash of the transaction.
	next map[uint64]*image
	// known has all images that descend from one, so that equal ones share next.
	known map[string]*image
}

// with returns the image after a transaction.
func (m *image) with(e replica.Edit) *image {
	b := e.Mark.Append(make([]byte, 0, 256))
	for _, c := range e.Changes {
		b = c.Version.Append(c.Record.Append(coding.AppendUints(b, uint64(c.Kind), uint64(c.Layer), c.Start, c.End, uint64(c.Merged))))
	}
	for _, v := range e.Values {
		b = coding.AppendBytes(coding.AppendBytes(b, v.Name), v.Value)
	}
	key := xxh3.Hash(b)
	if m.next[key] == nil {
		m.next[key] = m.apply(e)
	}
	return m.next[key]
}

func (m *image) apply(e replica.Edit) *image {
	next := &image{layers: m.layers, values: m.values, next: map[uint64]*image{}, known: m.known}
	for _, c := range e.Changes {
		l := &next.layers[c.Layer]
		put := extent.Extent{Start: c.Start, End: extent.RoundUp(c.End), Version: c.Version}
		switch l.changed = protocol.Later(l.changed, e.Mark); c.Kind {
		case protocol.SetLayer:
			l.record = c.Record
		case protocol.DeleteLayer:
			l.record, l.extents = protocol.Layer{}, nil
		case protocol.MergeLayer:
			lower := &next.layers[c.Merged]
			l.record.Parent, l.extents = lower.record.Parent, l.extents.Over(lower.extents)
			lower.record, lower.extents = protocol.Layer{}, nil
		default:
			put.Kind = map[protocol.ChangeKind]extent.Kind{protocol.PutZeros: extent.Zero, protocol.PutMissing: extent.Missing, protocol.Erase: extent.Erased}[c.Kind]
			l.extents = extent.List{put}.Over(l.extents).WithoutErased()
		}
	}
	if len(e.Values) > 0 {
		next.values = map[string]string{}
		maps.Copy(next.values, m.values)
	}
	for _, v := range e.Values {
		next.values[v.Name] = v.Value
	}
	next.state, next.outcomes = m.state, m.outcomes
	if len(e.Values) > 0 {
		next.decode()
	}
	b := next.appendContent(nil)
	next.content = string(b)
	for _, l := range next.layers {
		b = coding.AppendUints(b, uint64(len(l.extents)))
		for _, e := range l.extents {
			b = coding.AppendUints(b, e.End, uint64(e.Kind))
		}
	}
	for _, o := range next.outcomes {
		b = append(b, byte(o))
	}
	state := next.state
	if b = append(b, (protocol.State{Stable: state.Stable, Unfinished: state.Unfinished, Loss: state.Loss}).Encode()...); protocol.Term(state.Mark()) == term {
		b = state.Mark().Append(b)
	}
	next.withoutPast = xxh3.Hash(b)
	for _, l := range next.layers {
		b = l.changed.Append(b)
	}
	// The numbers of the disks must not count, so that states that differ only in their order are equal.
	state.InSync = make([]ashlar.DiskID, len(state.InSync))
	next.hash = xxh3.Hash(append(b, state.Encode()...))
	key := fmt.Sprint(next.hash, next.values)
	if m.known[key] == nil {
		m.known[key] = next
	}
	return m.known[key]
}

// decode reads the values as a start does.
func (m *image) decode() {
	m.state, _ = protocol.DecodeState(m.values["state"])
	results, _ := protocol.DecodeResults(m.values["results"])
	for name, value := range m.values {
		if receipt, v, _ := protocol.DecodeReceipt(value); strings.HasPrefix(name, "receipt") && protocol.Term(v) == protocol.Term(m.state.Mark()) {
			results.Add(receipt, v)
		}
	}
	for i := range m.outcomes {
		m.outcomes[i] = results.Check(&protocol.Receipt{Session: 1, Seq: uint64(i + 1)}, true)
	}
}

// unclean returns the image as it is after a power loss.
func (m *image) unclean() *image {
	if m.lost == nil {
		state := m.state
		state.Life = life + 1
		m.lost = m.with(replica.Edit{Values: []replica.Value{{Name: "state", Value: state.Encode()}}})
	}
	return m.lost
}

func (m *image) appendContent(b []byte) []byte {
	for _, l := range m.layers {
		var runs extent.List
		for _, e := range l.extents {
			runs = protocol.AppendRun(runs, e)
		}
		b = coding.AppendUints(l.record.Append(b), uint64(len(runs)))
		for _, run := range runs {
			b = coding.AppendUints(b, run.Start, run.End, run.Version.Op)
		}
	}
	return b
}

func (m *image) String() (text string) {
	for id, l := range m.layers {
		if l.record.Family != 0 {
			text += fmt.Sprintf("layer %d %v", id, l.record)
		}
		for _, e := range l.extents {
			text += fmt.Sprintf(" [%x-%x op %d]", e.Start, e.End, e.Version.Op)
		}
	}
	return fmt.Sprintf("%s; %+v, receipts %v", text, m.state, m.outcomes)
}

// disk is a replica.Disk. A takeover calls only the methods below.
type disk struct {
	replica.Disk
	// images has the group after each transaction since the last sync, and that sync's first.
	images []*image
	// damaged is the operation whose blocks are damaged here, or 0.
	damaged uint64
	// fetched has a bit for each operation whose blocks were read.
	fetched uint8
	// left is the number of in-sync replicas that there were when this one left them, or 0.
	left int
	// steps has the values of images after each call that has changed them.
	steps [][]*image
}

func (d *disk) now() *image { return d.images[len(d.images)-1] }

func (d *disk) set(images []*image) {
	d.images, d.steps = images, append(d.steps, images)
}

func (d *disk) Commit(e replica.Edit) error {
	if next := d.now().with(e); next.hash != d.now().hash {
		d.set(append(slices.Clip(d.images), next))
	} else {
		d.images = append(slices.Clip(d.images[:len(d.images)-1]), next)
	}
	return nil
}

func (d *disk) Sync() error {
	if len(d.images) > 1 {
		d.set(d.images[len(d.images)-1:])
	}
	return nil
}

func (d *disk) Life() uint64                       { return life }
func (d *disk) Incomplete() string                 { return "" }
func (d *disk) Full() bool                         { return false }
func (d *disk) Values() (map[string]string, error) { return d.now().values, nil }
func (d *disk) Layers() ([]ashlar.LayerID, error)  { return []ashlar.LayerID{1, 2, 3, 4, 5, 6}, nil }
func (d *disk) Sums(*extent.Extent) extent.Sums    { return nil }

func (d *disk) Family(ashlar.LayerID) ([]ashlar.LayerID, error) { return d.Layers() }
func (d *disk) Layer(id ashlar.LayerID) (protocol.Layer, error) {
	return d.now().layers[id].record, nil
}

func (d *disk) Read(ashlar.LayerID, uint64, []byte) ([]uint32, []uint64, error) { return nil, nil, nil }

func (d *disk) Changes(after extent.Version) (spans []extent.Span, complete bool, err error) {
	for id, l := range d.now().layers {
		if l.changed.Compare(after) > 0 {
			spans = append(spans, extent.Whole(ashlar.LayerID(id)))
		}
	}
	return spans, true, nil
}

func (d *disk) Scan(span extent.Span, _ int) (extent.List, uint64, error) {
	return extent.List(nil).AppendClipped(d.now().layers[span.Layer].extents, span.Start, span.End), span.End, nil
}

// All blocks have the same bytes. Only their versions matter.
var (
	block     = make([]byte, extent.BlockSize)
	blockHash = xxh3.Hash(block)
)

func (d *disk) Fetch(id ashlar.LayerID, blocks []extent.Block) error {
	for i, b := range blocks {
		at := d.now().layers[id].extents.Overlapping(b.Position, b.Position+1)
		if len(at) > 0 && at[0].Version == b.Version && at[0].Kind == extent.Data && (d.damaged == 0 || b.Version.Op != d.damaged) {
			blocks[i].Data, blocks[i].Hash = block, blockHash
			d.fetched |= 1 << b.Version.Op
		}
	}
	return nil
}
