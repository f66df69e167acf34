package repair

import (
	"bytes"
	"context"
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
	empty := func(b wire.Block) bool { return chunkstore.Unidentified(b) && len(b.Data) == 0 }
	for piece := range pieces([]chunkstore.Region{at}) {
		own, err := r.Store.Inspect(k, piece.Off, piece.Len)
		if err != nil || piece.Off >= own.ChunkSize {
			return err
		}
		if !slices.ContainsFunc(own.List, empty) {
			continue
		}
		if len(own.Awaited) > 0 { // the chunk could not leave its layer anyway
			return ashlar.E("merge", ashlar.Corrupt, k.String(), &chunkstore.MoveDelayed{Key: k, Awaited: own.Awaited})
		}
		for _, p := range r.Peers {
			if !p.inSync() {
				continue
			}
			for i, b := range r.upperBlocks(ctx, p, k, piece) {
				if !hasBytes(&b) || b.State == chunkstore.Absent {
					continue
				}
				if err := chunkstore.StoreRemains(r.Store, k, piece.Off+uint32(i)*block, b.Data); err != nil {
					return err
				}
			}
		}
		if err := r.unanswered(k); err != nil {
			return err
		}
	}
	return nil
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
			b.Data, b.Flags = theirs.Data, b.Flags&^(wire.BlockBadRecord|wire.BlockTorn) // these flags describe the bytes here (I-15)
		}
	}
	return nil
}

// keepUnmergedBytes is KeepMergedBytes for a replica that has missed the merge step, and will remove its lower chunk.
func (r *Repairer) keepUnmergedBytes(ctx context.Context, k chunkstore.Key, disk ashlar.DiskID, at chunkstore.Region, sent *wire.Blocks) error {
	if _, merging := r.halfMerged(k); !merging {
		return nil
	}
	theirs := r.readMerged(ctx, r.peer(disk), k, at, 0, nil)
	if theirs == nil {
		return ashlar.E("resynchronize", ashlar.NotReady, k.String(), r.silent[disk])
	}
	for i := range min(len(sent.List), len(theirs.List)) {
		if b := &sent.List[i]; unknown(*b) && !hasBytes(b) && theirs.List[i].State == chunkstore.Data {
			b.Data, b.Flags = theirs.List[i].Data, b.Flags&^(wire.BlockBadRecord|wire.BlockTorn)
		}
	}
	return nil
}

// findOverwritten sets Evidence.Overwritten by the replaced replicas that have missed an upward merge.
func (s *search) findOverwritten(ctx context.Context) {
	r := s.r
	for _, p := range r.Peers {
		if !p.Replaced {
			continue
		}
		below, unmerged, _ := r.unmergedOn(ctx, p, s.key) // a replica that does not answer stops the salvage
		if !unmerged {
			continue
		}
		upper, lower := r.read(ctx, p, s.key, s.region(), 0), r.read(ctx, p, below, s.region(), 0)
		if upper == nil || lower == nil {
			continue
		}
		for i := range min(len(s.evidence), len(upper.List), len(lower.List)) {
			e, b := &s.evidence[i], &upper.List[i]
			if overwrites(b, &lower.List[i], &e.Own) {
				e.Overwritten = true
			}
		}
	}
}

// addNewer adds the upper blocks of the replaced replicas that have missed a downward merge. A tombstone does not
// show the direction of its merge, so these blocks count only for a salvage, and keep their replica until then.
func (s *search) addNewer(ctx context.Context) {
	r := s.r
	for _, p := range r.Peers {
		if !p.Replaced {
			continue
		}
		_, missed := r.missedOn(ctx, p, s.key)
		if len(missed) == 0 || r.keepsChild(ctx, p, s.key) {
			continue
		}
		shown := r.read(ctx, p, s.key, s.region(), 0)
		for _, k := range missed {
			upper := r.read(ctx, p, k, s.region(), 0)
			if shown == nil || upper == nil || upper.ChunkSize != 0 && upper.Owner != s.own.Owner { // a clone's layer
				continue
			}
			s.add(p, OtherLayer, upper)
			for i := range min(len(s.evidence), len(upper.List), len(shown.List)) {
				e, b := &s.evidence[i], &upper.List[i]
				overwritten := overwrites(b, &shown.List[i], &e.Own)
				e.Overwritten = e.Overwritten || overwritten
				e.Copies[len(e.Copies)-1].Newer = overwritten || b.ReadFailed() && b.State == chunkstore.Lost
				if b.State != chunkstore.Absent {
					shown.List[i] = *b
				}
			}
		}
	}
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
	written := upper.State != chunkstore.Absent && (upper.State != chunkstore.Lost || hasBytes(upper))
	return written && chunkstore.Unidentified(*own) && bytes.Equal(own.Data, lower.Data) && !bytes.Equal(own.Data, upper.Data)
}
