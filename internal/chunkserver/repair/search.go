package repair

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// search collects the copies of a run of damaged blocks.
type search struct {
	r        *Repairer
	key      chunkstore.Key
	own      *wire.Blocks
	evidence []Evidence
	choices  []Choice
	sources  []source // one for each copy of a block
	// below and merged are the results of halfMerged at the start.
	below  chunkstore.Key
	merged bool
	// above and mergingDown are the results of mergedDown at the start. upper are that chunk's blocks during the merge.
	above       chunkstore.Key
	mergingDown bool
	upper       *wire.Blocks
	powerLosses []wire.PowerLoss // of the other in-sync replicas
}

type source struct {
	end      uint32
	gen      ashlar.Generation
	replaced bool
}

func (r *Repairer) newSearch(k chunkstore.Key, own *wire.Blocks) *search {
	s := &search{r: r, key: k, own: own, choices: make([]Choice, len(own.List))}
	s.below, s.merged = r.halfMerged(k)
	stack, _ := r.Store.Stacked(k.Group, k.Layer)
	s.above, s.mergingDown = r.mergedDown(k)
	content, digests := r.contentEpoch(k), r.Store.ContentDigests(k)
	for i, b := range own.List {
		if !r.Settling {
			b.Flags &^= wire.BlockInterrupted
		}
		switch {
		case b.Is(wire.BlockTorn) && !b.Is(wire.BlockRecorded):
			b.Since = r.Before
		case !b.Is(wire.BlockTorn) && content != 0:
			b.Since = min(content, cmp.Or(b.Since, content))
		}
		s.evidence = append(s.evidence, Evidence{Own: b, Primary: r.Primary, Salvage: r.Salvage, Layered: stack.Parent != 0 && k.Index < stack.Hidden})
		s.evidence[i].Ordered = r.isOrdered(&b, own.Off+uint32(i)*block)
		s.evidence[i].Unapplied = b.Is(wire.BlockInFlight) && r.Store.Inflight().HasUnapplied(k, own.Off+uint32(i)*block)
		s.evidence[i].HasDigest = slices.ContainsFunc(digests, func(d chunkstore.ContentDigest) bool { return s.describes(d, i) })
	}
	if i := int(own.End/block) - int(own.Off/block); i >= 0 && i < len(s.evidence) {
		s.evidence[i].End = uint16(own.End % block)
	}
	return s
}

func (s *search) region() chunkstore.Region {
	return chunkstore.Region{Off: s.own.Off, Len: uint32(len(s.own.List)) * block}
}

// choose decides by the copies so far, and reports whether every block has a content.
func (s *search) choose() bool {
	for i := range s.evidence {
		if s.choices[i] = Choose(&s.evidence[i]); s.choices[i].Verdict == Ambiguous && s.awaitsCopy(i) {
			s.choices[i] = Choice{Restored, s.upper.List[i].State, s.upper.List[i].Data, -1}
		}
	}
	return s.count(Unresolved) == 0
}

// awaitsCopy reports whether a downward merge will overwrite a block with an intact one.
func (s *search) awaitsCopy(i int) bool {
	return s.upper != nil && i < len(s.upper.List) && (s.upper.List[i].State == chunkstore.Data || s.upper.List[i].State == chunkstore.Zero)
}

// copiedDown reports whether a downward merge may have overwritten a block in this epoch. A copy of an
// earlier epoch is repeated before any replica releases the upper block.
func (s *search) copiedDown(i int) bool {
	since := s.evidence[i].Own.Since
	return s.upper != nil && i < len(s.upper.List) && s.upper.List[i].State != chunkstore.Absent && (since == 0 || since >= s.r.Epoch)
}

func (s *search) count(v Verdict) (n int) {
	for _, c := range s.choices {
		if c.Verdict == v {
			n++
		}
	}
	return n
}

// lacks reports whether an unresolved block has any of the flags.
func (s *search) lacks(f wire.BlockFlags) bool {
	return where(0, len(s.choices), func(i int) bool { return s.choices[i].Verdict == Unresolved && s.evidence[i].Own.Is(f) }) != nil
}

// run asks the in-sync replicas, then the others, and then looks in other layers.
func (s *search) run(ctx context.Context) (err error) {
	r := s.r
	if s.mergingDown {
		if s.upper, err = r.Store.Inspect(s.above, s.own.Off, s.region().Len); err != nil {
			return err
		}
	}
	for _, inSync := range []bool{true, false} {
		if !inSync {
			s.readPowerLosses(ctx)
		}
		for _, p := range r.Peers {
			if p.inSync() == inSync {
				theirs := r.readMerged(ctx, p, s.key, s.region(), s.evidence[0].Own.Since, s.own.List)
				s.add(p, SameLayer, s.withoutMergedHoles(ctx, p, theirs))
			}
		}
		if s.choose() {
			return nil
		}
		// A digest counts for more than the epoch of a replica that is not in sync (I-15).
		if !inSync || slices.ContainsFunc(r.Peers, func(p Peer) bool { return !p.inSync() && !p.offline() }) {
			s.proveByDigests(ctx)
		}
	}
	s.proveByTruncations(ctx)
	s.proveByLowerCopy(ctx)
	if r.Primary && where(0, len(s.choices), s.needsLower) != nil {
		s.readBelow(ctx)
	}
	if where(0, len(s.choices), func(i int) bool {
		return s.choices[i].Verdict == Unresolved && s.evidence[i].record().Is(wire.BlockKnown)
	}) != nil {
		s.searchLayers(ctx)
	}
	if before := len(s.sources); r.Primary && slices.ContainsFunc(s.own.List, unknown) {
		if s.readAbove(ctx); len(s.sources) > before && !s.choose() {
			s.proveByDigests(ctx) // it has skipped the blocks that had no copy
		}
	}
	if slices.ContainsFunc(s.own.List, chunkstore.Unidentified) {
		s.addNewer(ctx)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	final := !slices.ContainsFunc(r.Peers, func(p Peer) bool { return r.silent[p.Disk] != nil && (p.inSync() || r.Patient) })
	torn := s.lacks(wire.BlockTorn) || slices.ContainsFunc(s.evidence, func(e Evidence) bool { return e.tornCopy() >= 0 })
	complete := final && r.Primary && (r.Salvage || torn) && s.noDiskMissing(ctx)
	for i := range s.evidence {
		e := &s.evidence[i]
		waits := r.Cluster.AwaitsRead(s.key, s.own.Off+uint32(i)*block, complete && e.hasUnreadableCopy())
		e.Final, e.Complete = final, complete && (r.Salvage || !waits)
	}
	s.choose()
	return nil
}

// hasUnreadableCopy reports whether a read error hides a copy that may be intact (I-16).
func (e *Evidence) hasUnreadableCopy() bool {
	return slices.ContainsFunc(e.Copies, func(c Copy) bool { return c.State == chunkstore.Lost && c.ReadFailed() && e.mayBeCurrent(&c) })
}

// add adds a replica's blocks, unless they are nil.
func (s *search) add(p Peer, place Place, theirs *wire.Blocks) {
	if theirs == nil {
		return
	}
	frozen := s.r.Store.HasOver(s.key.Group, s.key.Layer)
	released := frozen && s.r.released(s.key, theirs)
	// A truncation that was made here may still be on its way to the replica (I-10).
	untruncated := !frozen && theirs.Gen != 0 && theirs.Gen < s.r.Cluster.Generation(s.key.Layer)
	ahead, synced := s.r.isAhead(s.key, theirs), chunkstore.SyncedEpoch(s.r.Store, s.key.Group)
	var upToDateIn ashlar.Epoch // a rebuilt catalog gives this epoch to all chunks
	if theirs.LastInSync != 0 && s.r.Store.WasUpToDate(s.key.Group, p.Disk) {
		upToDateIn = chunkstore.LastRebuild(s.r.Store, s.key.Group)
	}
	s.sources = append(s.sources, source{theirs.End, theirs.Gen, p.Replaced && p.Disk != 0}) // disk 0 stands for this replica
	for i := range s.evidence {
		e := &s.evidence[i]
		c := s.copyOn(p, theirs, wire.Block{State: chunkstore.Lost})
		c.Place, c.OtherFile = place, place != SameLayer && theirs.Owner != s.own.Owner
		c.Ahead = ahead || !frozen && s.predates(e, theirs.Gen)
		c.MissedNoSync = c.MissedNoSync || !e.HasDigest && e.Own.Since < synced && synced <= c.LastInSync
		// A missing chunk stands for holes only if it was released, or if its first write may not have arrived (I-11).
		firstWrite := e.Own.Is(wire.BlockInterrupted) || e.Own.Is(wire.BlockTorn) && (e.Layered || !hasDataWithoutRecord(&e.Own))
		if i < len(theirs.List) && (theirs.ChunkSize != 0 || released || theirs.List[i].State == chunkstore.Lost || !frozen && firstWrite) {
			c.Block = theirs.List[i]
		}
		if untruncated {
			c.Flags |= wire.BlockInFlight
		}
		// A replica that has not made the copy yet has the snapshot's version (I-15).
		switch from := &s.sources[len(s.sources)-1]; {
		case p.Disk == 0 || !p.inSync() || place != SameLayer || !s.copiedDown(i):
		case s.upper.List[i].State == chunkstore.Lost:
			c.Place = OtherLayer // only a fingerprint can select it
		default:
			c.Block, from.end = s.upper.List[i], max(from.end, s.upper.End)
		}
		if !c.Is(wire.BlockSuspect) { // an up-to-date replica may still have missed a sync
			c.LastInSync = max(c.LastInSync, min(e.Own.Since, upToDateIn))
		}
		c.NeedsProof = s.needsProof(i, &c, theirs.Gen)
		e.Copies = append(e.Copies, c)
	}
}

// needsLower reports whether an unresolved block showed the lower layer when it was truncated. If its
// record was already lost then, the hole of a current replica proves that.
func (s *search) needsLower(i int) bool {
	e := &s.evidence[i]
	hole := func(c Copy) bool { return c.State == chunkstore.Absent && e.current(&c) }
	return s.choices[i].Verdict == Unresolved && e.Layered &&
		(e.Own.Is(wire.BlockFromBelow) || e.Own.Keep != 0 && unknown(e.Own) && !s.merged && slices.ContainsFunc(e.Copies, hole))
}

// readBelow adds the lower blocks that a truncation could not copy. It repairs them first.
func (s *search) readBelow(ctx context.Context) {
	r, counts := s.r, s.r.Counts
	stack, _ := r.Store.Stacked(s.key.Group, s.key.Layer)
	s.add(Peer{}, SameLayer, &wire.Blocks{})
	for i := range s.evidence {
		e, p := &s.evidence[i], make([]byte, block)
		read := func() error {
			_, _, err := r.Store.Read(inLayer(s.key, stack.Parent), s.own.Off+uint32(i)*block, block, p)
			return err
		}
		if s.needsLower(i) && r.Do(ctx, read) == nil {
			e.Copies[len(e.Copies)-1] = Copy{Block: wire.Block{State: chunkstore.Data, Data: p}, Proven: true}
		}
	}
	r.Counts = counts // they are of this chunk
}

// searchLayers adds the copies that a merge or a truncation has left in other layers.
func (s *search) searchLayers(ctx context.Context) {
	r, k := s.r, s.key
	q := &wire.FindMovedBlocks{ReadBlocks: *r.request(Peer{}, k, s.region()), Layers: relatedLayers(r.Store, k)}
	for i := range s.evidence {
		q.Sums = append(q.Sums, s.evidence[i].record().Sum)
	}
	for _, found := range FindMoved(r.Store, q) {
		blocks, _ := r.Store.Inspect(inLayer(k, found.Layer), q.Off, q.Len) // storing the result reports a failed disk
		s.add(Peer{Replaced: true}, OtherLayer, blocks)
	}
	for _, g := range r.Store.Generations(k.Group) {
		if g.Gen == wire.GenerationMerged {
			q.Layers = append(q.Layers, g.Layer)
		}
	}
	q.Layers = q.Layers[:min(len(q.Layers), wire.GensMax)]
	over := r.Store.NearestOver(k.Group, k.Layer, 2)
	for _, p := range r.Peers {
		var reply wire.ChunkKeysReply
		q.ReadBlocks = *r.request(p, k, s.region())
		if errors.Is(r.ask(ctx, p, q, &reply), ashlar.Unsupported) && len(over) == 2 {
			reply.Chunks = []wire.ChunkKey{name(inLayer(k, over[1]))}
		}
		for _, found := range reply.Chunks {
			other, place := inLayer(k, found.Layer), OtherLayer
			if s.mergedWith(other, over) {
				place = MergedLayer
			}
			theirs := r.read(ctx, p, other, s.region(), 0)
			s.add(p, place, theirs)
			if upper, ok := r.above(other); ok && upper == k && theirs != nil && slices.ContainsFunc(s.own.List, lacksHash) {
				s.markShownBelow(ctx, p)
			}
		}
	}
}

// mergedWith reports whether a merge may have moved the blocks between this chunk and another.
func (s *search) mergedWith(other chunkstore.Key, over []ashlar.LayerID) bool {
	store := s.r.Store
	lower, merging := s.r.halfMerged(s.key)
	return len(over) == 2 && over[1] == other.Layer || merging && lower == other || store.Generation(other.Group, other.Layer) == wire.GenerationMerged && !store.Has(other)
}

// markShownBelow treats the last copies as merged, where they show through a replica's holes. Either this
// replica has merged those blocks upwards, or that one downwards. A hole from a missed write does not count (I-15).
func (s *search) markShownBelow(ctx context.Context, p Peer) {
	theirs := s.r.read(ctx, p, s.key, s.region(), 0)
	if theirs == nil || theirs.LastInSync == 0 {
		return
	}
	released := s.r.released(s.key, theirs)
	for i := range min(len(s.evidence), len(theirs.List)) {
		e, c := &s.evidence[i], s.copyOn(p, theirs, theirs.List[i])
		if c.State == chunkstore.Absent && (e.current(&c) || released && !c.Is(wire.BlockUnlisted)) {
			e.Copies[len(e.Copies)-1].Place = MergedLayer
		}
	}
}

// noDiskMissing reports whether every disk that may have the blocks has answered or was given up.
func (s *search) noDiskMissing(ctx context.Context) bool {
	answered := s.r.answered()
	missing := slices.DeleteFunc(slices.Concat(s.r.absent(), s.own.Awaited), func(d ashlar.DiskID) bool { return slices.Contains(answered, d) })
	if len(missing) == 0 {
		return true
	}
	removed, err := s.r.Cluster.RemovedDisks(ctx, missing)
	return err == nil && !slices.ContainsFunc(missing, func(d ashlar.DiskID) bool { return !slices.Contains(removed, d) })
}

// store makes the choices take effect.
func (s *search) store(ctx context.Context) error {
	r, k := s.r, s.key
	if s.overtaken() {
		return chunkstore.ErrChanged
	}
	// Once a block is recorded as unresolved, its interrupted write no longer explains it.
	if err := r.unanswered(k); err != nil && s.lacks(wire.BlockInterrupted) {
		return err
	}
	if n := s.count(Ambiguous); n > 0 {
		if err := r.Cluster.ReportAmbiguous(ctx, k, s.own.Origin, r.ambiguous[k]+n); err != nil {
			return ashlar.E("repair", ashlar.NotReady, k.String(), err)
		}
	}
	left := s.count(Unresolved)
	if left > 0 {
		if !r.Store.Unresolved().Has(k) {
			r.Log.Error("no reachable replica has an intact copy of some blocks; reads of them fail until a disk with a copy returns",
				"file", s.own.Hint, "inode", s.own.Owner, "chunk", k.String(), "blocks", left)
		}
		if err := r.Store.Unresolved().Add(k, r.absent()); err != nil {
			return err
		}
	}
	for _, at := range where(s.own.Off, len(s.choices), s.mayUndoWrite) {
		r.Store.Inflight().Undo(k, at)
	}
	unstored := false
	if identified := s.keepFingerprints(); identified || left < len(s.choices) || slices.ContainsFunc(s.own.List, func(b wire.Block) bool { return !b.Is(wire.BlockRecorded) }) {
		if err := s.write(); errors.Is(err, ashlar.Corrupt) {
			left, unstored = len(s.choices), true // the records cannot be read
		} else if err != nil {
			return err
		}
	}
	r.Damaged += uint64(len(s.choices))
	r.Repaired += uint64(len(s.choices) - left)
	r.Accepted += uint64(s.count(Torn) + s.count(Ambiguous))
	if r.ambiguous == nil {
		r.ambiguous = map[chunkstore.Key]int{}
	}
	r.ambiguous[k] += s.count(Ambiguous)
	for i, e := range s.evidence {
		for j, c := range e.Copies {
			needed := unstored
			if s.choices[i].Verdict == Unresolved {
				needed = e.mayBeCurrent(&c)
			}
			if needed && s.sources[j].replaced {
				r.Unproven++
			}
		}
	}
	return nil
}

// overtaken reports whether the search has failed for a block that is no longer recorded as unresolved.
// A concurrent repair can cause that failure, because it also changes the other replicas (I-16).
// Such a search may have nothing to write, so the disk's own check would not notice the change.
func (s *search) overtaken() bool {
	if !s.lacks(wire.BlockRecorded) {
		return false
	}
	states, _, err := chunkstore.ReadableSums(s.r.Store, s.key)
	if err != nil {
		return false // the blocks are still unreadable
	}
	for i, b := range s.own.List {
		at := int(s.own.Off/block) + i
		if s.choices[i].Verdict == Unresolved && b.Is(wire.BlockRecorded) && (at >= len(states) || states[at] != chunkstore.Lost) {
			return true
		}
	}
	return false
}

// postpone records all blocks as unresolved, which needs no space for data.
func (s *search) postpone(ctx context.Context) error {
	s.r.Log.Warn("cannot repair damaged blocks because the disk is full; free some space on that disk", "chunk", s.key.String())
	if err := s.r.Store.Unresolved().Add(s.key, nil); err != nil { // otherwise store would log that no copy exists
		return err
	}
	s.choices = slices.Repeat([]Choice{{Source: -1}}, len(s.choices))
	return s.store(ctx)
}

// write stores the result, unless a merge has removed the lower chunk since the start. The chosen holes
// stand for that chunk's blocks, and would read as zeros (I-15).
func (s *search) write() error {
	r := s.r
	r.MergeStep.Lock()
	defer r.MergeStep.Unlock()
	if below, merged := r.halfMerged(s.key); below != s.below || merged != s.merged {
		return chunkstore.ErrChanged
	}
	if above, merging := r.mergedDown(s.key); above != s.above || merging != s.mergingDown {
		return chunkstore.ErrChanged // a copied block without a fingerprint looks like the block that it has replaced
	}
	return r.Store.Repair(s.key, s.own.List, s.result(), r.Epoch)
}

// mayUndoWrite reports whether a block's choice may lack a write that is in flight here.
func (s *search) mayUndoWrite(i int) bool {
	own, c := &s.evidence[i].Own, &s.choices[i]
	return own.Is(wire.BlockInFlight) && c.Verdict != Unresolved && (!own.Is(wire.BlockKnown) || !chunkstore.Matches(own.Fingerprint, c.Data))
}

// result returns the chosen blocks.
func (s *search) result() *wire.Blocks {
	out := &wire.Blocks{ChunkSize: s.own.ChunkSize, Origin: s.own.Origin, Off: s.own.Off}
	for i, c := range s.choices {
		b, end := s.evidence[i].Own, s.own.End
		if c.Source >= 0 && b.Keep == 0 {
			end = s.sources[c.Source].end
		}
		if c.Verdict != Unresolved {
			b = wire.Block{State: c.State, Data: c.Data, Fingerprint: chunkstore.FingerprintOf(c.Data)}
		}
		out.List = append(out.List, b)
		out.End = max(out.End, min(end, out.Off+uint32(i+1)*block))
	}
	return out
}
