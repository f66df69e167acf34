package chunkserver

import (
	"testing"
	"testing/synctest"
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
