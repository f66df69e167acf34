package replica

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// This file decides which blocks a replica may give for a Fetch. Only imported blocks need more than their identity.

var (
	zeroBlock = make([]byte, extent.BlockSize) // must not be changed
	zeroHash  = extent.HashBlock(zeroBlock)
)

// answer executes a Fetch.
func (r *Replica) answer(m *protocol.Fetch) ([]extent.Block, error) {
	blocks, s := slices.Clone(m.Blocks), r.State()
	imported := false
	for rest := blocks; len(rest) > 0; {
		run := rest[:leading(rest, func(a, b *extent.Block) bool {
			return !a.Version.Imported() && !b.Version.Imported() ||
				a.Layer == b.Layer && a.Version == b.Version && a.Position < b.Position && extent.Chunk(a.Position) == extent.Chunk(b.Position)
		})]
		var err error
		if run[0].Version.Imported() {
			imported, err = true, r.findImported(s, m, run)
		} else {
			err = r.findHere(run, true)
		}
		if err != nil {
			return nil, err
		}
		rest = rest[len(run):]
	}
	if now := r.State(); imported && (now.Base != s.Base || now.FalseHoles != s.FalseHoles) {
		return nil, fmt.Errorf("%w: the replica is being resynchronized", ashlar.NotReady)
	}
	for i := 0; i < len(blocks) && m.OnlyHashes; i++ {
		b := &blocks[i]
		if b.Hash = 0; found(*b) {
			b.Hash, b.Data = extent.HashBlock(b.Data), nil
		}
	}
	return blocks, nil
}

// findImported answers for ascending imported blocks of one layer, version and chunk.
func (r *Replica) findImported(s protocol.State, m *protocol.Fetch, run []extent.Block) error {
	origin, chunk := ashlar.LayerID(run[0].Version.Op), extent.Chunk(run[0].Position)
	var old OldChunk
	var err error
	vouches := s.Vouches(m.Base, run[0].Since) && r.Old != nil
	if vouches {
		if old, err = r.Old.Chunk(origin, chunk); err != nil {
			return err
		}
	}
	// An unclean disk can have lost writes to its doubtful chunks. Only a primary that reports a loss may take those.
	vouches = vouches && (!old.Doubtful || m.Original && (m.Unclean || !s.Unclean(r.Disk.Life())))
	if s.Base != m.Base && !vouches {
		return eachBlock(run, r.findByHash)
	}
	err = r.findHere(run, true)
	if err != nil || m.OnlyHashes || !slices.ContainsFunc(run, unknown) {
		return err
	}
	record, err := r.Disk.Layer(origin)
	switch {
	case err != nil:
		return err
	case !s.KnowsHoles(m.Base) && !(vouches && old.KnowsHoles):
		return nil
	case record.Live():
		return r.findHoles(origin, run)
	}
	return r.findHoles(run[0].Layer, run) // the layer into which the origin was merged, or one above that
}

// unknown reports whether a block has neither data nor a hash. If it is imported, it may be a hole whose record was lost.
func unknown(b extent.Block) bool { return lacking(b) && b.Hash == 0 }

func eachBlock(blocks []extent.Block, f func(*extent.Block) error) error {
	for i := range blocks {
		if err := f(&blocks[i]); err != nil {
			return err
		}
	}
	return nil
}

// findByHash looks for the bytes of an imported block under any identity from before the import. An old merge
// has changed the identities, and so has the first comparison.
func (r *Replica) findByHash(b *extent.Block) error {
	if found(*b) || b.Version.Epoch != 0 || !extent.Identifies(b.Hash) {
		return nil
	}
	record, err := r.Disk.Layer(b.Layer)
	if err != nil {
		return err
	}
	return r.inFamily(extent.Block{Layer: b.Layer, Family: cmp.Or(record.Family, b.Family)}, func(layer ashlar.LayerID) (bool, error) {
		list, _, err := r.Disk.Scan(blockSpan(extent.Block{Layer: layer, Position: b.Position}), 1)
		if len(list) == 0 || list[0].Version.Epoch != 0 {
			return false, err
		}
		candidate := []extent.Block{{Position: b.Position, Version: list[0].Version, Hash: b.Hash}}
		err = r.Disk.Fetch(layer, candidate)
		b.Data = candidate[0].Data
		return found(*b), err
	})
}

// findHoles answers for the unknown blocks of one version and chunk with what a layer has read there since the
// import, if that is zeros or a lower layer's block.
func (r *Replica) findHoles(layer ashlar.LayerID, run []extent.Block) error {
	record, err := r.Disk.Layer(layer)
	if err != nil || !record.Live() {
		return err
	}
	all, err := r.Disk.Visible(extent.Span{Layer: layer, Start: run[0].Position, End: run[len(run)-1].Position + extent.BlockSize})
	if err != nil {
		return err
	}
	return eachBlock(run, func(b *extent.Block) (err error) {
		// A later truncation can have cut the block, so only its start counts.
		switch visible := all.Overlapping(b.Position, b.Position+1); {
		case !unknown(*b), len(visible) > 0 && (!visible[0].Version.Imported() || visible[0].Version.Op > b.Version.Op):
		case len(visible) == 0 || visible[0].Kind == extent.Zero:
			b.Data, b.Hash, b.Hole = zeroBlock, zeroHash, true
		case visible[0].Version != b.Version:
			below := []extent.Block{{Layer: layer, Family: record.Family, Position: b.Position, Version: visible[0].Version}}
			if err = r.findHere(below, true); found(below[0]) {
				b.Data, b.Hash = below[0].Data, below[0].Hash
			}
			b.Unreachable = b.Unreachable || below[0].Unreachable
		}
		return err
	})
}
