package chunkserver

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (n *node) onlyReplica() *replica { return n.cs.incarnation.Load().all()[0] }

// delayClose keeps a replica from closing or recording an epoch until exit is called, as a slow write does.
func delayClose(t *testing.T, r *replica) {
	if err := r.enter(r.epoch()); err != nil {
		t.Fatal(err)
	}
}

// I-15, I-16
func TestAStopOrANewEpochDoesNotCompleteARecovery(t *testing.T) {
	for cause, refusal := range map[string]error{"stop": ashlar.NotReady, "epoch": ashlar.WrongEpoch} {
		runInBubble(t, cause, func(t *testing.T) {
			c, want := loseTwoChunks(t, "power")
			var asked, answers atomic.Bool
			c.nodes[1].intercept = func(m wire.Message) error {
				if !isMessage[*wire.ReadBlocks](m) || answers.Load() {
					return nil
				}
				asked.Store(true)
				return refusal
			}
			c.nodes[1].start()
			c.nodes[0].start()
			c.eventually("the recovery asks the replica", asked.Load)
			synctest.Wait()
			r := c.nodes[0].onlyReplica()
			delayClose(t, r)
			if cause == "stop" {
				c.nodes[0].cs.cancel()
				answers.Store(true)
			}
			if (&recovery{r, r.epoch()}).attempt(r.localJob(r.epoch()), false) == nil {
				t.Error("the recovery ends without the other replica's answer")
			}
			r.exit()
			c.nodes[0].stop()
			answers.Store(true)
			c.rejoin(0, 2)
			c.mustRead(1, 6, 0, 0, want)
		})
	}
}

// I-16
func TestANewEpochDoesNotLetAChangeSkipTheRepairOfLostRecords(t *testing.T) {
	for name, change := range map[string]func(*testbed){
		"write": func(c *testbed) {
			c.mustWrite(1, 5, 0, 32*4096, pattern(4096, 9))
			c.mustRead(1, 5, 0, 32*4096, pattern(4096, 9))
		},
		"truncation": func(c *testbed) {
			c.cutBy(0, &wire.Cut{Group: 1, Layer: 5, Gen: 1, Term: c.nodes[0].cs.term.Load(), Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 32 * 4096}}})
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.mustWrite(1, 5, 0, 32*4096, want)
			c.mustSync(5)
			c.awaitCommits()
			c.leave(1)
			changed, resume := context.WithCancel(t.Context())
			defer resume()
			var attached, asked atomic.Bool
			c.nodes[1].intercept = func(m wire.Message) error {
				if isMessage[*wire.SyncCopies](m) && changed.Err() == nil {
					attached.Store(true)
					return ashlar.NotReady
				}
				if readsChunk(m) && !asked.Swap(true) {
					c.change(1, func(*ashlar.Group) {})
					<-changed.Done()
				}
				return nil
			}
			c.nodes[1].start()
			c.eventually("the replica is attached", attached.Load)
			r := c.nodes[1].onlyReplica()
			delayClose(t, r) // the primary starts the next epoch first
			time.AfterFunc(memberTimeout/2, r.exit)
			c.nodes[0].damageChunk(t, 5, "record")
			c.nodes[0].damageChunk(t, 5, "blocks")
			change(c)
			if resume(); !asked.Load() {
				t.Fatal("the change has not started a repair")
			}
			c.mustRead(1, 5, 0, 0, want)
		})
	}
}

// I-16
func TestAReadDoesNotFailBecauseTheOnlySourceIsInALaterEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.awaitCommits()
		c.leave(1)
		var attached atomic.Bool
		c.nodes[1].intercept = func(m wire.Message) error {
			if !isMessage[*wire.SyncCopies](m) {
				return nil
			}
			attached.Store(true)
			return ashlar.NotReady
		}
		c.nodes[1].start()
		c.eventually("the replica is attached", attached.Load)
		c.nodes[0].damageChunk(t, 5, "blocks")
		g := c.groupNow(1)
		g.Epoch++
		c.nodes[1].onlyReplica().configure(g)
		time.AfterFunc(memberTimeout/2, func() { c.change(1, func(*ashlar.Group) {}) })
		c.mustRead(1, 5, 0, 0, want)
		c.leave(1)
	})
}

// I-4
func TestAClosedMemberDoesNotAcknowledgeAnEpochThatItHasNotRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		r, g := c.nodes[1].onlyReplica(), c.groupNow(1)
		g.Epoch++
		delayClose(t, r)
		adopted := make(chan error)
		go func() {
			adopted <- c.nodes[0].cli.Call(t.Context(), c.nodes[1].addr, &wire.Adopt{Disk: r.d.number(), Group: g}, new(wire.Handover))
		}()
		c.eventually("the request arrives", func() bool { return r.epoch() == g.Epoch })
		r.close(ashlar.NoLease)
		r.exit()
		if <-adopted == nil {
			rec, _ := r.d.store.Group(1)
			t.Fatalf("the member acknowledges epoch %d, and has recorded epoch %d", g.Epoch, rec.Adopted)
		}
	})
}

func TestAFailedDiskDoesNotCountAChunkAsScrubbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		defer c.nodes[0].kill()
		c.nodes[0].onlyReplica().d.store.Retire() // the replica stays open, as it does until onFail runs
		if c.nodes[0].scrubLayer(5) == nil {
			t.Fatal("the chunk counts as verified")
		}
	})
}
