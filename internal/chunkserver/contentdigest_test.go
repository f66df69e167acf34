package chunkserver

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-15, I-16
func TestAReplicaThatLostPowerRestoresAVanishedChunkIfItMatchesTheDigest(t *testing.T) {
	for name, missed := range map[string]bool{"current": false, "outdated": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			if missed {
				c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
			}
			c.nodes[1].losePower()
			c.dead(1)
			c.mustSync(5)
			c.nodes[0].stop()
			c.nodes[0].remove(t, chunkFiles(t, c.nodes[0].fs, "disk/chunks")...)
			c.nodes[0].start()
			if c.rejoin(1, 2); missed {
				c.wantUnreadable(5, 0)
			} else {
				c.wantStored(5, want, 0, 1)
			}
		})
	}
}

// The last replica is killed and loses a marked chunk. The other one has lost power. I-16
func TestAFileThatIsLostWithItsProcessComesFromAReplicaThatLostPower(t *testing.T) {
	for name, alone := range map[string]bool{"with an unsynced write": false, "after a sync without the other": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			if !alone {
				c.mustWrite(1, 5, 0, 15*4096, want[15*4096:])
				c.nodes[0].kill()
			}
			c.nodes[1].losePower()
			if c.dead(1); alone {
				c.mustSync(5)
				c.nodes[0].kill()
			}
			c.nodes[0].remove(t, chunkFiles(t, c.nodes[0].fs, "disk/chunks")...)
			c.nodes[0].start()
			c.rejoin(1, 2)
			c.wantStored(5, want, 0, 1)
			if c.nodes[0].cs.disks[0].store.Generation(1, lossLayer) == 1 {
				t.Error("clients are not told that unsynced writes may be lost")
			}
		})
	}
}

// I-16
func TestAFileThatIsLostInAPowerLossComesFromAReplicaThatLeftEarlier(t *testing.T) {
	for name, missed := range map[string]bool{"current": false, "outdated": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.first(1, 0)
			c.mustWrite(1, 5, 0, 0, want) // in a new epoch, so its sync makes the catalog durable
			c.mustSync(5)
			c.leave(1)
			if c.mustWrite(1, 6, 0, 0, want); missed {
				c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
				c.mustSync(5)
			}
			n := c.nodes[0]
			n.losePower()
			n.remove(t, "disk/chunks/00000001/00/0000000000000005.00000000")
			n.start()
			if c.rejoin(1, 2); missed {
				c.wantUnreadable(5, 0)
			} else {
				c.wantStored(5, want, 0, 1)
			}
		})
	}
}

// I-16
func TestADigestThatACrashHasClearedIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		n := c.nodes[0]
		n.kill()
		n.start()
		c.mustRead(1, 5, 0, 0, want)
		n.stop()
		n.overwrite(t, 1152, make([]byte, 128)) // the first record
		n.start()
		c.mustRead(1, 5, 0, 0, want)
	})
}

// I-16
func TestARecordThatIsLostWhileTheProcessIsDeadIsRebuiltByItsDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, want := damagedTestbed(t, 1, 0)
		n := c.nodes[0]
		c.mustWrite(1, 5, 0, 0, want) // an overwrite marks its extent
		c.mustSync(5)
		n.kill()
		n.overwrite(t, 1152, make([]byte, 128)) // the first record
		n.start()
		c.mustRead(1, 5, 0, 0, want)
	})
}

func (n *node) losePower() {
	n.kill()
	n.fs, n.boot = n.fs.CrashClone(nil), n.boot+" again"
}

// I-15, I-16
func TestTheOnlyReplicaRebuildsALostRecordIfItsBytesMatchTheDigest(t *testing.T) {
	for name, rotted := range map[string]bool{"intact": false, "rotted": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 1, 0)
			n := c.nodes[0]
			if n.stop(); rotted {
				n.overwrite(t, testDataOff, []byte("rot"))
			}
			n.overwrite(t, 1152, make([]byte, 128)) // the first record
			if n.start(); rotted {
				c.wantUnreadable(5, 0)
			} else {
				c.mustRead(1, 5, 0, 0, want)
			}
		})
	}
}

// I-15, I-16
func TestAWriteBesideUnresolvedBlocksKeepsTheirProof(t *testing.T) {
	for name, lostAgain := range map[string]bool{"lost once": false, "lost again": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			c.nodes[1].losePower()
			c.dead(1)
			c.mustSync(5)
			n := c.nodes[0]
			n.stop()
			n.remove(t, chunkFiles(t, n.fs, "disk/chunks")...)
			n.start()
			c.wantUnreadable(5, 0)
			copy(want, pattern(4096, 9))
			c.mustWrite(1, 5, 0, 0, want[:4096])
			if n.stop(); lostAgain {
				n.remove(t, chunkFiles(t, n.fs, "disk/chunks")...)
			}
			n.start()
			if c.rejoin(1, 2); lostAgain {
				c.wantUnreadable(5, 0) // the other replica has the block from before the write
			} else {
				c.wantStored(5, want, 0, 1)
			}
		})
	}
}

// Both replicas lose power, one after the other, and the last one also loses the file. I-15, I-16
func TestASecondPowerLossKeepsTheDigestsOfEarlierEpochs(t *testing.T) {
	later := func(c *testbed) {
		c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
		c.mustSync(5)
	}
	for name, tc := range map[string]struct {
		synced, readable bool
		alone            func(*testbed)
	}{
		"synced by both":           {true, true, func(*testbed) {}},
		"never synced":             {false, true, func(*testbed) {}},
		"synced by the last alone": {false, true, func(c *testbed) { c.mustSync(5) }},
		"overwritten meanwhile":    {true, false, later},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			copy(want, pattern(8192, 3))
			if c.mustWrite(1, 5, 0, 0, want); tc.synced {
				c.mustSync(5)
			} else if err := c.nodes[1].cs.disks[0].store.SyncGroup(1); err != nil { // the kernel writes it back
				t.Fatal(err)
			}
			c.nodes[1].losePower()
			c.dead(1)
			c.mustRead(1, 5, 0, 0, want)
			tc.alone(c)
			n := c.nodes[0]
			n.losePower()
			n.remove(t, chunkFiles(t, n.fs, "disk/chunks")...)
			n.start()
			if c.rejoin(1, 2); tc.readable {
				c.wantStored(5, want, 0, 1)
			} else {
				c.wantUnreadable(5, 0)
			}
		})
	}
}

// A power loss has taken the catalog's bounds, so the zeroed record looks like a hole. I-16
func TestTheBytesUnderAZeroedRecordRepairAnotherReplicaAfterAPowerLoss(t *testing.T) {
	runInBubble(t, "on a returning replica", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.nodes[1].losePower()
		c.nodes[1].overwrite(t, 1152, make([]byte, 128)) // the first record
		c.dead(1)
		c.nodes[0].overwrite(t, testDataOff, []byte("rot"))
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
	runInBubble(t, "on the primary", func(t *testing.T) {
		c, want := damagedTestbed(t, 2, 0, 1)
		c.nodes[0].losePower()
		c.nodes[1].losePower()
		c.nodes[0].overwrite(t, 1152, make([]byte, 128))
		c.nodes[1].overwrite(t, testDataOff, []byte("rot"))
		c.dead(1)
		c.nodes[0].start()
		c.rejoin(1, 2)
		c.wantStored(5, want, 0, 1)
	})
}

// The other replica has the last change only from an unfinished resync. I-15, I-16
func TestAFileThatWasWrittenAloneReturnsIfItsDigestSurvivesTheCrash(t *testing.T) {
	for name, tc := range map[string]struct {
		crash                 func(*node)
		laterWrite, recovered bool
	}{
		"kill":               {(*node).kill, false, true},
		"power loss":         {(*node).losePower, false, true},
		"kill after a write": {(*node).kill, true, true},
		// The catalog's log may lack a further synced write of that epoch.
		"power loss after a write": {(*node).losePower, true, false},
	} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			n, other := c.nodes[0], c.nodes[1]
			write := func() {
				c.mustWrite(1, 5, 0, 0, want[:4096])
				c.mustSync(5)
			}
			c.leave(1)
			copy(want, pattern(4096, 9))
			write()
			refusing := other.refuse(isMessage[*wire.CatchupEnd])
			other.start()
			c.wantStored(5, want, 1)
			if c.leave(1); tc.laterWrite {
				write()
			}
			tc.crash(n)
			n.damageChunk(t, 5, "file")
			n.start()
			refusing.Store(false)
			if c.rejoin(1, 2); !tc.recovered {
				c.wantUnreadable(5, 0)
				c.salvage(5)
			}
			c.wantStored(5, want, 0, 1)
		})
	}
}

// I-15, I-16
func TestALostFileComesFromTheBytesUnderAnotherReplicasLostRecord(t *testing.T) {
	for name, rotted := range map[string]bool{"intact": false, "rotted": true} {
		runInBubble(t, name, func(t *testing.T) {
			c := newTestbedWith(t, 2, func(n *node) { n.patience = time.Millisecond })
			c.makeGroup(1, 0, 1)
			want := append(pattern(4096, 9), make([]byte, 4096)...) // a block and a hole
			c.mustWrite(1, 5, 0, 0, want[:4096])
			c.mustSync(5)
			n, other := c.nodes[0], c.nodes[1]
			if c.leave(1); rotted {
				other.overwrite(t, testDataOff, []byte("rot"))
			}
			other.overwrite(t, 1152, []byte("rot")) // the first record
			n.stop()
			n.remove(t, chunkFiles(t, n.fs, "disk/chunks")...)
			n.start()
			if c.rejoin(1, 2); rotted {
				c.wantUnreadable(5, 0)
			} else {
				c.mustRead(1, 5, 0, 0, want)
				c.wantStored(5, want, 0)
			}
		})
	}
}

// I-15, I-16
func TestTheHolesOfAFileThatIsLostInAPowerLossStayReadable(t *testing.T) {
	const size, hole = 4 << 20, 3 << 20
	for name, filled := range map[string]bool{"never written": false, "written alone": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 3, 0, 2, 1)
			c.leave(2) // it is asked first, and never answers
			write := func(off uint32) {
				err := c.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
					w := c.makeWrite(g, 6, 0, off, want, c.nextSeq())
					w.ChunkSize = size
					return c.client.Call(ctx, addr, w, nil)
				})
				if err != nil {
					t.Fatal(err)
				}
				c.mustSync(6)
			}
			write(0)
			c.nodes[1].losePower()
			c.dead(1)
			if c.mustWrite(1, 5, 0, 0, want); filled {
				write(hole)
			}
			n := c.nodes[0]
			n.losePower()
			n.remove(t, "disk/chunks/00000001/00/0000000000000006.00000000")
			n.start()
			if c.rejoin(1, 2); filled {
				c.wantUnreadable(6, hole/4096)
				return
			}
			c.wantStored(6, want, 0, 1)
			c.mustRead(1, 6, 0, hole, make([]byte, 4096))
		})
	}
}
