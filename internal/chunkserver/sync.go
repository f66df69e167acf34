package chunkserver

import (
	"context"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleSync makes every acknowledged write of an object durable on all
// members.
func (s *Server) handleSync(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Sync)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	t, err := l.admit(ctx, r, &m.Address)
	if err != nil {
		return nil, err
	}
	if err := t.gateRead(&m.Address); err != nil {
		return nil, err
	}
	if err := t.sync(ctx, &m.Address); err != nil {
		return nil, err
	}
	return nil, t.answerable()
}

// sync syncs on every member that gets writes. If one fails it is reported,
// and the rest is synced again in the next epoch: a write acknowledged before
// is on all members of that one too (I-5).
func (t *replica) sync(ctx context.Context, a *wire.Address) error {
	for {
		var e ashlar.Epoch
		var members []ashlar.DiskID
		err := t.until(ctx, func(g *replication.Group) (bool, error) {
			if g.Phase() == replication.Following {
				return false, ashlar.WrongEpoch
			}
			e, members = g.Epoch(), g.Members()
			return g.Phase() == replication.Serving, nil
		})
		if err != nil {
			return err
		}
		// A member that misses only a sync stays up to date. It syncs before it takes over.
		if err = t.syncOnce(e, members, a); err == nil {
			return nil
		}
		if t.d.failed() != nil {
			return ashlar.E("sync", ashlar.NotReady, fmt.Sprintf("pg %d", t.group), err)
		}
		t.l.s.sleep(ctx, retryMin)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

func (t *replica) syncOnce(e ashlar.Epoch, members []ashlar.DiskID, a *wire.Address) error {
	errs := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, d := range members {
		wg.Go(func() {
			m := &wire.ReplicaSync{Disk: d, Address: *a}
			m.Epoch = e
			ctx := t.job(d, e)
			err := t.call(ctx, d, e, m, nil)
			if err != nil && !t.attached(d, e) {
				err = nil // a syncing member that begins anew is synced at its end
			}
			if ashlar.KindOf(err) == ashlar.IO {
				t.failed(d, e, err)
			}
			errs[i] = err
		})
	}
	errs[len(members)] = t.d.store.SyncLayer(t.group, a.Layer)
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// attached tells whether a member is in-sync in an epoch or, if syncing, gets
// every write.
func (t *replica) attached(d ashlar.DiskID, e ashlar.Epoch) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sm.Epoch() != e {
		return true // whatever failed has to be done again
	}
	return t.sm.Attached(d, e)
}

// handleReplicaSync makes an object's data durable.
func (s *Server) handleReplicaSync(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ReplicaSync)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	return nil, t.d.store.SyncLayer(m.Group, m.Layer)
}
