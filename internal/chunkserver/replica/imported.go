package replica

import (
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// This file has the primary's steps for replicas that were imported from a release up to 0.15.0.
// docs/internals/protocol/import.md specifies them.

// OldDisk is what a replica's disk has had before its import. That never changes.
type OldDisk interface {
	// Inventory returns the entries of a protocol.Inventory.
	Inventory(after ashlar.Epoch) ([]protocol.Entry, error)
	// ChangedAfter reports whether any of them is protocol.Changed.
	ChangedAfter(ashlar.Epoch) (bool, error)
	Chunk(layer ashlar.LayerID, index uint32) (OldChunk, error)
	// Unlisted reports whether the disk had no complete catalog, so that it can have lost chunks without a trace.
	Unlisted() bool
	// Import imports a bounded part of a layer, and reports whether more is left.
	Import(ashlar.LayerID) (more bool, err error)
}

// OldChunk describes a chunk before its import.
type OldChunk struct {
	Exists bool
	// Changed is at least the epoch of its last change, or 0 if that is unknown.
	Changed ashlar.Epoch
	// Doubtful says that it may differ from the chunk of a replica that was in sync with this one.
	Doubtful bool
	// KnowsHoles says that it existed, and that no resynchronization can have left holes in it. A chunk that does
	// not exist proves nothing, because an interrupted merge can have renamed it on one disk only.
	KnowsHoles bool
}

// ImportedValues returns the values with which an imported replica starts.
func ImportedValues(s protocol.State, results *protocol.Results) []Value {
	return []Value{{stateName, s.Encode()}, {resultsName, results.Encode()}}
}

// differences returns the entries on which two imported disks disagree. known is false if one has no inventory any more.
func (t *term) differences(after ashlar.Epoch, own, other *peer) (different []protocol.Entry, known bool, err error) {
	var lists [2][]protocol.Entry
	for i, p := range []*peer{own, other} {
		for more := true; more; {
			reply, err := t.call(p, &protocol.Inventory{Link: p.link, After: after, Skip: len(lists[i])})
			if err != nil || reply.Forgotten {
				return nil, false, err
			}
			lists[i], more = append(lists[i], reply.Entries...), reply.More
		}
	}
	return protocol.Differences(lists[0], lists[1]), true, nil
}

// differedAtImport returns the entries and the spans in which a replica may differ from the primary although no change list says so.
func (t *term) differedAtImport(own, p *peer) (_ []protocol.Entry, spans []extent.Span, err error) {
	common := protocol.Common(t.State(), p.state)
	if !protocol.Unconverted(common) {
		return nil, nil, nil
	}
	entries, known, err := t.differences(protocol.AgreedEpoch(common), own, p)
	if !known && err == nil {
		spans, err = t.list(extent.Version{}, own, p)
	}
	for _, e := range entries {
		spans = append(spans, e.Span())
	}
	return entries, protocol.Union(spans), err
}

// compareImports precedes a resynchronization. It gives the replica the primary's base, and returns the spans in
// which the two may differ although no change list says so. Merges must wait meanwhile.
func (t *term) compareImports(own, p *peer) ([]extent.Span, error) {
	s := t.State()
	common := protocol.Common(s, p.state)
	if s.Base == (protocol.Base{}) && p.state.Base == s.Base {
		return nil, nil
	}
	t.Drain()
	entries, differed, err := t.differedAtImport(own, p)
	if err != nil {
		return nil, err
	}
	listers := []*peer{p, own}
	if common == (extent.Version{}) { // the replica lists all that it has
		listers = listers[:1]
	}
	listed, err := t.list(common, listers...)
	if err == nil && !s.Rebased && t.Old != nil && t.Old.Unlisted() {
		err = t.rescue(p, entries, listed)
	}
	if err == nil && (p.state.Unchanged(s.Base) || p.state.KnowsHoles(s.Base)) { // the copy could replace its holes by unknown blocks
		err = t.repairMissing(p.ctx, protocol.Union(slices.Concat(listed, differed)), p.disk)
	}
	if err != nil || s.Base == p.state.Base {
		return differed, err
	}
	// A client's change is no reason to read a chunk. But only the change list shows which imported blocks a replica has copied.
	if protocol.Unconverted(common) && !s.Rebased && !p.state.Rebased {
		listed = nil
	}
	return differed, t.rebase(p, s.Base, protocol.Union(slices.Concat(listed, differed)))
}

// rescue copies chunks that the primary has lost with its catalog, from a replica that was absent at the first
// takeover. It also sends them to the in-sync replicas.
func (t *term) rescue(p *peer, entries []protocol.Entry, listed []extent.Span) error {
	changed := map[ashlar.LayerID]bool{}
	for _, span := range listed { // a deletion or merge lists the whole layer
		changed[span.Layer] = changed[span.Layer] || span == extent.Whole(span.Layer)
	}
	for _, span := range protocol.Unexplained(entries, nil) {
		had, err := t.Old.Chunk(span.Layer, extent.Chunk(span.Start))
		if err == nil && !had.Exists && !changed[span.Layer] {
			err = t.ordered(t.ctx, &protocol.Lock{Spans: []extent.Span{span}}, func() error {
				transfer := &transfer{Replica: t.Replica, ctx: t.ctx, source: p.disk, mark: t.State().ListAt(t.last()), claim: store.Repair}
				if err := t.announce(); err != nil {
					return err
				}
				return t.spread(span, t.takeSpan(transfer, p, span, protocol.FillHoles))
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rebase gives a replica a base. It first compares the bytes in some spans, and the replica gives its
// blocks that differ another identity. That changes nothing that the replica reads.
func (t *term) rebase(p *peer, base protocol.Base, spans []extent.Span) error {
	for len(spans) > 0 {
		pieces, err := t.nextPieces(&spans, protocol.ForComparing, t.Limits.PieceBytes)
		if err == nil { // the primary's blocks must be intact for the comparison
			_, err = t.verify(p.ctx, importedRuns(pieces), p.disk)
		}
		if err != nil {
			return err
		}
		for rest := spansOf(pieces); len(rest) > 0; {
			reply, err := t.call(p, &protocol.Check{Link: p.link, Base: base, Spans: rest})
			if err != nil {
				return err
			}
			rest = reply.Spans
		}
	}
	_, err := t.call(p, &protocol.Rebase{Link: p.link, Base: base})
	return err
}

func importedRuns(pieces []*protocol.Piece) (runs []protocol.Summary) {
	for _, p := range pieces {
		for _, run := range p.Runs {
			if run.Kind != extent.Zero && run.Version.Imported() {
				runs = append(runs, protocol.Summary{Span: extent.Span{Layer: p.Layer, Start: run.Start, End: extent.RoundUp(run.End)}})
			}
		}
	}
	return runs
}

// complete gives an original primary what it has lost, from another replica. Nobody shares the primary's base yet,
// so it may still choose the bytes of that base.
func (t *term) complete(own, other *peer) error {
	if !other.state.Unchanged(own.state.Base) {
		return nil
	}
	doubtful, err := t.list(own.state.Mark(), own)
	if err == nil && own.state.MayLackChunks(t.Disk.Life()) {
		err = t.fillHoles(own, other, doubtful)
	}
	if err != nil {
		return err
	}
	return t.repairMissing(t.ctx, doubtful, other.disk)
}

// repairMissing repairs the imported blocks in some spans that the primary has as missing. It reads no other block.
func (t *term) repairMissing(ctx context.Context, spans []extent.Span, source ashlar.DiskID) (err error) {
	for _, span := range spans {
		for span.Start < span.End && err == nil {
			var list extent.List
			if list, span.Start, err = t.Disk.Scan(span, t.Limits.PieceRuns); err != nil {
				return err
			}
			var missing []protocol.Summary
			for _, e := range list {
				if e.Kind == extent.Missing && e.Version.Imported() {
					missing = append(missing, protocol.Summary{Span: extent.Span{Layer: span.Layer, Start: e.Start, End: extent.RoundUp(e.End)}})
				}
			}
			_, err = t.verify(ctx, missing, source)
		}
	}
	return err
}

// fillHoles takes the chunks that the primary lacks, and after a power loss the holes of its doubtful chunks. Only a
// replica that was in sync with it until the end has their bytes. Any other can show that an unlisted chunk is missing (I-15).
func (t *term) fillHoles(own, other *peer, doubtful []extent.Span) error {
	transfer := t.optionalTransfer(own, other)
	if transfer.optional = other.state.Vouches(own.state.Base, 0); !transfer.optional && (t.Old == nil || !t.Old.Unlisted()) {
		return nil
	}
	if !transfer.optional || !own.state.Unclean(t.Disk.Life()) {
		doubtful = nil
	}
	entries, _, err := t.differences(protocol.NoChanges, own, other)
	spans := protocol.Unexplained(entries, doubtful)
	if err == nil && len(spans) > 0 && transfer.optional {
		err = t.changeResults(t.ctx, 0, func(r *protocol.Results) { r.Expect(other.results) })
	}
	for i := 0; i < len(spans) && err == nil; i++ {
		err = t.takeSpan(transfer, other, spans[i], protocol.FillHoles)
	}
	return err
}

// dateImports tells the other replicas since when the imported ones among some blocks are unchanged.
func (r *Replica) dateImports(s protocol.State, blocks []extent.Block) error {
	for i := range blocks {
		switch b := &blocks[i]; {
		case !b.Version.Imported() || s.Rebased || r.Old == nil:
		case i > 0 && blocks[i-1].Version == b.Version && extent.Chunk(blocks[i-1].Position) == extent.Chunk(b.Position):
			b.Since = blocks[i-1].Since
		default:
			old, err := r.Old.Chunk(ashlar.LayerID(b.Version.Op), extent.Chunk(b.Position))
			if err != nil {
				return err
			}
			b.Since = old.Changed
		}
	}
	return nil
}

// importLayers returns when the in-sync replicas have imported some layers. A merge would otherwise do that while requests wait.
func (r *Replica) importLayers(epoch ashlar.Epoch, layers ...ashlar.LayerID) error {
	if r.State().Base == (protocol.Base{}) {
		return nil
	}
	return r.serve(epoch, nil, func(t *term) error {
		t.mu.Lock()
		peers := t.inSync()
		t.mu.Unlock()
		return t.parallel(len(peers), func(i int) error {
			for {
				reply, err := t.call(peers[i], &protocol.Import{Link: peers[i].link, Layers: layers})
				if err != nil || !reply.More {
					return err
				}
			}
		})
	})
}

// announceLastSteps clears the masters' list of up-to-date replicas if an original primary may have begun a truncation,
// deletion or merge that the others have not. The old release has labelled those with the next epoch.
func (t *term) announceLastSteps(s protocol.State) error {
	if !s.Original() || t.Old == nil {
		return nil
	}
	changed, err := t.Old.ChangedAfter(s.LastInSync())
	if err == nil && changed {
		return t.announce()
	}
	return err
}

// announceRepetition precedes the reply to a layer operation that has changed nothing. If the primary has made it
// before its import, an up-to-date replica may lack it.
func (t *term) announceRepetition() error {
	if !t.State().Imported() {
		return nil
	}
	return t.announce()
}

// awaitImports fails if a replica may have a lost block, but cannot say so before its first comparison has ended.
func (t *term) awaitImports(layer ashlar.LayerID, lost uint64) error {
	t.mu.Lock()
	pending := slices.ContainsFunc(members(t.config, ashlar.Syncing), func(d ashlar.DiskID) bool { return !t.converted[d] })
	t.mu.Unlock()
	visible, err := t.Disk.Visible(extent.Span{Layer: layer, Start: lost, End: lost + extent.BlockSize})
	if pending && len(visible) > 0 && visible[0].Version.Imported() {
		return fmt.Errorf("%w: a damaged block awaits the first comparison of the replicas", ashlar.NotReady)
	}
	return err
}
