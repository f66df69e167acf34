package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has both sides of the request by which a primary gets blocks for its own repair.

// fetchMax is the most data of a Fetch, in bytes.
const fetchMax = ashlar.IOMax

// fetch asks the members of a source in turn for blocks, until use accepts a reply. The error is
// NotReady if a member that could not be asked may have them, and Corrupt if none has.
func (t *seat) fetch(ctx context.Context, from *source, k chunkstore.Key, off, n uint32, e ashlar.Epoch, use func(*wire.FetchReply) error) error {
	last := errNoCopy
	for _, m := range from.members {
		var rep wire.FetchReply
		err := t.fetchFrom(ctx, &wire.Fetch{Disk: m, Group: t.group, Epoch: e, Since: from.since, Layer: k.Layer, Chunk: k.Index, Off: off, Len: n}, &rep)
		if err == nil {
			err = use(&rep)
		}
		if err == nil {
			return nil
		}
		if !ashlar.KindOf(last).Retryable() {
			last = err
		}
	}
	if kind := ashlar.KindOf(last); ctx.Err() != nil || kind.Retryable() {
		return ashlar.E("mend", ashlar.NotReady, k.String(), last)
	}
	return ashlar.E("mend", ashlar.Corrupt, k.String(), last)
}

// fetchFrom asks one member.
func (t *seat) fetchFrom(ctx context.Context, f *wire.Fetch, rep *wire.FetchReply) error {
	ctx, cancel := context.WithTimeout(ctx, memberSlow)
	defer cancel()
	req := wire.Message(f)
	if f.Since != 0 && t.mayHaveMissedSync(f.Disk) {
		req = &wire.FetchIntact{Fetch: *f}
	}
	return t.l.s.cfg.RPC.Call(ctx, t.addr(f.Disk), req, rep)
}

// mayHaveMissedSync reports whether a sync may have been acknowledged without a syncing member.
// If that member lost power, its chunk can be older than the synced content, although it received
// every write. Only a member that was in sync until this replica lost power is sure to have
// missed none. Chunks that had unsynced writes here get a later epoch before they are served.
func (t *seat) mayHaveMissedSync(m ashlar.DiskID) bool {
	return !t.lostPower || !slices.Contains(t.lastPeers, m)
}

func fetchedKey(f *wire.Fetch) chunkstore.Key {
	return chunkstore.Key{Group: f.Group, Layer: f.Layer, Index: f.Chunk}
}

// handleFetch serves wire.Fetch.
func (s *Server) handleFetch(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Fetch)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return t.readForRepair(r, m)
}

// handleFetchIntact serves wire.FetchIntact.
func (s *Server) handleFetchIntact(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.FetchIntact)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	store, k := t.d.store, fetchedKey(&m.Fetch)
	if store.IsSuspect(k) || store.Unverified(m.Group) && !store.Has(k) {
		return nil, ashlar.E("fetch", ashlar.Stale, k.String(), errors.New("this replica may have lost unsynced writes, so it cannot be the source of a repair"))
	}
	return t.readForRepair(r, &m.Fetch)
}

// readForRepair reads the blocks that a primary asks for.
func (t *seat) readForRepair(r *rpc.Request, m *wire.Fetch) (wire.Message, error) {
	if m.Len > fetchMax {
		return nil, ashlar.E("fetch", ashlar.Invalid, t.subject(), fmt.Errorf("the request for %d bytes of chunk data exceeds the size limit (a bug or version"+
			" mismatch in the sender)", m.Len))
	}
	if rec, _ := t.d.store.Group(m.Group); rec.LastInSync < m.Since {
		return nil, ashlar.E("fetch", ashlar.Stale, t.subject(), fmt.Errorf("this replica is outdated: it was last in sync in epoch %d of the placement group", rec.LastInSync))
	}
	k, rep := fetchedKey(m), &wire.FetchReply{}
	info, ok, err := t.d.store.Info(k)
	if err != nil {
		return nil, err
	}
	if ok {
		rep.ChunkSize, rep.Origin = info.ChunkSize, info.Origin
	}
	rep.States, rep.Sums, rep.Data, err = t.d.store.Export(k, m.Off, m.Len, r.Buffer(int(m.Len)))
	if err == nil {
		rep.End, err = t.d.store.End(k, m.Off, m.Len)
	}
	if err != nil {
		return nil, err
	}
	return rep, nil
}
