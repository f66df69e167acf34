package chunkstore

import (
	"errors"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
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

// I-17
func TestAFullFileSystemStoresItsMarksInTheSpareFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("it creates thousands of files")
	}
	const chunks, layer = journalPrealloc/markSpace + 100, 4 * markGrain
	for _, name := range []string{"ext4", "xfs"} { // btrfs needs free space to overwrite a file
		t.Run(name, func(t *testing.T) {
			dev := device.ForTest(t, name)
			must(t, Format(vfs.OS, dev.Path(), testCluster))
			synctest.Test(t, func(t *testing.T) { // no tick ends the range mark
				d, data := openIn(t, vfs.OS, dev.Path()), []byte{1}
				defer d.Abandon()
				must(t, d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: 1}}))
				for i := range uint32(chunks) {
					must(t, d.Write(Key{1, layer, i}, &Write{Len: 1, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: 1}))
				}
			})
			for _, last := range []bool{false, true} {
				must(t, errors.Join(dev.Mount(), dev.Fill())) // a new mount counts as a power loss
				d := openIn(t, vfs.OS, dev.Path())
				if n := len(d.Suspect(1)); n != chunks || d.marks.j.lacksMirror() || !d.isGone(d.marks.j.path+spareSuffix) {
					t.Errorf("%d of %d chunks are suspect, the mirror is lost, or the spare file is unused", n, chunks)
				}
				got := make([]byte, block)
				if _, _, err := d.Read(Key{1, layer, 0}, 0, block, got); err != nil || got[0] != 1 {
					t.Errorf("a read returns %d: %v", got[0], err)
				}
				if last {
					must(t, errors.Join(d.DeleteLayer(1, layer), d.SetVerified(1)))
				}
				must(t, errors.Join(d.Close(), dev.Empty()))
			}
		})
	}
}
