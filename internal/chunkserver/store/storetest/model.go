// Package storetest runs random transactions on a chunk store and on a plain model, and compares the two.
// It is used by tests alone.
package storetest

import (
	"encoding/binary"
	"maps"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// The model has a few short chunks. It divides them into cells, which are the unit of zeroing.
const (
	Chunks      = 2
	ChunkBlocks = 72

	cellSize   = 1024
	blockCells = extent.BlockSize / cellSize
	chunkCells = ChunkBlocks * blockCells
	cells      = Chunks * chunkCells
)

// cell says which operation has last changed a cell of a layer.
type cell struct {
	op   uint32 // 0 if the parent shows
	kind extent.Kind
	pad  bool // it only completes a block
}

// layer is a layer of the model. It is copied before each change.
type layer struct {
	parent, family ashlar.LayerID
	attributes     string
	cells          [cells]cell
}

// state is a group after a transaction. The nil state is a group that does not exist.
type state map[ashlar.LayerID]*layer

func position(c int) uint64 {
	return extent.Position(uint32(c/chunkCells), uint32(c%chunkCells*cellSize))
}

func version(op uint32) extent.Version {
	return extent.Version{Epoch: ashlar.Epoch(op / 50), Nonce: uint64(op/50) * 77, Op: uint64(op)}
}

// fill writes the bytes of a cell, which differ for each operation and position.
func (c cell) fill(b []byte, position uint64) {
	if clear(b[:cellSize]); c.op == 0 || c.kind == extent.Zero || c.pad {
		return
	}
	for i := 0; i < cellSize; i += 64 {
		binary.LittleEndian.PutUint64(b[i:], (position+uint64(i))<<24|uint64(c.op))
	}
}

// edit returns a layer for changing, and creates it if necessary.
func (s state) edit(id ashlar.LayerID) *layer {
	l := layer{family: id}
	if s[id] != nil {
		l = *s[id]
	}
	s[id] = &l
	return &l
}

func (s state) clone() state {
	if s == nil {
		return state{}
	}
	return maps.Clone(s)
}

// visible returns the cell that a layer reads.
func (s state) visible(id ashlar.LayerID, c int) cell {
	for ; id != 0; id = s[id].parent {
		if s[id].cells[c].op != 0 {
			return s[id].cells[c]
		}
	}
	return cell{}
}

func (s state) children(id ashlar.LayerID) (children []ashlar.LayerID) {
	for _, child := range s.ids() {
		if s[child].parent == id {
			children = append(children, child)
		}
	}
	return children
}
