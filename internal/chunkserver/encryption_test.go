package chunkserver

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestALockedDiskIsLeftOutUntilItIsUnlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var locked atomic.Bool
		locked.Store(true)
		errLocked := errors.New("locked")
		c := newTestbedWith(t, 1, func(n *node) {
			n.checkDir = func(string) error {
				if locked.Load() {
					return errLocked
				}
				return nil
			}
		})
		n := c.nodes[0]
		hasDisks := func(count int) func() bool {
			return func() bool {
				l := n.cs.incarnation.Load()
				return l != nil && len(l.present) == count
			}
		}
		if _, err := n.fs.Stat("disk"); err == nil || !hasDisks(0)() {
			t.Fatal("a disk was formatted in the mount point of a locked device")
		}
		n.stop()
		locked.Store(false)
		n.start()
		c.eventually("registered with the new disk", hasDisks(1))
		n.stop()
		locked.Store(true) // the directory now has an old copy of the disk
		n.start()
		c.eventually("registered without the disk", hasDisks(0))
		locked.Store(false)
		c.eventually("registered with the unlocked disk", hasDisks(1))
	})
}
