package chunkserver

import (
	"testing"
)

// I-15, I-16
func TestAReplicaThatLostPowerRestoresAVanishedChunkIfItMatchesTheDigest(t *testing.T) {
	for name, missed := range map[string]bool{"current": false, "outdated": true} {
		runInBubble(t, name, func(t *testing.T) {
			c, want := damagedTestbed(t, 2, 0, 1)
			if missed {
				c.mustWrite(1, 5, 0, 0, pattern(4096, 9))
			}
			n := c.nodes[1]
			n.kill()
			n.fs, n.boot = n.fs.CrashClone(nil), "boot 2"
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
