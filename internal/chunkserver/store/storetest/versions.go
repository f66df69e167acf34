package storetest

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// Move passes random blocks to another layer. It is no transaction, so the store must not crash meanwhile.
func (g *Group) Move(s *store.Store) error {
	ids := g.states[g.committed].ids()
	if len(ids) < 2 {
		return nil
	}
	order, next := g.rng.Perm(len(ids)), g.states[g.committed].clone()
	fromID, toID := ids[order[0]], ids[order[1]]
	from, to := next.edit(fromID), next.edit(toID)
	var moves []extent.Move
	var changed []index.Change
	for c := g.rng.IntN(cells/blockCells) * blockCells; c < cells && len(moves) < 30; c += blockCells {
		head := from.cells[c]
		op := head.op + uint32(g.rng.IntN(8)/7)
		moves = append(moves, extent.Move{Span: extent.Span{Layer: fromID, Start: position(c), End: position(c) + extent.BlockSize}, Version: version(op), To: toID})
		if op == head.op && op != 0 && head.kind != extent.Zero && from.cells[c+blockCells-1].op == op {
			copy(to.cells[c:], from.cells[c:][:blockCells])
			clear(from.cells[c:][:blockCells])
			chunk := uint64(c / chunkCells)
			changed = append(changed,
				index.Change{Chunks: index.Chunks{Layer: fromID, First: chunk, End: chunk + 1}, Mark: version(g.ops)},
				index.Change{Chunks: index.Chunks{Layer: toID, First: chunk, End: chunk + 1}, Mark: version(g.ops)})
		}
	}
	// The repeated moves must do nothing.
	err := s.Move(g.ID, version(g.ops), append(moves, moves...))
	g.update(func() {
		g.states[g.committed], g.changed[g.committed], g.synced = next, append(changed, g.changed[g.committed]...), g.committed
	})
	return err
}

// CheckFetch asks for the blocks of a layer that has no damage, sometimes with a wrong version.
func (g *Group) CheckFetch(s *store.Store) error {
	ids := g.states[g.committed].ids()
	if len(ids) == 0 {
		return nil
	}
	id := ids[g.rng.IntN(len(ids))]
	l, missing := g.states[g.committed][id], 0
	var blocks []extent.Block
	for c := 0; c < cells; c += blockCells {
		blocks = append(blocks, extent.Block{Position: position(c), Version: version(l.cells[c].op + uint32(g.rng.IntN(8)/7))})
		if l.cells[c].kind == extent.Missing {
			missing++
		}
	}
	suspects, err := s.Verify(g.ID, []extent.Span{extent.Whole(id)})
	if err = errors.Join(err, s.Fetch(g.ID, id, blocks)); err != nil || len(suspects) != missing {
		return errors.Join(err, fmt.Errorf("layer %d/%d has %d suspect blocks, expected %d", g.ID, id, len(suspects), missing))
	}
	want := make([]byte, cellSize)
	for i, b := range blocks {
		head := l.cells[i*blockCells]
		head.fill(want, b.Position)
		if intact := head.op != 0 && head.kind == extent.Data && b.Version == version(head.op); intact != (b.Data != nil) || intact && !bytes.HasPrefix(b.Data, want) {
			return fmt.Errorf("block %d of layer %d/%d is %+v, but asking for %v returns %d bytes or wrong ones", i, g.ID, id, head, b.Version, len(b.Data))
		}
	}
	return nil
}
