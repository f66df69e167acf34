package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These errors say why the masters have supplied no header. They have no kind, so damage remains Corrupt (I-17).
var (
	// ErrNoFile also stands for a leader whose release has no such search.
	ErrNoFile       = errors.New("the masters know no file with this layer")
	ErrLeaderSilent = errors.New("the leader of the masters does not respond")
)

// Header rewrites a damaged chunk header. A header says nothing about the content, so any replica's
// will do, and so will the masters' description of the file. If the chunk's file is gone, its blocks
// are damaged afterwards. The error may wrap ErrNoFile or ErrLeaderSilent.
func (r *Repairer) Header(ctx context.Context, k chunkstore.Key) error {
	return r.header(ctx, k, false)
}

// headerAndRecords is Header for an operation that may change the chunk next. The primary also repairs the
// records that the header has hidden. Only a cancellation of that repair fails the operation (I-17).
func (r *Repairer) headerAndRecords(ctx context.Context, k chunkstore.Key) error {
	if err := r.Header(ctx, k); err != nil {
		return err
	}
	if r.Primary {
		_ = r.lostRecords(ctx, k, wholeChunk) // the caller schedules another attempt
	}
	return ctx.Err()
}

// header implements Header. With overBadSector, it replaces an unreadable header that no replica has.
func (r *Repairer) header(ctx context.Context, k chunkstore.Key, overBadSector bool) error {
	_, _, cause := r.Store.Sums(k)
	if !chunkstore.HeaderDamaged(cause) {
		return nil
	}
	r.Damaged++
	file, deleted, offered := r.headerOfPeers(ctx, k, cause)
	if deleted {
		r.Repaired++
		r.Store.Inflight().Undo(k, chunkstore.Region{Len: ashlar.ChunkSizeMax})
		return r.Store.ForgetMissing(k)
	}
	if err := r.unanswered(k); file == nil && err != nil {
		return err
	}
	var lookupErr error
	if file == nil && (overBadSector || !chunkstore.HeaderUnreadable(cause)) { // a new header costs the records in its page
		file, lookupErr = r.headerOfFile(ctx, k)
	}
	if file == nil {
		if offered {
			r.Unproven++
		}
		if !r.Store.Unresolved().Has(k) {
			r.Log.Error("cannot read a chunk header, and no reachable replica has an intact header; the chunk is unreadable", "chunk", k.String(), "err", cause)
		}
		err := cmp.Or(ctx.Err(), r.Store.Unresolved().Add(k, r.absent()), r.unresolved(k))
		if errors.Is(lookupErr, ErrNoFile) || errors.Is(lookupErr, ErrLeaderSilent) {
			return fmt.Errorf("%w, and %w", err, lookupErr)
		}
		return err
	}
	if err := r.restoreHeader(k, file); err != nil {
		r.Unproven++ // no block can be repaired without the header
		return err
	}
	r.Repaired++
	r.Log.Warn("repaired a damaged chunk header", "chunk", k.String())
	return nil
}

// restoreHeader writes a header. That can record blocks as unresolved without a search, so the chunk first
// awaits the absent disks. A merge would otherwise discard the proof that their copy is current (I-16).
func (r *Repairer) restoreHeader(k chunkstore.Key, file *wire.LayerFile) error {
	if absent, list := r.absent(), r.Store.Unresolved(); absent != nil {
		if err := list.Add(k, absent); err != nil {
			return err
		}
		defer func() { _ = list.Resolved(k) }() // a chunk that stays listed is examined again
	}
	// The lost blocks get the catalog's epoch. contentEpoch can no longer correct it once the chunk has changed (I-16).
	r.Store.LowerContentEpoch(k, r.contentEpoch(k)+1)
	return r.Store.RestoreHeader(k, file.ChunkSize, file.Origin, r.Epoch)
}

// headerOfPeers returns another replica's header. deleted says that the file is gone here, and that
// the current replicas do not know the chunk. This catalog has then lost the record of its deletion.
// offered says that a replaced replica has the chunk, but cannot read its start either.
// The header of an in-sync replica also ends the trust in a catalog row that awaits the resurvey.
// For a missing file, so does the header of any current replica.
func (r *Repairer) headerOfPeers(ctx context.Context, k chunkstore.Key, cause error) (file *wire.LayerFile, deleted, offered bool) {
	e := Evidence{Own: wire.Block{Since: r.contentEpoch(k)}, Primary: r.Primary, Ordered: true}
	known := false
	for _, p := range r.Peers {
		theirs := r.readMerged(ctx, p, k, chunkstore.Region{Len: block}, e.Own.Since, nil)
		if theirs == nil || len(theirs.List) == 0 {
			known = known || p.inSync()
			continue
		}
		if theirs.ChunkSize != 0 {
			if file = (&wire.LayerFile{ChunkSize: theirs.ChunkSize, Origin: theirs.Origin}); p.inSync() {
				chunkstore.DistrustOlderRow(r.Store, k) // this replica knows the holes (I-15)
				return file, false, false
			}
		}
		if p.Replaced && (theirs.ChunkSize != 0 || theirs.List[0].State == chunkstore.Lost) {
			known = known || chunkstore.RebuiltWithout(r.Store, k.Group, theirs.LastInSync)
		}
		offered = offered || p.Replaced && theirs.List[0].State == chunkstore.Lost
		if c := r.copyOn(p, theirs, theirs.List[0]); e.current(&c) {
			if theirs.ChunkSize != 0 && chunkstore.FileGone(cause) {
				chunkstore.DistrustOlderRow(r.Store, k)
			}
			deleted, known = true, known || theirs.ChunkSize != 0 || c.State != chunkstore.Absent || r.hiddenOnlyOn(ctx, p, k)
		}
	}
	merged := r.Store.WasWritten(k) && r.Store.HasOver(k.Group, k.Layer) // the others may have it in another layer
	rebuilt := chunkstore.MayLackChunks(r.Store, k.Group)                // they may have been copied from this replica since
	return file, deleted && !known && !merged && !rebuilt && chunkstore.FileGone(cause), offered
}

// hiddenOnlyOn reports whether a replica may have removed a chunk in a truncation that was not made here yet.
// Without the chunk, this replica would show the lower layer (I-15).
func (r *Repairer) hiddenOnlyOn(ctx context.Context, p Peer, k chunkstore.Key) bool {
	if _, layered := r.below(k); !layered {
		return false
	}
	var page wire.LayerPage
	if err := r.ask(ctx, p, &wire.ReadStack{ReadBlocks: *r.request(p, k, chunkstore.Region{})}, &page); err != nil {
		return ashlar.KindOf(err) != ashlar.Unsupported
	}
	return len(page.Stacks) > 0 && k.Index >= page.Stacks[0].Hidden
}

// headerOfFile returns a header by the write in progress or by the masters.
func (r *Repairer) headerOfFile(ctx context.Context, k chunkstore.Key) (*wire.LayerFile, error) {
	if w := r.Write; w != nil {
		return &wire.LayerFile{ChunkSize: w.ChunkSize, Origin: w.Origin}, nil
	}
	for q := (&wire.FindLayerFile{Layer: k.Layer, Chunk: k.Index}); ; {
		file := new(wire.LayerFile)
		switch err := r.Cluster.AskLeader(ctx, q, file); {
		case err == nil && file.ChunkSize != 0:
			return file, nil
		case err == nil && len(file.Cursor) == 0, errors.Is(err, ashlar.Unsupported):
			return nil, ErrNoFile
		case errors.Is(err, ashlar.Unreachable), errors.Is(err, ashlar.Timeout):
			return nil, ErrLeaderSilent
		case err != nil:
			return nil, err
		}
		q.Cursor = file.Cursor
	}
}
