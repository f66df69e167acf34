package object

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// syncsMax is the most groups that one call waits for at a time.
const syncsMax = 128

// Sync returns when every acknowledged write of the object, by whomever, is
// on stable storage on all in-sync members of every group that an object of
// the given size uses. It fails with ErrUnsyncedLost if writes that ref.Unsynced tracks may be lost.
func (s *Store) Sync(ctx context.Context, ref *Ref, size uint64) error {
	return s.SyncGroups(ctx, ref, groups(&ref.Layout, size))
}

// SyncGroups is Sync for some of the object's groups: who knows which were written.
// It fails with ErrGroupGone only after it has synced all groups that still exist.
func (s *Store) SyncGroups(ctx context.Context, ref *Ref, groups []ashlar.PGID) error {
	// This precedes the batches, which do not cover later writes.
	before := make([]unsyncedGroup, len(groups))
	for i, g := range groups {
		before[i] = ref.Unsynced.before(g)
	}
	var sent rpc.SyncBatches[wire.Address]
	if len(groups) > 1 {
		needed, cancel := context.WithCancel(ctx)
		defer cancel()
		sent = s.startBatches(needed, ref, groups)
	}
	// A loss in one group must not keep the others from being synced, or it would be reported again.
	var lost, gone atomic.Pointer[error]
	err := parallelUpTo(syncsMax, before, func(was *unsyncedGroup) error {
		err := s.syncGroup(ctx, ref, *was, sent)
		if errors.Is(err, ErrUnsyncedLost) {
			lost.Store(&err)
			return nil
		}
		if errors.Is(err, ErrGroupGone) {
			gone.Store(&err)
			return nil
		}
		return err
	})
	if p := lost.Load(); p != nil {
		return *p
	}
	if p := gone.Load(); p != nil && err == nil {
		return *p
	}
	return err
}

// startBatches sends the first attempts for the groups whose primaries are known, in one message per node.
func (s *Store) startBatches(ctx context.Context, ref *Ref, groups []ashlar.PGID) rpc.SyncBatches[wire.Address] {
	session, _, err := s.masters.WaitSession(ctx)
	if err != nil || ctx.Err() != nil || ref.Expired(s.clock.Now()) {
		return nil // run reports it
	}
	byAddr := map[string][]wire.Address{}
	for _, g := range groups {
		if k := s.place(g).known(); k != nil {
			byAddr[k.addr] = append(byAddr[k.addr], address(ref, k, session, 0))
		}
	}
	return rpc.StartSyncBatches(s.clock, byAddr, func(addr string, syncs []wire.Address, reply wire.Message) error {
		m := &wire.SyncBatch{Address: syncs[0]}
		for _, a := range syncs {
			m.Groups = append(m.Groups, wire.GroupEpoch{Group: a.Group, Epoch: a.Epoch})
		}
		return s.rpc.Call(ctx, addr, m, reply)
	})
}

// groups returns the groups that hold bytes of an object of the given size.
func groups(l *ashlar.Layout, size uint64) []ashlar.PGID {
	var out []ashlar.PGID
	seen := map[ashlar.PGID]bool{}
	chunks := l.Chunks(size)
	for i := range l.Segments {
		seg := &l.Segments[i]
		if seg.First >= chunks {
			break
		}
		end := chunks
		if i+1 < len(l.Segments) {
			end = min(end, l.Segments[i+1].First)
		}
		for _, g := range seg.Groups[:min(uint32(len(seg.Groups)), end-seg.First)] {
			if !seen[g] {
				seen[g] = true
				out = append(out, g)
			}
		}
	}
	return out
}

type syncRequest struct {
	store *Store
	ref   *Ref
	sent  rpc.SyncBatches[wire.Address]
	epoch ashlar.Epoch // of the last attempt
}

func (r *syncRequest) prepare(ctx context.Context, k *known) (wire.Message, wire.Message, error) {
	session, _, err := r.store.masters.WaitSession(ctx)
	if err != nil {
		return nil, nil, err
	}
	r.epoch = k.group.Epoch
	return &wire.Sync{Address: address(r.ref, k, session, 0)}, nil, nil
}

// call sends m, unless it succeeds in its batch.
func (r *syncRequest) call(ctx context.Context, addr string, m *wire.Sync) error {
	return r.sent.Do(ctx, m.Address, func(ctx context.Context) error { return r.store.rpc.Call(ctx, addr, m, nil) })
}

func (r *syncRequest) failed(error) {}
func (r *syncRequest) done() error  { return nil }
