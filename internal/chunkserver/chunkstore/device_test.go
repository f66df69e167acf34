package chunkstore

import (
	"errors"
	"runtime"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/harness/device"
)

// The process goes on, whatever becomes of the file system that a disk is on: writes are noted,
// and no thread waits that Go's collector would wait for.
func TestAFileSystemThatFailsOrWaitsStopsNoProcess(t *testing.T) {
	for _, name := range device.FileSystems {
		for _, c := range []struct {
			how        string
			break_, ok func(*device.Device) error
		}{
			{"frozen", (*device.Device).Freeze, (*device.Device).Thaw},
			{"full", (*device.Device).Fill, (*device.Device).Empty},
			{"shut down", (*device.Device).Shutdown, nil},
		} {
			t.Run(name+" "+c.how, func(t *testing.T) {
				dev := device.ForTest(t, name)
				must(t, Format(vfs.OS, dev.Path(), testCluster))
				d := openIn(t, vfs.OS, dev.Path())
				put(t, d, Key{1, 5, 0}, "x")
				must(t, d.SyncLayer(1, 5))
				must(t, vfs.OS.SyncAll(dev.Path())) // what is mapped is written back, and protected
				must(t, c.break_(dev))
				note(t, d)
				runtime.GC()
				if n := len(d.Inflight().All()); n != 2 {
					t.Errorf("%d writes are noted", n)
				}
				if c.ok == nil {
					d.GiveUp(errors.New(c.how))
					must(t, d.Abandon())
					return
				}
				must(t, c.ok(dev))
				must(t, d.Close())
			})
		}
	}
}
