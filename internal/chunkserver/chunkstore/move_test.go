package chunkstore

import (
	"bytes"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-16
func TestLowerBytesReplaceOnlyZerosThatCanBeRead(t *testing.T) { synctest.Test(t, testLowerBytes) }

func testLowerBytes(t *testing.T) {
	var unreadable atomic.Value
	mem, lower, upper := vfs.NewMem(), Key{1, 5, 0}, Key{1, 10, 0}
	must(t, Format(mem, "/d", testCluster))
	d, err := Open(Config{Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Clock: clocktest.Bubble, FS: errfs.Wrap(mem, func(op errfs.Op) error {
		if op.Kind == errfs.Read && op.Path == unreadable.Load() {
			return syscall.EIO
		}
		return nil
	})})
	must(t, err)
	defer d.Close()
	must(t, d.Write(lower, imageWrite(0, 1)))
	must(t, d.Write(lower, imageWrite(1, 1)))
	must(t, d.Write(upper, imageWrite(0, 2)))
	must(t, d.Store(upper, &wire.Blocks{ChunkSize: ashlar.ChunkSizeImage, List: []wire.Block{{State: Lost}, {State: Lost}}}, false, 1))
	for _, k := range []Key{upper, lower} {
		unreadable.Store(d.chunkPath(k))
		if err := keepLowerRegion(d, lower, upper, 0, &region{}, 2); !errors.As(err, new(*MoveDelayed)) {
			t.Errorf("with a read error in %v: got %v, want a delay", k, err)
		}
		<-time.After(ReadErrorPatience) // each error gets its own time
	}
	unreadable.Store("")
	must(t, keepLowerRegion(d, lower, upper, 0, &region{}, 2))
	got, err := d.Inspect(upper, 0, 2*block)
	must(t, err)
	for i, want := range []byte{2, 1} {
		if b := got.List[i]; b.State != Lost || !bytes.HasPrefix(b.Data, []byte{want}) {
			t.Errorf("block %d has the state %d and the bytes %.1x, want it unresolved with %02x", i, b.State, b.Data, want)
		}
	}
}

// withReadErrors runs f with a merge whose upper chunk has an unresolved block at the start of each of 16
// regions. delayed tries the merge while the regions in a bit mask are unreadable, and then lets a minute pass.
func withReadErrors(t *testing.T, f func(t *testing.T, delayed func(regions uint32) bool)) {
	synctest.Test(t, func(t *testing.T) {
		var unreadable atomic.Uint32
		mem, upper := vfs.NewMem(), Key{1, 10, 0}
		must(t, Format(mem, "/d", testCluster))
		d, err := Open(Config{Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1, Clock: clocktest.Bubble, FS: errfs.Wrap(mem, func(op errfs.Op) error {
			if at := op.Off - dataOff(ashlar.ChunkSizeImage); op.Kind == errfs.Read && at >= 0 && unreadable.Load()>>(at/ashlar.RegionSize)&1 != 0 {
				return syscall.EIO
			}
			return nil
		})})
		must(t, err)
		defer d.Close()
		lost := []wire.Block{{State: Lost, Data: bytes.Repeat([]byte{1}, block)}}
		for i := range uint32(16) {
			must(t, d.Store(upper, &wire.Blocks{ChunkSize: ashlar.ChunkSizeImage, Off: i * ashlar.RegionSize, List: lost}, false, 1))
		}
		f(t, func(regions uint32) bool {
			unreadable.Store(regions)
			err := (&Merger{Disk: d, Group: 1, Lower: 5, Upper: 10, Epoch: 2}).Copy(0, wire.LayerEnd)
			if !errors.As(err, new(*MoveDelayed)) {
				must(t, err)
			}
			<-time.After(ReadErrorPatience)
			return err != nil
		})
	})
}

// I-16, I-17
func TestANewReadErrorBesideBadSectorsDelaysAMergeAgain(t *testing.T) {
	withReadErrors(t, func(t *testing.T, delayed func(uint32) bool) {
		const bad, later = 0x7fff, 0x8000
		if !delayed(bad) || !delayed(bad|later) {
			t.Error("a new read error has caused no delay")
		}
		if delayed(bad | later) {
			t.Error("the merge still waits, although each error has lasted a minute")
		}
	})
}

// I-17
func TestChangingReadErrorsDelayAMergeAtMostTenTimes(t *testing.T) {
	withReadErrors(t, func(t *testing.T, delayed func(uint32) bool) {
		for i := range 11 {
			if got := delayed(1 << (i % 2)); got != (i < 10) {
				t.Errorf("attempt %d: delayed is %v", i, got)
			}
		}
	})
}
