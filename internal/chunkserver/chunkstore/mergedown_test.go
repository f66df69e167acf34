package chunkstore_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const topLayer = 400

func mergerOn(d *chunkstore.Disk) *chunkstore.Merger {
	return &chunkstore.Merger{Disk: d, Group: 1, Lower: lowerLayer, Upper: upperLayer, Epoch: 2}
}

// pruneAndMergeDown makes every kind of step. It releases the first region as on a full disk.
func pruneAndMergeDown(d *chunkstore.Disk) error {
	m := mergerOn(d)
	return errors.Join(m.Prune(wire.OffsetIn(2, 0), wire.LayerEnd), m.Begin(), m.Trim(0, chunkstore.NoTimeLimit), m.Unhide(),
		m.Copy(0, wire.LayerEnd), d.SyncLayer(1, lowerLayer), m.Release(0, ashlar.RegionSize), m.Release(0, wire.LayerEnd),
		m.Relink(), d.DeleteLayer(1, upperLayer))
}

// I-8.
func TestADownwardMergeSurvivesACrashBeforeEveryDiskOperation(t *testing.T) {
	t.Parallel()
	for name, crashes := range map[string]func(*vfs.Mem, uint64, func(*vfs.Mem, string)) *crashtest.FS{"power": crashtest.New, "kill": crashtest.NewKill} {
		for seed := range crashtest.Seeds(t, 1) {
			synctest.Test(t, func(t *testing.T) {
				var want [4][]byte
				fsys := crashes(vfs.NewMem(), seed, func(clone *vfs.Mem, at string) {
					c := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config()
					if name == "power" {
						c.BootID = "the boot after the power loss"
					}
					d, err := chunkstore.Open(c)
					if err != nil {
						t.Errorf("%s: %v", at, err)
						return
					}
					defer d.Close()
					vet(t, d, at)
					shows(t, d, at, topLayer, want)
					if err := pruneAndMergeDown(d); err != nil {
						t.Errorf("%s: merging again: %v", at, err)
					}
					shows(t, d, at+", merged", topLayer, want)
				})
				fsys.Pause(true)
				d := chunkstoretest.Place{FS: fsys, Dir: "/disk"}.Format(t)
				want = changedSinceSnapshot(t, d)
				clear(want[3][block:])
				check(t, d.Cut(1, upperLayer, 3, nil, 1, chunkstore.NoTimeLimit), chunkstoretest.Write(d, upperChunk(3), 0, want[3][:block], 1),
					d.Freeze(1, upperLayer, 2, []ashlar.LayerID{topLayer}))
				fsys.Pause(false)
				check(t, pruneAndMergeDown(d))
				fsys.Pause(true)
				shows(t, d, "at the end", topLayer, want)
			})
		}
	}
}

// I-16, I-17.
func TestAReadErrorDelaysAMergeForAMinute(t *testing.T) {
	t.Run("with fingerprints", func(t *testing.T) { testReadErrorDelay(t, wire.BlockKnown) })
	t.Run("with a damaged record", func(t *testing.T) { testReadErrorDelay(t, wire.BlockBadRecord) })
	t.Run("with an outdated record", func(t *testing.T) { testReadErrorDelay(t, 0) })
}

func testReadErrorDelay(t *testing.T, flags wire.BlockFlags) {
	synctest.Test(t, func(t *testing.T) {
		var failing atomic.Bool
		p := chunkstoretest.Place{Dir: "/disk", FS: errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
			if failing.Load() && op.Kind == errfs.Read && strings.Contains(op.Path, "/chunks/") && op.Off >= 64<<10 {
				return syscall.EIO
			}
			return nil
		})}
		check(t, p.Format(t).Close())
		c := p.Config()
		c.Clock = clocktest.Bubble
		d := chunkstoretest.Open(t, c)
		changedSinceSnapshot(t, d)
		failing.Store(true)
		unresolved, err := d.Inspect(upperChunk(3), 0, 3*block)
		check(t, err)
		for i := range unresolved.List {
			unresolved.List[i].Flags = flags
		}
		check(t, d.Repair(upperChunk(3), unresolved.List, unresolved, 1))
		var delay *chunkstore.MoveDelayed
		if err := mergerOn(d).Copy(wire.OffsetIn(3, 0), wire.LayerEnd); !errors.As(err, &delay) {
			t.Fatalf("the first attempt: %v", err)
		}
		<-time.After(time.Minute)
		check(t, mergerOn(d).Copy(wire.OffsetIn(3, 0), wire.LayerEnd))
	})
}
