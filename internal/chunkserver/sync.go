package chunkserver

import (
	"cmp"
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
	t, err := admitSync(ctx, l, r, &m.Address)
	if err != nil {
		return nil, err
	}
	return nil, layerSync{t: t, address: &m.Address}.run(ctx)
}

func admitSync(ctx context.Context, l *incarnation, r *rpc.Request, a *wire.Address) (*replica, error) {
	t, err := l.admit(ctx, r, a)
	if err != nil {
		return nil, err
	}
	return t, t.layers.checkRead(a)
}

// layerSync is one sync of a layer on all replicas that receive writes.
type layerSync struct {
	t       *replica
	address *wire.Address
	sent    rpc.SyncBatches[wire.ReplicaSync] // the requests that a batch has already sent to members
}

// run returns nil if the sync may be acknowledged. It reports a member that fails, and repeats the sync in
// the next epoch. All members of that epoch have the acknowledged writes too (I-5).
func (s layerSync) run(ctx context.Context) error {
	t := s.t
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
		if err = s.attempt(e, members); err == nil {
			return t.checkWriteReply()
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

// attempt syncs the local disk and the members concurrently.
func (s layerSync) attempt(e ashlar.Epoch, members []ashlar.DiskID) error {
	t, a, sent := s.t, s.address, s.sent
	errs := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, d := range members {
		wg.Go(func() {
			p, m := t.peer(d, e), &wire.ReplicaSync{Disk: d, Address: *a}
			m.Epoch = e
			err := p.await(p.job(), func(ctx context.Context) error {
				return sent.Do(ctx, *m, func(ctx context.Context) error { return t.l.s.cfg.RPC.Call(ctx, p.addr(), m, nil) })
			})
			if err != nil && p.detached() {
				err = nil // the member's resync restarts, and ends with a sync
			}
			if ashlar.KindOf(err) == ashlar.IO {
				p.fail(err)
			}
			errs[i] = err
		})
	}
	errs[len(members)] = t.d.store.SyncLayer(t.group, a.Layer)
	wg.Wait()
	return cmp.Or(errs...)
}

// handleReplicaSync makes an object's data durable.
func (s *Server) handleReplicaSync(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return nil, syncMember(s, r.Msg.(*wire.ReplicaSync))
}

func syncMember(s *Server, m *wire.ReplicaSync) error {
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return err
	}
	defer l.leave()
	return t.d.store.SyncLayer(m.Group, m.Layer)
}
