package storetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/index"
)

// layersMax is the number of layers at which a group gets no further ones.
const layersMax = 7

// countName is the value in which each transaction stores its number.
const countName = "count"

func (s state) ids() []ashlar.LayerID { return slices.Sorted(maps.Keys(s)) }

// Group generates the transactions of one group, and remembers its state after each. One goroutine at a
// time may change it, while others call Clone.
type Group struct {
	ID ashlar.PGID
	// Guard, unless nil, runs each change of the model. It lets a test copy the disk and the model at one instant.
	Guard func(change func())

	rng     *rand.Rand
	stripes *Stripes

	mu sync.Mutex
	// states[i] is the state after i transactions. The last one may still be committing.
	states            []state
	committed, synced int
	ops               uint32
	// changed has the cells and records that each transaction has changed.
	changed [][]index.Change
}

// NewGroup returns a group that does not exist yet.
func NewGroup(id ashlar.PGID, seed uint64, stripes *Stripes) *Group {
	return &Group{ID: id, rng: rand.New(rand.NewPCG(seed, uint64(id))), stripes: stripes, states: []state{nil}, changed: make([][]index.Change, 1)}
}

// Clone returns an independent copy, for a copy of the disk.
func (g *Group) Clone() *Group {
	g.mu.Lock()
	defer g.mu.Unlock()
	return &Group{
		ID: g.ID, rng: rand.New(rand.NewPCG(uint64(g.ops), 1)), stripes: g.stripes, states: slices.Clone(g.states),
		committed: g.committed, synced: g.synced, ops: g.ops, changed: slices.Clone(g.changed),
	}
}

func (g *Group) update(f func()) {
	change := func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		f()
	}
	if g.Guard != nil {
		g.Guard(change)
	} else {
		change()
	}
}

// Sync syncs the group.
func (g *Group) Sync(s *store.Store) error {
	err := s.Sync(g.ID)
	if err == nil {
		g.update(func() { g.synced = g.committed })
	}
	return err
}

// Commit commits a random transaction. After NoSpace the model is unchanged.
func (g *Group) Commit(s *store.Store) error {
	b := &builder{Group: g, txn: &store.Txn{Group: g.ID}, state: g.states[g.committed].clone()}
	if g.rng.IntN(150) == 0 {
		b.txn.DeleteGroup()
		b.state = nil
	} else {
		for range 1 + g.rng.IntN(2)*g.rng.IntN(2) {
			b.addChange()
		}
		b.txn.SetValue(countName, strconv.Itoa(g.committed+1))
	}
	for i := range b.changed {
		b.changed[i].Mark = b.txn.Mark
	}
	g.update(func() { g.states, g.changed = append(g.states, b.state), append(g.changed, b.changed) })
	err := s.Commit(b.txn)
	if err == nil {
		g.update(func() { g.committed++ })
	} else if ashlar.KindOf(err) == ashlar.NoSpace {
		g.rewind(g.committed)
	}
	return err
}

// rewind forgets the transactions after the first n.
func (g *Group) rewind(n int) {
	g.update(func() { g.states, g.changed, g.committed = g.states[:n+1], g.changed[:n+1], n })
}

// builder makes the same changes in a transaction and in a state.
type builder struct {
	*Group
	txn     *store.Txn
	state   state
	changed []index.Change
}

func (b *builder) addChange() {
	b.update(func() { b.ops++ })
	b.txn.Mark = version(b.ops)
	id := b.pickLayer()
	first := b.rng.IntN(cells/blockCells) * blockCells
	span := func(blocks int) int {
		return min(first+(1+b.rng.IntN(blocks))*blockCells, (first/chunkCells+1)*chunkCells)
	}
	switch n := b.rng.IntN(100); {
	case n < 50:
		b.write(id, first, span(1+b.rng.IntN(3)), extent.Data)
	case n < 63:
		b.write(id, first, span(48), extent.Data)
	case n < 69:
		b.zero(id, first+b.rng.IntN(blockCells), span(24))
	case n < 73:
		b.zero(id, first+b.rng.IntN(blockCells), cells)
	case n < 75:
		end := span(24)
		to := position(end-1) + cellSize
		if b.rng.IntN(4) == 0 {
			end, to = cells, extent.Endless
		}
		b.txn.Erase(id, position(first), to)
		b.set(id, first, end, cell{})
	case n < 76:
		b.write(id, first, span(6), extent.Missing)
	case n < 77:
		end := span(6)
		b.txn.MarkMissing(id, position(first), position(end-1)+cellSize, b.txn.Mark)
		b.set(id, first, end, cell{op: b.ops, kind: extent.Missing})
	case n < 85:
		b.freeze(id)
	case n < 90:
		b.txn.DeleteLayer(id)
		b.note(id, b.state[id] != nil)
		delete(b.state, id)
	default:
		b.merge()
	}
}

// pickLayer returns a layer without children, or sometimes a new one.
func (b *builder) pickLayer() ashlar.LayerID {
	tops := slices.DeleteFunc(b.state.ids(), func(id ashlar.LayerID) bool { return b.state.children(id) != nil })
	if len(tops) == 0 || len(b.state) < layersMax && b.rng.IntN(40) == 0 {
		return b.unusedID()
	}
	return tops[min(b.rng.IntN(len(tops)), b.rng.IntN(len(tops)))]
}

// unusedID often returns the ID of a deleted layer, as a resynchronization can.
func (b *builder) unusedID() ashlar.LayerID {
	for {
		if id := ashlar.LayerID(1 + b.rng.IntN(2*layersMax)); b.state[id] == nil {
			return id
		}
	}
}

// note records a change of a layer's record, or of the whole layer.
func (b *builder) note(id ashlar.LayerID, whole bool) {
	if whole {
		b.changed = append(b.changed, index.Change{Chunks: index.Chunks{Layer: id, End: Chunks}})
	}
}

func (b *builder) set(id ashlar.LayerID, first, end int, to cell) {
	l := b.state.edit(id)
	for c := first; c < end; c++ {
		l.cells[c] = to
	}
	b.changed = append(b.changed, index.Change{Chunks: index.Chunks{Layer: id, First: uint64(first / chunkCells), End: uint64((end-1)/chunkCells + 1)}})
}

func (b *builder) write(id ashlar.LayerID, first, end int, kind extent.Kind) {
	written := end - b.rng.IntN(2)*b.rng.IntN(blockCells)
	b.set(id, first, written, cell{op: b.ops, kind: kind})
	if written < end {
		b.set(id, written, end, cell{op: b.ops, kind: kind, pad: true})
	}
	data := make([]byte, (written-first)*cellSize)
	for c := first; c < written; c++ {
		b.state[id].cells[c].fill(data[(c-first)*cellSize:], position(c))
	}
	if kind == extent.Missing {
		b.txn.WriteMissing(id, position(first), data, b.txn.Mark)
	} else if b.rng.IntN(30) > 0 {
		b.txn.Write(id, position(first), data, nil, b.txn.Mark)
	} else {
		stripe, blocks := fmt.Sprint(b.ID, "/", b.rng.Uint64()), append(data, make([]byte, (end-written)*cellSize)...)
		for c := first; c < end; c += blockCells {
			b.stripes.blocks.Store(stripeBlock{stripe, position(c)}, blocks[(c-first)*cellSize:][:extent.BlockSize])
		}
		b.txn.WriteCold(id, position(first), uint64(len(data)), stripe, extent.Sum(blocks, nil), b.txn.Mark)
	}
}

func (b *builder) zero(id ashlar.LayerID, first, end int) {
	to := position(end-1) + cellSize
	if end == cells {
		to = extent.Endless
	}
	b.txn.Zero(id, position(first), to, b.txn.Mark)
	b.set(id, first, end, cell{op: b.ops, kind: extent.Zero})
}

func (b *builder) setLayer(id, parent ashlar.LayerID) {
	l := b.state.edit(id)
	if l.parent, l.attributes = parent, fmt.Sprint("op ", b.ops); parent != 0 {
		l.family = b.state[parent].family
	}
	b.txn.SetLayer(id, index.Record{Parent: parent, Version: b.txn.Mark, Attributes: l.attributes})
}

func (b *builder) freeze(id ashlar.LayerID) {
	b.setLayer(id, b.state.edit(id).parent)
	for n := 1 + b.rng.IntN(2); n > 0 && len(b.state) < layersMax; n-- {
		b.setLayer(b.unusedID(), id)
	}
}

func (b *builder) merge() {
	lowers := slices.DeleteFunc(b.state.ids(), func(id ashlar.LayerID) bool { return len(b.state.children(id)) != 1 })
	if len(lowers) == 0 {
		return
	}
	lowerID := lowers[b.rng.IntN(len(lowers))]
	upperID := b.state.children(lowerID)[0]
	lower, merged, survivor := b.state[lowerID], *b.state[upperID], upperID
	for c := range merged.cells {
		if merged.cells[c].op == 0 {
			merged.cells[c] = lower.cells[c]
		}
	}
	if merged.parent = lower.parent; b.rng.IntN(4) == 0 {
		survivor, merged.attributes = lowerID, lower.attributes
	}
	b.txn.Merge(lowerID, upperID, survivor, b.txn.Mark)
	children := b.state.children(upperID)
	delete(b.state, lowerID)
	delete(b.state, upperID)
	b.state[survivor] = &merged
	b.note(lowerID, true)
	b.note(upperID, true)
	if survivor == lowerID {
		for _, child := range children {
			b.setLayer(child, survivor)
		}
	}
}

// Release makes random extents of a layer cold. Some of the named versions are out of date.
func (g *Group) Release(s *store.Store) error {
	if len(g.states[g.committed]) == 0 {
		return nil
	}
	ids := g.states[g.committed].ids()
	id := ids[g.rng.IntN(len(ids))]
	l := g.states[max(g.committed-g.rng.IntN(4), 0)][id]
	release := extent.Release{Layer: id, Stripe: fmt.Sprint(g.ID, "/", g.rng.Uint64())}
	first := g.rng.IntN(cells/blockCells) * blockCells
	for c := first; l != nil && c < min(first+40*blockCells, cells); c += blockCells {
		// The stripe has what was written, even if a truncation has since cut the block.
		if written := l.cells[c]; written.op != 0 && written.kind == extent.Data && l.cells[c+blockCells-1].op == written.op {
			block := make([]byte, extent.BlockSize)
			for i := range blockCells {
				l.cells[c+i].fill(block[i*cellSize:], position(c+i))
			}
			g.stripes.blocks.Store(stripeBlock{release.Stripe, position(c)}, block)
			e := extent.Extent{Start: position(c), End: position(c) + extent.BlockSize, Version: version(written.op)}
			if n := len(release.Extents) - 1; n >= 0 && release.Extents[n].End == e.Start && release.Extents[n].Version == e.Version {
				release.Extents[n].End = e.End
			} else {
				release.Extents = append(release.Extents, e)
			}
		}
	}
	return s.Release(g.ID, extent.Version{}, []extent.Release{release})
}

// Stripes is a cold tier in memory.
type Stripes struct{ blocks sync.Map }

type stripeBlock struct {
	stripe   string
	position uint64
}

// ReadStripe implements store.StripeReader.
func (s *Stripes) ReadStripe(stripe string, position uint64, dst []byte) error {
	for at := 0; at < len(dst); at += extent.BlockSize {
		block, ok := s.blocks.Load(stripeBlock{stripe, position + uint64(at)})
		if !ok {
			return fmt.Errorf("stripe %s lacks position %d", stripe, position+uint64(at))
		}
		copy(dst[at:], block.([]byte))
	}
	return nil
}
