package master

import (
	"fmt"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheEvaluatorReadsNoColdKeysOfAStoreThatExceedsItsCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var byEvaluator, byPrefetch atomic.Int64
		var flushed atomic.Bool
		ended := make(chan struct{})
		defer close(ended)
		disk := errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
			if !strings.HasSuffix(op.Path, ".sst") {
				return nil
			}
			switch stack := string(debug.Stack()); {
			case op.Kind == errfs.Create && (flushed.Load() || !strings.Contains(stack, "(*DB).flush")):
				<-ended // a table that appears after a dry run is not cached, so compactions and later flushes wait
			case op.Kind != errfs.Read:
			case strings.Contains(stack, "leasing.(*Tables).Evaluate"):
				byEvaluator.Add(1)
			case strings.Contains(stack, "(*leaderCore).prefetch"):
				byPrefetch.Add(1)
			}
			return nil
		})
		c := newCluster(t, 1, func(cfg *Config) { cfg.FS, cfg.CacheBytes, cfg.Lease, cfg.Dead = disk, 1, time.Minute, time.Hour })
		c.startAll()
		conn := c.dial("client")
		dir := c.makeVolume(conn)
		name := func(i int) string { return fmt.Sprintf("directory-%04d", i) }
		made := make([]wire.Entry, 1000)
		for i := range made {
			c.do(conn, &wire.Make{Parent: dir, Name: name(i), Type: ashlar.TypeDir, Mode: 0o755}, &made[i])
		}
		m := c.leader().master
		if _, err := m.store.Flushed(); err != nil { // the new table is not cached
			t.Fatal(err)
		}
		flushed.Store(true)
		eventually(t, "the leader notices the size of the store", m.core.Load().prefetching.Load)
		byEvaluator.Store(0)
		c.do(conn, &wire.Make{Parent: made[100].Attr.Inode, Name: "new", Type: ashlar.TypeDir, Mode: 0o755}, &wire.Entry{})
		c.do(conn, &wire.Remove{Parent: dir, Name: name(400), Dir: true}, nil)
		c.do(conn, &wire.Rename{OldParent: dir, OldName: name(600), NewParent: made[900].Attr.Inode, NewName: "moved"}, nil)
		if byEvaluator.Load() > 0 || byPrefetch.Load() == 0 {
			t.Errorf("%d reads from the disk in the evaluator, and %d before it", byEvaluator.Load(), byPrefetch.Load())
		}
	})
}
