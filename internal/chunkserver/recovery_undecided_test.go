package chunkserver

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// failReadsFrom makes the chunk file of layer 5 unreadable from a page on, until healed is set.
func (n *node) failReadsFrom(page int64, healed *atomic.Bool) {
	n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.HasSuffix(op.Path, "5.00000000") && op.Off+int64(op.Len) > page*4096 && !healed.Load() {
			return syscall.EIO
		}
		return nil
	})
}

// I-15, I-16, I-17
func TestALossUnderRecordsThatARecoveryCannotReadIsNoHole(t *testing.T) {
	for page, part := range []string{"header", "records"} {
		for _, replica := range []string{"answers", "has answered"} {
			for _, then := range []string{"", "restart", "write outage"} {
				runInBubble(t, part+"/"+replica+"/"+then, func(t *testing.T) {
					c, data := loseTwoBlocks(t)
					n, zeros, lost := c.nodes[0], make([]byte, 4096), lostBlocks[1]
					var healed atomic.Bool
					if replica == "answers" {
						n.failReadsFrom(int64(page), &healed)
						c.recoverUntil(isMessage[*wire.Catchup])
					} else {
						c.recoverUntilPowerLoss(readsChunk)
						n.failReadsFrom(int64(page), &healed)
						n.start()
					}
					c.mustRead(1, 7, 0, 0, zeros) // it waits for the recovery
					c.mustWrite(1, 7, 0, 0, data)
					healed.Store(true)
					n.shown = nil
					for step := range strings.FieldsSeq(then) {
						switch step {
						case "restart":
							n.stop()
							n.start()
						case "outage":
							n.losePower()
							n.start()
						case "write":
							c.mustRead(1, 5, 0, 0, data)
							c.writeLargeChunk(lost+2, data)
							c.mustSync(5)
						}
					}
					c.wantUnreadable(5, lost)
					c.mustRead(1, 5, 0, 0, data)
					if replica == "answers" {
						c.mustRead(1, 5, 0, (lost+1)*4096, zeros)
					}
					c.rejoin(1, 2)
					c.leave(1)
					n.stop()
					n.start()
					for _, block := range lostBlocks {
						c.mustRead(1, 5, 0, block*4096, slices.Concat(data, zeros))
					}
					if n.cs.disks[0].store.IsSuspect(chunkstore.Key{Group: 1, Layer: 5}) {
						t.Error("the chunk is still suspect")
					}
				})
			}
		}
	}
}

// I-15, I-16
func TestALossBehindAHeaderWithoutASourceIsNoHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		c.recoverUntilPowerLoss(readsChunk)
		c.nodes[0].damageChunk(t, 5, "header")
		c.nodes[0].start()
		c.wantUnreadable(5, 0)
		c.rejoin(1, 2)
		for _, block := range lostBlocks {
			c.mustRead(1, 5, 0, block*4096, slices.Concat(data, make([]byte, 4096)))
		}
	})
}

// I-15, I-16
func TestALossUnderADamagedRecordThatTheCatalogLacksIsNoHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		n := c.nodes[0]
		c.recoverUntil(readsChunk)
		n.close(t)
		if err := n.fs.Overwrite("disk/chunks/00000001/00/0000000000000005.00000000", pattern(4096, 9), 4096); err != nil {
			t.Fatal(err)
		}
		c.wantUnreadable(5, lostBlocks[1])
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, lostBlocks[1]*4096, data)
	})
}

// I-15, I-16
func TestAnEmptiedFileThatARecoveryCannotReadIsNoHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		n := c.nodes[0]
		f, err := n.fs.Open("disk/chunks/00000001/00/0000000000000005.00000000")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(f.Truncate(0), f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
		var healed atomic.Bool
		n.failReadsFrom(0, &healed)
		c.recoverUntil(isMessage[*wire.Catchup])
		healed.Store(true)
		n.stop()
		n.start()
		c.wantUnreadable(5, 0)
		c.rejoin(1, 2)
		c.mustRead(1, 5, 0, 0, slices.Concat(data, data, make([]byte, 4096)))
	})
}

// I-15, I-17
func TestALossBehindAHeaderThatAResyncCannotReadIsNoHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := loseTwoBlocks(t)
		var healed atomic.Bool
		c.nodes[0].failReadsFrom(0, &healed)
		c.nodes[0].start()
		c.rejoin(1, 2)
		healed.Store(true)
		if got, err := c.read(1, 5, 0, lostBlocks[1]*4096, 4096); err == nil && !slices.Equal(got, data) {
			t.Error("the lost block has wrong bytes")
		}
		c.mustRead(1, 5, 0, (lostBlocks[1]+1)*4096, make([]byte, 4096))
	})
}

// The third replica has never had the lost block. I-15, I-16
func TestAnEmptyReplicaDoesNotConfirmALossAsAHole(t *testing.T) {
	for _, state := range []string{"undecided", "stored", "stored damaged", "unreadable", "unfilled"} {
		runInBubble(t, state, func(t *testing.T) {
			c, data := loseTwoBlocksAmong(t, 3)
			n, lost := c.nodes[0], lostBlocks[1]
			var healed atomic.Bool
			if state == "unfilled" {
				c.recoverUntil(readsChunk)
			} else {
				n.failReadsFrom(1, &healed)
				c.recoverUntil(isMessage[*wire.Catchup])
			}
			c.mustRead(1, 7, 0, 0, make([]byte, 4096)) // it waits for the recovery
			c.mustWrite(1, 7, 0, 0, data)
			resume := n.pauseRepairQueue()
			if healed.Store(true); state == "stored" {
				c.writeLargeChunk(lost+32, data)
				c.mustSync(5)
			}
			n.close(t)
			const file = "disk/chunks/00000001/00/0000000000000005.00000000"
			if err := n.fs.Overwrite(file, pattern(128, 9), 1152+int64(lost)/16*128); err != nil {
				t.Fatal(err)
			}
			if state == "stored damaged" {
				c.wantUnreadable(5, lost+1) // its repair stores the record
			} else if state == "unreadable" {
				if err := n.fs.MakeUnreadable(file, 4096); err != nil {
					t.Fatal(err)
				}
			}
			c.rejoin(2, 1)
			c.addEmptyReplica(2)
			resume()
			c.wantUnreadable(5, lost)
		})
	}
}

// I-17
func TestAResyncEndsTheUndecidedRangesOfItsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbedWith(t, 2, func(*node) {})
		c.makeGroup(1, 0, 1)
		c.writeLargeChunk(0, pattern(4096, 1))
		c.awaitCommits()
		k := chunkstore.Key{Group: 1, Layer: 5}
		c.nodes[1].pauseRepairQueue()
		if err := chunkstore.MarkUndecided(c.nodes[1].cs.disks[0].store, k, []chunkstore.Region{{Off: 2 << 20, Len: 4 << 20}}, 1, nil); err != nil {
			t.Fatal(err)
		}
		c.leave(1)
		c.rejoin(1, 2)
		if c.nodes[1].cs.disks[0].store.IsSuspect(k) {
			t.Error("the chunk is still suspect")
		}
		c.leave(0)
		c.mustRead(1, 5, 0, 2<<20, make([]byte, 4096))
	})
}

// I-15, I-17
func TestAMergeVerifiesAChunkThatTheRecoveryCouldNotRead(t *testing.T) {
	for page, part := range []string{"header", "records"} {
		for _, role := range []string{"primary", "member", "alone"} {
			runInBubble(t, part+"/"+role, func(t *testing.T) {
				c, data := loseTwoBlocks(t)
				var healed atomic.Bool
				c.nodes[0].failReadsFrom(int64(page), &healed)
				c.recoverUntil(isMessage[*wire.Catchup])
				c.mustWrite(1, 7, 0, 0, data) // it waits for the recovery
				healed.Store(true)
				c.freeze(5, 10)
				if role == "alone" {
					m := &wire.Merge{Group: 1, Epoch: c.groupNow(1).Epoch, Layer: 5, Into: 10, Term: 1}
					if err := c.asMaster(t.Context(), c.nodes[0].addr, m, new(wire.MergeReply)); err == nil || !strings.Contains(err.Error(), "waits for the disks") {
						t.Fatalf("got %v, want a delay until the last copy returns", err)
					}
				}
				c.rejoin(1, 2)
				if role == "member" {
					c.lead(1)
				}
				c.merge(5, 10)
				for n := range c.nodes {
					c.lead(n)
					for _, block := range lostBlocks {
						c.mustRead(1, 10, 0, block*4096, slices.Concat(data, make([]byte, 4096)))
					}
				}
			})
		}
	}
}
