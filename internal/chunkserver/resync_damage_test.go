package chunkserver

import (
	"cmp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// failReadsWhile makes all chunk files unreadable from an offset on, while failing is set. It takes effect at the next start.
func (n *node) failReadsWhile(off int64, failing *atomic.Bool) {
	n.shown = errfs.Wrap(cmp.Or[vfs.FS](n.shown, n.fs), func(op errfs.Op) error {
		if failing.Load() && op.Kind == errfs.Read && strings.Contains(op.Path, "/chunks/") && op.Off+int64(op.Len) > off {
			return syscall.EIO
		}
		return nil
	})
}

// Each attempt resends the stacked chunks from the start, so it meets the same damage again. I-17
func TestAResyncWaitsOnlyOnceForEachDamagedChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		p, data := new(fillingPair), pattern(4096, 1)
		p.testbed = newTestbedWith(t, 2, func(n *node) {
			n.patience = time.Second
			n.failReadsWhile(testDataOff, &failing)
			if n.name == "n2" {
				n.intercept = p.countRequest
			}
		})
		p.makeGroup(1, 0)
		p.mustWrite(1, 5, 0, 0, pattern(4096, 2))
		p.freeze(5, 10, 11)
		p.join(before[*wire.CopyBatch](func() {
			p.check(p.write(1, 10, 1, 0, data))
			p.check(p.write(1, 11, 1, 0, data))
			failing.Store(true)
		}))
		failing.Store(false)
		p.mustRead(1, 10, 1, 0, data)
		p.mustRead(1, 11, 1, 0, data)
	})
}
