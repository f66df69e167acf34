package storetest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// Crash is how a store has ended.
type Crash int

const (
	// Kill keeps all committed transactions.
	Kill Crash = iota
	// PowerLoss keeps those up to the last sync.
	PowerLoss
)

// Recover checks that a store that was opened after a crash has a prefix of the transactions that the
// crash must keep, and continues the model from there. A start makes that prefix durable.
func (g *Group) Recover(s *store.Store, crash Crash) error {
	least := g.synced
	if crash == Kill {
		least = g.committed
	}
	values, err := s.Values(g.ID)
	if err != nil {
		return err
	}
	n, _ := strconv.Atoi(values[countName])
	if !slices.Contains(s.Groups(), g.ID) {
		n = least + slices.IndexFunc(g.states[least:], func(s state) bool { return s == nil })
	}
	if n < least || n >= len(g.states) {
		return fmt.Errorf("group %d has %d transactions, expected %d to %d", g.ID, n, least, len(g.states)-1)
	}
	g.rewind(n)
	g.update(func() { g.synced = n })
	return nil
}

// Check compares the store with the model. It returns the number of distinct blocks that should be
// readable, but that the store reports as damaged.
func (g *Group) Check(s *store.Store) (damaged int, err error) {
	want := g.states[g.committed]
	ids, err := s.Layers(g.ID, 0, 100)
	if err != nil || !slices.Equal(ids, want.ids()) {
		return 0, errors.Join(err, fmt.Errorf("group %d has the layers %v, expected %v", g.ID, ids, want.ids()))
	}
	lost := map[[2]int]bool{}
	for _, id := range ids {
		r, _, err := s.Layer(g.ID, id)
		if l := want[id]; err != nil || r.Parent != l.parent || r.Family != l.family || r.Attributes != l.attributes {
			return 0, errors.Join(err, fmt.Errorf("layer %d/%d has the record %+v, expected parent %d, family %d and %q", g.ID, id, r, l.parent, l.family, l.attributes))
		}
		family := slices.DeleteFunc(slices.Clone(ids), func(other ashlar.LayerID) bool { return want[other].family != r.Family })
		if got, err := s.Family(g.ID, r.Family); err != nil || slices.ContainsFunc(family, func(id ashlar.LayerID) bool { return !slices.Contains(got, id) }) {
			return 0, errors.Join(err, fmt.Errorf("family %d/%d has the layers %v, expected at least %v", g.ID, r.Family, got, family))
		}
		for chunk := range Chunks {
			if err := errors.Join(g.checkVersions(s, id, chunk), g.checkData(s, id, chunk*ChunkBlocks, ChunkBlocks, lost)); err != nil {
				return 0, fmt.Errorf("layer %d/%d after %d transactions: %w", g.ID, id, g.committed, err)
			}
		}
	}
	return len(lost), g.checkChanges(s)
}

// CheckRead compares a few random blocks. It takes other paths through the caches than Check.
func (g *Group) CheckRead(s *store.Store) error {
	ids := g.states[g.committed].ids()
	if len(ids) == 0 {
		return nil
	}
	id, first, lost := ids[g.rng.IntN(len(ids))], g.rng.IntN(Chunks*ChunkBlocks), map[[2]int]bool{}
	err := g.checkData(s, id, first, min(1+g.rng.IntN(8), ChunkBlocks-first%ChunkBlocks), lost)
	if err != nil || len(lost) > 0 {
		return errors.Join(err, fmt.Errorf("read block %d of layer %d/%d: %d damaged", first, g.ID, id, len(lost)))
	}
	return nil
}

func (g *Group) checkVersions(s *store.Store, id ashlar.LayerID, chunk int) error {
	start := position(chunk * chunkCells)
	var list extent.List
	for span := (extent.Span{Layer: id, Start: start, End: start + chunkCells*cellSize}); span.Start < span.End; {
		part, end, err := s.Scan(g.ID, span, 1+g.committed%32)
		if err != nil {
			return err
		}
		list, span.Start = append(list, part...), end
	}
	var got [chunkCells]cell
	for _, e := range list {
		if e.Kind == extent.Cold {
			e.Kind = extent.Data
		}
		if e.Version != version(uint32(e.Version.Op)) {
			return fmt.Errorf("the extent %+v has an unknown version", e)
		}
		for at := e.Start; at < e.End; at += cellSize {
			got[(at-start)/cellSize] = cell{uint32(e.Version.Op), e.Kind, at >= e.End-uint64(e.Pad)}
		}
	}
	for c, want := range g.states[g.committed][id].cells[chunk*chunkCells:][:chunkCells] {
		if got[c] != want {
			return fmt.Errorf("cell %d of chunk %d is %+v, expected %+v", c, chunk, got[c], want)
		}
	}
	return nil
}

// checkData reads blocks. It adds the damaged ones to lost, by their operation and number.
func (g *Group) checkData(s *store.Store, id ashlar.LayerID, first, n int, lost map[[2]int]bool) error {
	got, want := bytes.Repeat([]byte{0xee}, n*extent.BlockSize), make([]byte, extent.BlockSize)
	crcs, err := s.Read(g.ID, id, position(first*blockCells), got, nil)
	damage := new(store.Damage)
	if err != nil && !errors.As(err, &damage) {
		return err
	}
	for i := range n {
		c := (first + i) * blockCells
		for j := range blockCells {
			g.states[g.committed].visible(id, c+j).fill(want[j*cellSize:], position(c+j))
		}
		switch head, reported := g.states[g.committed].visible(id, c), slices.Contains(damage.Positions, position(c)); {
		case head.kind == extent.Missing && !reported:
			return fmt.Errorf("the missing block %d was read", first+i)
		case head.kind == extent.Missing:
		case reported:
			lost[[2]int{int(head.op), c}] = true
		case !bytes.Equal(got[i*extent.BlockSize:][:extent.BlockSize], want) || crcs[i] != checksum.Of(want):
			return fmt.Errorf("block %d has wrong bytes or a wrong CRC, expected those of %+v", first+i, head)
		}
	}
	return nil
}

// checkChanges checks that the change list names everything that the last transactions have changed.
func (g *Group) checkChanges(s *store.Store) error {
	var want []index.Change
	for n := g.committed; n > max(g.committed-30, 0) && g.states[n] != nil; n-- {
		want = append(want, g.changed[n]...)
	}
	if len(want) == 0 {
		return nil
	}
	after := version(uint32(want[len(want)-1].Mark.Op) - 1)
	got, complete, err := s.Changes(g.ID, after)
	if err != nil || !complete {
		return errors.Join(err, fmt.Errorf("the change list of group %d does not reach %v", g.ID, after))
	}
	for _, w := range want {
		covers := func(c index.Change) bool {
			return c.Layer == w.Layer && c.First <= w.First && c.End >= w.End && c.Mark.Compare(w.Mark) >= 0
		}
		if !slices.ContainsFunc(got, covers) {
			return fmt.Errorf("the change list of group %d lacks %+v", g.ID, w)
		}
	}
	return nil
}
