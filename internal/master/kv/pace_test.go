package kv

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	ashlarvfs "github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// engine has compactions waiting.
type engine struct{ waiting, ran int }

func (e *engine) GetAllowedWithoutPermission() int { return 1 }

func (e *engine) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return e.waiting > 0, pebble.WaitingCompaction{}
}

func (e *engine) Schedule(pebble.CompactionGrantHandle) bool {
	e.waiting--
	e.ran++
	return true
}

// The engine tells of what failed with its lock held: readers wait for as long as that
// takes. What it tries again waits elsewhere.
func TestAFailedFlushWaitsWithoutTheEnginesLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{o: Options{FS: ashlarvfs.NewMem()}, log: slog.New(slog.DiscardHandler)}
		o, c := s.engineOptions()
		e := &engine{}
		c.Register(1, e)
		c.Begin()
		e.waiting = 1
		begin := time.Now()
		o.EventListener.BackgroundError(errors.New("the disk is full"))
		if took := time.Since(begin); took != 0 {
			t.Errorf("the engine is held for %v", took)
		}
		if ok, _ := c.TrySchedule(); ok {
			t.Error("a compaction runs at once")
		}
		for _, name := range []string{"/MANIFEST-000002", "/000003.sst"} {
			f, err := o.FS.Create(name, vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			_ = f.Close()
			if took := time.Since(begin); (took >= failedPause) != (name == "/000003.sst") {
				t.Errorf("%s was made after %v", name, took)
			}
		}
		synctest.Wait()
		if e.ran != 1 {
			t.Errorf("%d compactions have run after the pause, want 1", e.ran)
		}
	})
}
