package chunkstore

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// slowSyncFS delays the next sync of a directory.
type slowSyncFS struct {
	vfs.FS
	delay atomic.Int64
}

func (f *slowSyncFS) SyncDir(name string) error {
	<-time.After(time.Duration(f.delay.Swap(0)))
	return f.FS.SyncDir(name)
}

func TestAWriteSurvivesAPowerLossAfterTheWriteBackTime(t *testing.T) {
	t.Parallel()
	for name, earlierSync := range map[string]time.Duration{"idle disk": 0, "after a slow sync": 25 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := vfs.NewMem()
				slow := &slowSyncFS{FS: m}
				if err := Format(m, "/d", testCluster); err != nil {
					t.Fatal(err)
				}
				d, err := Open(Config{FS: slow, Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Clock: clocktest.Bubble})
				if err != nil {
					t.Fatal(err)
				}
				defer d.Close()
				put(t, d, Key{1, 5, 0}, "earlier")
				<-time.After(WriteBackAge - time.Second)
				k := Key{2, 6, 0}
				put(t, d, k, "data")
				slow.delay.Store(int64(earlierSync))
				<-time.After(30 * time.Second) // as the manual says
				synctest.Wait()

				p := make([]byte, block)
				if _, _, err := memDisk(t, m.CrashClone(nil)).Read(k, 0, block, p); err != nil || string(p[:4]) != "data" {
					t.Errorf("read %q after the power loss: %v", p[:4], err)
				}
			})
		})
	}
}
