package repair

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A merge leaves the lower layer's bytes in an unresolved upper block that has none. This file keeps a
// salvage from preferring them to another replica's upper bytes (I-16).

// CollectRemains precedes the merge of a range of an upper chunk. It copies an in-sync replica's bytes into
// the unresolved blocks that are empty here.
func (r *Repairer) CollectRemains(ctx context.Context, k chunkstore.Key, at chunkstore.Region) error {
	for piece := range pieces([]chunkstore.Region{at}) {
		own, err := r.Store.Inspect(k, piece.Off, piece.Len)
		if err != nil || piece.Off >= own.ChunkSize {
			return err
		}
		if !slices.ContainsFunc(own.List, lacksRemains) {
			continue
		}
		if len(own.Awaited) > 0 || r.awaitsRead(ctx, k, piece, own.List) { // an intact copy may still appear
			return ashlar.E("merge", ashlar.Corrupt, k.String(), &chunkstore.MoveDelayed{Key: k, Awaited: own.Awaited})
		}
		for _, p := range r.Peers {
			if !p.inSync() {
				continue
			}
			if err := r.storeRemains(ctx, k, piece, r.upperBlocks(ctx, p, k, piece)); err != nil {
				return err
			}
		}
		if err := r.unanswered(k); err != nil {
			return err
		}
	}
	return nil
}

// awaitsRead reports whether the primary is waiting for another replica's read error to pass, before it
// decides on an empty torn block. That decision needs the flags that storeRemains clears (I-16).
func (r *Repairer) awaitsRead(ctx context.Context, k chunkstore.Key, at chunkstore.Region, own []wire.Block) (waits bool) {
	torn := func(b wire.Block) bool { return lacksRemains(b) && b.Is(wire.BlockTorn) }
	if !r.Primary || !slices.ContainsFunc(own, torn) {
		return false
	}
	for _, p := range r.Peers {
		theirs := r.readMerged(ctx, p, k, at, 0, own)
		if theirs == nil {
			continue
		}
		for i := range min(len(own), len(theirs.List)) {
			if b := &theirs.List[i]; torn(own[i]) && b.State == chunkstore.Lost && b.ReadFailed() {
				waits = r.Cluster.AwaitsRead(k, at.Off+uint32(i)*block, true) || waits
			}
		}
	}
	return waits
}

// lacksRemains reports whether an unresolved block has neither a fingerprint nor bytes.
func lacksRemains(b wire.Block) bool {
	return b.Is(wire.BlockRecorded) && !b.Is(wire.BlockKnown|wire.BlockFromBelow) && !hasBytes(&b)
}

// storeRemains copies another replica's bytes into the blocks that lack remains.
func (r *Repairer) storeRemains(ctx context.Context, k chunkstore.Key, at chunkstore.Region, theirs []wire.Block) error {
	for ctx.Err() == nil {
		own, err := r.Store.Inspect(k, at.Off, at.Len)
		if err == nil {
			err = r.storeRemainsIn(k, own, theirs)
		}
		if !errors.Is(err, chunkstore.ErrChanged) {
			return err
		}
	}
	return ctx.Err()
}

// storeRemainsIn is one attempt of storeRemains. It first clears the flags that describe the bytes here, so that
// no rule accepts the copied bytes as torn or as confirmed (I-15).
func (r *Repairer) storeRemainsIn(k chunkstore.Key, own *wire.Blocks, theirs []wire.Block) (err error) {
	n := min(len(own.List), len(theirs))
	wanted := func(i int) bool {
		return lacksRemains(own.List[i]) && !own.List[i].ReadFailed() && theirs[i].State != chunkstore.Absent && hasBytes(&theirs[i])
	}
	flagged := where(own.Off, n, func(i int) bool { return wanted(i) && !chunkstore.Unidentified(own.List[i]) })
	for _, run := range flagged {
		in := part(own, run)
		was := slices.Clone(in.List)
		for i, b := range was {
			in.List[i] = wire.Block{State: chunkstore.Lost, Flags: wire.BlockRecorded, Since: b.Since, Keep: b.Keep}
		}
		if err := r.Store.Repair(k, was, in, r.Epoch); err != nil {
			return err
		}
	}
	if flagged != nil {
		err = r.Store.SyncChunk(k)
	}
	for i := 0; i < n && err == nil; i++ {
		if wanted(i) {
			err = chunkstore.StoreRemains(r.Store, k, own.Off+uint32(i)*block, theirs[i].Data)
		}
	}
	return err
}

// upperBlocks returns a replica's blocks, without the bytes that an interrupted upward merge may have taken
// from its lower chunk. Those may be damaged there, and intact here.
func (r *Repairer) upperBlocks(ctx context.Context, p Peer, k chunkstore.Key, at chunkstore.Region) []wire.Block {
	upper := r.read(ctx, p, k, at, 0)
	if upper == nil {
		return nil
	}
	below, layered := r.below(k)
	if downward := upper.Gen == wire.GenerationMerged; downward || !layered {
		return upper.List
	}
	lower := r.read(ctx, p, below, at, 0)
	if lower == nil || lower.ChunkSize == 0 {
		return nil
	}
	for i := range min(len(upper.List), len(lower.List)) {
		if bytes.Equal(upper.List[i].Data, lower.List[i].Data) {
			upper.List[i].Data = nil
		}
	}
	return upper.List
}

// flagsOfBytes describe the bytes of an unresolved block, and must not pass to other bytes (I-15).
const flagsOfBytes = wire.BlockBadRecord | wire.BlockTorn | wire.BlockUnproven

// KeepMergedBytes changes the unresolved blocks that a resynchronization is about to send. The replica may have
// merged them upwards, and will get holes there. So its lower chunk gets those bytes back, for a salvage.
func (r *Repairer) KeepMergedBytes(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, sent *wire.Blocks) error {
	if !slices.ContainsFunc(sent.List, unknown) {
		return nil
	}
	at := chunkstore.Region{Off: sent.Off, Len: uint32(len(sent.List)) * block}
	above, ok := r.above(k)
	if err := r.keepUnmergedBytes(ctx, k, disk, at, sent); err != nil || !ok {
		return err
	}
	lower, err := r.mustRead(ctx, disk, k, at, 0)
	if err != nil {
		return err
	}
	upper, err := r.mustRead(ctx, disk, above, at, 0)
	if err != nil {
		return err
	}
	own, err := r.Store.Inspect(above, at.Off, at.Len)
	if err != nil {
		return err
	}
	for i := range min(len(sent.List), len(lower.List), len(upper.List), len(own.List)) {
		b, theirs := &sent.List[i], &upper.List[i]
		merged := own.List[i].State == chunkstore.Absent && lower.List[i].State == chunkstore.Absent && theirs.State != chunkstore.Absent
		if merged && !theirs.Is(wire.BlockInFlight) && unknown(*b) && hasBytes(theirs) && !bytes.Equal(b.Data, theirs.Data) {
			b.Data, b.Flags = theirs.Data, b.Flags&^flagsOfBytes
			if theirs.State == chunkstore.Data {
				b.Flags |= wire.BlockUnproven
			}
		}
	}
	return nil
}

// keepUnmergedBytes is KeepMergedBytes for a replica that has missed the merge step, and will remove its lower chunk.
func (r *Repairer) keepUnmergedBytes(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, at chunkstore.Region, sent *wire.Blocks) error {
	if _, merging := r.halfMerged(k); !merging {
		return r.keepBytesUnderHoles(ctx, k, disk, at, sent)
	}
	theirs := r.readMerged(ctx, r.peer(disk), k, at, 0, nil)
	if theirs == nil {
		return ashlar.E("resynchronize", ashlar.NotReady, k.String(), r.silent[disk])
	}
	for i := range min(len(sent.List), len(theirs.List)) {
		b := &sent.List[i]
		keep := !hasBytes(b) || !b.Is(wire.BlockTorn) && !bytes.Equal(b.Data, theirs.List[i].Data)
		if unknown(*b) && keep && theirs.List[i].State == chunkstore.Data {
			b.Data, b.Flags = theirs.List[i].Data, b.Flags&^flagsOfBytes
		}
	}
	return nil
}

// keepBytesUnderHoles is KeepMergedBytes for a replica that returns late from a power loss of the group. The recovery
// may have copied damage from a merged chunk, which would cover the lower blocks that show through this replica's holes.
func (r *Repairer) keepBytesUnderHoles(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, at chunkstore.Region, sent *wire.Blocks) error {
	below, layered := r.below(k)
	if !layered {
		return nil
	}
	theirs, err := r.mustRead(ctx, disk, k, at, 0)
	if err != nil || r.isAhead(k, theirs) || !r.lostPowerAfter(k.Group, theirs.LastInSync) {
		return err
	}
	lower, err := r.mustRead(ctx, disk, below, at, 0)
	if err != nil {
		return err
	}
	for i := range min(len(sent.List), len(theirs.List), len(lower.List)) {
		b, hole := &sent.List[i], theirs.List[i].State == chunkstore.Absent && !theirs.List[i].Is(wire.BlockUnlisted)
		if hole && chunkstore.Unidentified(*b) && hasBytes(b) && b.Since <= theirs.LastInSync && lower.List[i].State == chunkstore.Data {
			*b = chunkstore.AsUnproven(*b, lower.List[i].Data)
		}
	}
	return nil
}

// keepShownBytes precedes the copy of a replica's blocks into holes. If that replica has merged the chunk upwards, its
// blocks without a fingerprint get the lower bytes here, which the merge would discard. The replica keeps its own.
func (r *Repairer) keepShownBytes(ctx context.Context, p Peer, k chunkstore.Key, theirs *wire.Blocks) {
	below, layered := r.below(k)
	if !layered || theirs.Gen == wire.GenerationMerged || r.Store.InventoryRebuilt(k.Group) || !slices.ContainsFunc(theirs.List, unknown) {
		return
	}
	at := chunkstore.Region{Off: theirs.Off, Len: uint32(len(theirs.List)) * block}
	if lower := r.read(ctx, p, below, at, 0); lower == nil || lower.ChunkSize != 0 || chunkstore.LostIn(lower) != nil {
		return
	}
	for i, shown := range r.inspectAll(below, at).List {
		if b := &theirs.List[i]; unknown(*b) && hasBytes(b) && !b.Is(wire.BlockTorn|wire.BlockFromBelow) && shown.State == chunkstore.Data {
			*b = chunkstore.AsUnproven(*b, shown.Data)
		}
	}
}

// addNewer adds the blocks with which a replaced replica has overwritten the bytes here, in the layers that it has not merged.
// A tombstone does not show the direction of its merge, so these blocks count only for a salvage, and keep their replica until then.
func (s *search) addNewer(ctx context.Context) {
	r := s.r
	for _, p := range r.Peers {
		if !p.Replaced {
			continue
		}
		_, upper := r.missedOn(ctx, p, s.key)
		if len(upper) > 0 && r.keepsChild(ctx, p, s.key) {
			upper = nil
		}
		if stack := slices.Concat(r.unmergedBelow(ctx, p, s.key), []chunkstore.Key{s.key}, upper); len(stack) > 1 {
			s.addNewerIn(ctx, p, stack)
		}
	}
}

// addNewerIn is addNewer for the chunks of one replica, the lowest first.
func (s *search) addNewerIn(ctx context.Context, p Peer, stack []chunkstore.Key) {
	shown, overwritten := make([]wire.Block, len(s.evidence)), make([]bool, len(s.evidence))
	for _, k := range stack {
		theirs, above := s.r.read(ctx, p, k, s.region(), 0), k.Layer > s.key.Layer
		if theirs == nil || above && theirs.ChunkSize != 0 && theirs.Owner != s.own.Owner { // a clone's layer
			continue
		}
		var newer []int
		for i := range min(len(s.evidence), len(theirs.List)) {
			e, b := &s.evidence[i], &theirs.List[i]
			// Only the first change above counts, because a later layer may have been merged upwards.
			if overwrites(b, &shown[i], &e.Own) || overwritten[i] && !above && hasContent(b) {
				e.Overwritten, overwritten[i], newer = true, true, append(newer, i)
			} else if b.ReadFailed() && b.State == chunkstore.Lost {
				newer = append(newer, i)
			}
			if hasContent(b) {
				shown[i] = *b
			}
		}
		if newer != nil {
			s.add(p, OtherLayer, theirs)
		}
		for _, i := range newer {
			s.evidence[i].Copies[len(s.sources)-1].Newer = true
		}
	}
}

// unmergedBelow returns a replica's chunks that show through k there, and that upward merges may have moved
// into k here. The lowest comes first. A replica that does not answer stops a salvage.
func (r *Repairer) unmergedBelow(ctx context.Context, p Peer, k chunkstore.Key) (out []chunkstore.Key) {
	parent, merging := r.halfMerged(k)
	below, ok, _ := r.unmergedOn(ctx, p, k)
	for ok && len(out) < layersMax {
		out = append(out, below)
		var page wire.LayerPage
		if r.ask(ctx, p, &wire.ReadStack{ReadBlocks: *r.request(p, below, chunkstore.Region{})}, &page) != nil || len(page.Stacks) == 0 {
			break
		}
		below.Layer = page.Stacks[0].Parent
		ok = k.Index < page.Stacks[0].Hidden && (below.Layer > parent.Layer || merging && below == parent)
	}
	slices.Reverse(out)
	return out
}

// keepsChild reports whether a layer lies directly over k both here and on an outdated replica. A downward merge
// removes the only child, so that replica has then missed none into k.
func (r *Repairer) keepsChild(ctx context.Context, p Peer, k chunkstore.Key) bool {
	return slices.ContainsFunc(r.Store.NearestOver(k.Group, k.Layer, 2)[1:], func(child ashlar.LayerID) bool {
		var page wire.LayerPage
		q := &wire.ReadStack{ReadBlocks: *r.request(p, inLayer(k, child), chunkstore.Region{})}
		return r.Store.Generation(k.Group, child) != wire.GenerationMerged && r.ask(ctx, p, q, &page) == nil &&
			len(page.Stacks) > 0 && page.Stacks[0].Parent == k.Layer
	})
}

// overwrites reports whether an unresolved block has the bytes of a replica's lower block, and its upper block differs.
func overwrites(upper, lower, own *wire.Block) bool {
	return hasContent(upper) && chunkstore.Unidentified(*own) && bytes.Equal(own.Data, lower.Data) && !bytes.Equal(own.Data, upper.Data)
}

// hasContent reports whether a block is valid and written, or damaged and has bytes.
func hasContent(b *wire.Block) bool {
	return b.State != chunkstore.Absent && (b.State != chunkstore.Lost || hasBytes(b))
}
