package replica

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// This file has a replica's side of the first comparison after an import.

// unconfirmedMax is the number of spans at which a replica relabels them before the end of its comparison.
const unconfirmedMax = 4096

func (l *link) listInventory(m *protocol.Inventory, reply *protocol.Reply) (err error) {
	if reply.Forgotten = l.Old == nil; reply.Forgotten {
		return nil
	}
	if m.Skip == 0 {
		l.inventory, err = l.Old.Inventory(m.After)
	}
	rest := l.inventory[min(m.Skip, len(l.inventory)):]
	if reply.Entries, reply.More = rest[:min(len(rest), l.Limits.ListSpans)], len(rest) > l.Limits.ListSpans; !reply.More {
		l.inventory = nil
	}
	return err
}

// check notes the imported blocks at the start of some spans whose bytes the primary does not confirm.
func (l *link) check(m *protocol.Check, reply *protocol.Reply) error {
	reply.Spans = slices.Clone(m.Spans)
	pieces, err := l.nextPieces(&reply.Spans, protocol.ForComparing, l.Limits.PieceBytes)
	blocks := importedBlocks(pieces)
	if err != nil || len(blocks) == 0 {
		return err
	}
	answers, err := l.ask(l.ctx, members(l.config, ashlar.InSync)[0], &protocol.Fetch{Blocks: blocks, Base: m.Base, OnlyHashes: true})
	if err != nil {
		return err
	}
	// The disk finds a block only if it has the primary's hash.
	known := slices.DeleteFunc(slices.Clone(answers), func(b extent.Block) bool { return b.Hash == 0 })
	if err := l.findHere(known, false); err != nil {
		return err
	}
	for _, b := range answers {
		if b.Hash != 0 {
			b, known = known[0], known[1:]
		}
		switch last := len(l.unconfirmed) - 1; {
		case found(b):
		case b.Unreachable:
			return errTier
		case last >= 0 && l.unconfirmed[last].Layer == b.Layer && l.unconfirmed[last].End == b.Position && b.Position%ashlar.ChunkSizeMax != 0:
			l.unconfirmed[last].End += extent.BlockSize
		default:
			l.unconfirmed = append(l.unconfirmed, blockSpan(b))
		}
	}
	if len(l.unconfirmed) < unconfirmedMax {
		return nil
	}
	return l.exclusive(l.ctx, nil, l.relabel)
}

func blockSpan(b extent.Block) extent.Span {
	return extent.Span{Layer: b.Layer, Start: b.Position, End: b.Position + extent.BlockSize}
}

func importedBlocks(pieces []*protocol.Piece) (blocks []extent.Block) {
	for _, p := range pieces {
		for _, run := range p.Runs {
			for at := run.Start; at < run.End && run.Kind != extent.Zero && run.Version.Imported(); at += extent.BlockSize {
				blocks = append(blocks, extent.Block{Layer: p.Layer, Family: p.Record.Family, Position: at, Version: run.Version})
			}
		}
	}
	return blocks
}

// relabel gives the unconfirmed blocks an identity that no other disk has, so that a copy replaces them.
func (l *link) relabel() error {
	spans := l.unconfirmed
	if l.unconfirmed = nil; len(spans) == 0 {
		return nil
	}
	return l.Disk.Relabel(l.State().ListAt(extent.Version{}), spans, l.Scheduler.Random()|2)
}

func (l *link) rebase(m *protocol.Rebase) error {
	return l.exclusive(l.ctx, nil, func() error {
		if err := l.relabel(); err != nil {
			return err
		}
		s := l.State()
		s.Base, s.Rebased, s.FalseHoles = m.Base, true, !s.Unchanged(m.Base)
		return l.save(Edit{}, s, nil)
	})
}

// beforeRecords precedes changes that give a replica which has not joined the primary's layer records. It records if
// holes can then show where the blocks of a missed merge belong. No lock may be held.
func (l *link) beforeRecords(changes []protocol.Change) error {
	l.mu.Lock()
	irrelevant := l.joined || l.state.FalseHoles || l.state.Base == protocol.Base{}
	l.mu.Unlock()
	for _, c := range changes {
		if irrelevant || c.Kind != protocol.SetLayer {
			continue
		}
		own, err := l.Disk.Layer(c.Layer)
		if err != nil {
			return err
		}
		if protocol.Restacks(c.Layer, own, c.Record) {
			return l.exclusive(l.ctx, []extent.Span{protocol.StateSpan}, func() error {
				s := l.State()
				s.FalseHoles = true
				return l.save(Edit{}, s, nil)
			})
		}
	}
	return nil
}
