package importer

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
)

// The kinds of a group's values. The name of a value is the prefix, a kind, and an encoded place.
const (
	valuePrefix  = "import-"
	kindCursor   = 'p'
	kindLayer    = 'l'
	kindChunk    = 'c'
	kindDoubtful = 'd'
	kindCatalog  = 'k'
)

// noChunk is above all indexes of chunks.
const noChunk = math.MaxUint32 + 1

// place is a chunk of a group.
type place struct {
	layer ashlar.LayerID
	index uint64
}

// end is the cursor of a complete import.
var end = place{math.MaxUint64, noChunk}

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.layer, q.layer), cmp.Compare(p.index, q.index))
}

func (p place) encode() string { return string(coding.AppendUints(nil, uint64(p.layer), p.index)) }

func decodePlace(s string) (place, error) {
	r := coding.NewReader([]byte(s))
	p := place{ashlar.LayerID(r.Uint()), r.UintUpTo(noChunk)}
	return p, r.Finish()
}

// progress says what the store has of a group. It is stored in the transactions that it describes.
type progress struct {
	// started says that the store has the group's state and all its doubtful chunks.
	started bool
	// cursor follows the chunks that the background pass has finished. The layers before its own are finished too.
	cursor place
	// layers has the other imported layers, with the first of their chunks that were deleted without an import, or noChunk.
	layers map[ashlar.LayerID]uint64
	// chunks has the imported chunks from the cursor on.
	chunks   map[place]bool
	doubtful map[place]bool
	catalog  catalogState
}

// catalogState says whether the replica's state relies on the old catalog to list all chunks. The values are stored.
type catalogState uint64

const (
	catalogUntrusted catalogState = iota
	catalogTrusted
	// catalogLost says that a trusted catalog has failed, and that the replica may not have recorded that.
	catalogLost
)

func value(kind byte, name, value place) replica.Value {
	return replica.Value{Name: valuePrefix + string(kind) + name.encode(), Value: value.encode()}
}

func cursorValue(cursor place) replica.Value { return value(kindCursor, place{}, cursor) }
func chunkValue(p place) replica.Value       { return value(kindChunk, p, place{}) }
func doubtfulValue(p place) replica.Value    { return value(kindDoubtful, p, place{}) }

func catalogValue(s catalogState) replica.Value {
	return value(kindCatalog, place{}, place{index: uint64(s)})
}

func layerValue(id ashlar.LayerID, deletedFrom uint64) replica.Value {
	return value(kindLayer, place{layer: id}, place{id, deletedFrom})
}

// removed returns the change that deletes a value.
func removed(v replica.Value) replica.Value { return replica.Value{Name: v.Name} }

func newProgress() progress {
	return progress{layers: map[ashlar.LayerID]uint64{}, chunks: map[place]bool{}, doubtful: map[place]bool{}}
}

// apply notes a stored or deleted value. It ignores those of the replica.
func (p *progress) apply(v replica.Value) error {
	rest, ok := strings.CutPrefix(v.Name, valuePrefix)
	if !ok || rest == "" {
		return nil
	}
	name, err := decodePlace(rest[1:])
	var content place
	if err == nil && v.Value != "" {
		content, err = decodePlace(v.Value)
	}
	switch kind := rest[0]; {
	case err != nil:
		return fmt.Errorf("the value %q: %w", v.Name, err)
	case kind == kindCursor:
		p.started, p.cursor = true, content
	case kind == kindLayer && v.Value == "":
		delete(p.layers, name.layer)
	case kind == kindLayer:
		p.layers[name.layer] = content.index
	case kind == kindChunk && v.Value == "":
		delete(p.chunks, name)
	case kind == kindChunk:
		p.chunks[name] = true
	case kind == kindDoubtful:
		p.doubtful[name] = true
	case kind == kindCatalog:
		p.catalog = catalogState(content.index)
	}
	return nil
}

func (p *progress) hasLayer(id ashlar.LayerID) bool {
	_, ok := p.layers[id]
	return ok || id < p.cursor.layer
}

// hasChunk reports whether the store has taken over a chunk's file.
func (p *progress) hasChunk(c place) bool { return c.compare(p.cursor) < 0 || p.chunks[c] }

// isDeleted reports whether a chunk was deleted before its import.
func (p *progress) isDeleted(c place) bool {
	from, ok := p.layers[c.layer]
	return ok && c.index >= from && !p.hasChunk(c)
}
