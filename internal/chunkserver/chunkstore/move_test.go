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
		if err := keepLowerRegion(d, lower, upper, 0, 2); !errors.As(err, new(*MoveDelayed)) {
			t.Errorf("with a read error in %v: got %v, want a delay", k, err)
		}
		<-time.After(readErrorPatience) // each error gets its own time
	}
	unreadable.Store("")
	must(t, keepLowerRegion(d, lower, upper, 0, 2))
	got, err := d.Inspect(upper, 0, 2*block)
	must(t, err)
	for i, want := range []byte{2, 1} {
		if b := got.List[i]; b.State != Lost || !bytes.HasPrefix(b.Data, []byte{want}) {
			t.Errorf("block %d has the state %d and the bytes %.1x, want it unresolved with %02x", i, b.State, b.Data, want)
		}
	}
}
