package store_test

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/storetest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/test/harness/device"
)

// The device loses power before a random system call, and keeps some of its unflushed sectors. I-8.
func TestRealFileSystemsKeepAPrefixWithTheLastSyncAfterAPowerLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("it mounts file systems")
	}
	for _, name := range []string{"ext4", "xfs"} {
		t.Run(name, func(t *testing.T) {
			d := device.ForTest(t, name)
			m := newMachine(t, vfs.NewMem(), pebble, 3)
			var callsLeft atomic.Int64
			var cut atomic.Bool
			m.config.Dir = filepath.Join(d.Path(), "store")
			m.config.FS = errfs.Wrap(vfs.OS, func(op errfs.Op) error {
				if op.Kind&errfs.Mutation != 0 && callsLeft.Add(-1) == 0 {
					if err := d.Cut(uint64(op.Off) + uint64(op.Len)); err != nil {
						t.Error(err)
					}
					cut.Store(true)
				}
				return nil
			})
			must(t, errors.Join(vfs.MakeDir(vfs.OS, m.config.Dir), store.Create(m.config)))
			for range 4 * crashtest.Seeds(t, 1) {
				must(t, errors.Join(m.open(storetest.PowerLoss), m.check(0), m.run(10), m.Audit()))
				callsLeft.Store(1 + m.rng.Int64N(400))
				for !cut.Load() {
					if err := m.run(1); !cut.Load() && callsLeft.Load() > 0 {
						must(t, err)
					} else if err != nil {
						break
					}
				}
				m.Abandon()
				cut.Store(false)
				must(t, errors.Join(d.Unmount(), d.Mount()))
			}
			must(t, errors.Join(m.open(storetest.PowerLoss), m.check(0), m.Audit(), m.Close()))
		})
	}
}
