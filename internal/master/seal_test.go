package master

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/seal"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// serveSeals answers the requests of a seal with success, unless a test has set a handler.
func (f *fakeServer) serveSeals() {
	for _, m := range []wire.Message{&wire.SealGroups{}, &wire.SyncReplicas{}} {
		f.server.Handle(m.Kind(), func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
			var h rpc.Handler
			if f.snapshot(func() { h = f.optional[m.Kind()] }); h != nil {
				return h(ctx, r)
			}
			if q, ok := r.Msg.(*wire.SealGroups); ok {
				return lastLosses(q, 1), nil
			}
			return &wire.Empty{}, nil
		})
	}
}

func lastLosses(q *wire.SealGroups, loss ashlar.Epoch) *wire.SealGroupsReply {
	reply := new(wire.SealGroupsReply)
	for _, g := range q.Groups {
		reply.LastLoss = append(reply.LastLoss, wire.GroupEpoch{Group: g.Group, Epoch: loss})
	}
	return reply
}

func TestASealSyncsEveryReplicaOrSaysWhyItCannot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.Replicas = 2 })
		c.startAll()
		s1, s2 := c.fakeServer("s1", 1, 1), c.fakeServer("s2", 1, 2)
		eventually(t, "all is redundant", func() bool { s := c.status(); return s.Redundant && len(s.Groups) == 16 })
		l := c.leader().master.core.Load()
		v, err := l.Placement()
		if err != nil {
			t.Fatal(err)
		}
		sealPool := func() error {
			s, err := seal.Begin(l, v.Groups[0].Pool)
			if err != nil {
				return err
			}
			return s.Finish(c.ctx(), 1, 1)
		}
		both := func(m wire.Message, h rpc.Handler) {
			s1.handle(m.Kind(), h)
			s2.handle(m.Kind(), h)
		}
		fails := func(kind ashlar.Kind, text string) {
			t.Helper()
			if err := sealPool(); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
				t.Errorf("the seal returns %v, want %v with %q", err, kind, text)
			}
		}

		var mu sync.Mutex
		synced, largest := map[wire.GroupOnDisk]bool{}, 0
		both(&wire.SyncReplicas{}, func(_ context.Context, r *rpc.Request) (wire.Message, error) {
			mu.Lock()
			defer mu.Unlock()
			list := r.Msg.(*wire.SyncReplicas).Replicas
			largest = max(largest, len(list))
			for _, x := range list {
				synced[x] = true
			}
			return &wire.Empty{}, nil
		})
		err = sealPool()
		mu.Lock()
		if err != nil || len(synced) != 32 || largest != 16 {
			t.Errorf("the seal synced %d replicas, at most %d in a request: %v", len(synced), largest, err)
		}
		mu.Unlock()

		both(&wire.SealGroups{}, func(_ context.Context, r *rpc.Request) (wire.Message, error) {
			return lastLosses(r.Msg.(*wire.SealGroups), 1000), nil
		})
		fails(ashlar.NotReady, "may have lost unsynced writes")
		both(&wire.SealGroups{}, nil)

		s2.stop()
		if err := sealPool(); err != nil {
			t.Errorf("the seal fails with one node down: %v", err)
		}

		s1.stop()
		eventually(t, "both nodes are down", func() bool {
			v, err := l.Placement()
			return err == nil && !v.Serves(1) && !v.Serves(2)
		})
		fails(ashlar.IO, "no in-sync replica in service")
	})
}
