package chunkserver

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestSyncedReplicasKeepWritesThroughAPowerLossThatThePrimaryReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		n, data := c.nodes[0], pattern(4096, 1)
		lastLoss := func() (out []wire.GroupEpoch) {
			c.eventually("the group serves", func() bool {
				m := &wire.SealGroups{Term: n.cs.term.Load(), Groups: []wire.GroupEpoch{{Group: 1, Epoch: c.groupNow(1).Epoch}}}
				if reply, err := n.cs.handleSealGroups(t.Context(), &rpc.Request{Msg: m}); err == nil {
					out = reply.(*wire.SealGroupsReply).LastLoss
				}
				return len(out) == 1
			})
			return out
		}
		c.mustWrite(1, 5, 0, 0, data)
		before := c.groupNow(1)
		if loss := lastLoss()[0].Epoch; loss > before.Epoch {
			t.Errorf("a loss is reported in epoch %d, before any failure", loss)
		}
		m := &wire.SyncReplicas{Replicas: []wire.GroupOnDisk{{Group: 1, Disk: before.Members[0].Disk}}}
		if _, err := n.cs.handleSyncReplicas(t.Context(), &rpc.Request{Msg: m}); err != nil {
			t.Fatal(err)
		}
		n.kill()
		n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
		n.start()
		if loss := lastLoss()[0].Epoch; loss <= before.Epoch {
			t.Errorf("the last loss is in epoch %d, but the power failed after epoch %d", loss, before.Epoch)
		}
		c.mustRead(1, 5, 0, 0, data)
	})
}

func TestASealMakesAPrimaryAskAgainBeforeAKeyWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		n, g := c.nodes[0], c.groupNow(1)
		replica := n.cs.incarnation.Load().primary(1)
		keyWrites := func(seed byte, ask bool) error {
			w := c.makeWrite(&g, 5, 0, 0, pattern(4096, seed), c.nextSeq())
			if w.By = (&wire.Principal{Kind: wire.PrincipalKey, ID: 9}); ask {
				if err := replica.permits.request(t.Context(), w); err != nil {
					return err
				}
			}
			return replica.write(t.Context(), w)
		}
		if err := keyWrites(2, true); err != nil {
			t.Fatal(err)
		}
		c.leader.mu.Lock()
		c.leader.shared = 5
		c.leader.mu.Unlock()
		if err := keyWrites(3, true); err != nil {
			t.Fatalf("before the seal, the answer is not kept: %v", err)
		}
		m := &wire.SealGroups{Term: n.cs.term.Load(), Groups: []wire.GroupEpoch{{Group: 1, Epoch: g.Epoch}}}
		if reply, err := n.cs.handleSealGroups(t.Context(), &rpc.Request{Msg: m}); err != nil || len(reply.(*wire.SealGroupsReply).LastLoss) != 1 {
			t.Fatal(reply, err)
		}
		if err := keyWrites(4, false); !errors.Is(err, ashlar.NotReady) {
			t.Errorf("a write that was permitted before the seal: %v", err)
		}
		if err := keyWrites(5, true); !errors.Is(err, ashlar.WrongGeneration) {
			t.Errorf("a write after the seal: %v", err)
		}
		c.mustRead(1, 5, 0, 0, pattern(4096, 3))
	})
}
