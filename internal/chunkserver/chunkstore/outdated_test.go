package chunkstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-15
func TestOutdatedBytesStayKnownWithoutTheirRecord(t *testing.T) {
	unresolve := func(x *cataloged, b uint32) {
		must(x.t, x.d.Store(x.key, &wire.Blocks{ChunkSize: catalogedSize, Off: b * block, List: []wire.Block{{State: Lost}}}, false, 3))
	}
	for name, test := range map[string]struct {
		then   func(*cataloged)
		newest [2]bool // of the first two blocks
		files  int
	}{
		"unresolved": {func(*cataloged) {}, [2]bool{true, false}, 2},
		"renamed":    {(*cataloged).renameUp, [2]bool{true, false}, 4},
		"many ranges": {func(x *cataloged) {
			for region := range uint32(3 * outdatedMax) {
				unresolve(x, (region+1)*perRegion)
			}
		}, [2]bool{}, outdatedMax + 2},
		"overwritten": {func(x *cataloged) {
			x.write(block, block, 3)
			must(x.t, x.d.Unresolved().Resolved(x.key))
		}, [2]bool{true, true}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			unresolve(x, 1)
			test.then(x)
			must(t, x.d.Close())
			x.patch(x.name(), recordOff(0), []byte("rot"))
			x.open()
			found, err := x.d.Inspect(x.key, 0, 2*block)
			must(t, err)
			for i, want := range test.newest {
				if got := found.List[i].Is(wire.BlockBadRecord); got != want {
					t.Errorf("block %d counts as the newest: %v, want %v", i, got, want)
				}
			}
			if names, err := x.fs.List(x.d.unresolved.dir()); len(names) != test.files {
				t.Errorf("the list has the files %v (%v), want %d", names, err, test.files)
			}
		})
	}
}

// wantNotNewest damages the first record of a closed disk. Block 0 must not offer old bytes as the newest then.
func (x *cataloged) wantNotNewest(old []byte) {
	x.t.Helper()
	x.patch(x.name(), recordOff(0), []byte("rot"))
	x.open()
	found, err := x.d.Inspect(x.key, 0, block)
	must(x.t, err)
	if b := found.List[0]; b.Is(wire.BlockBadRecord) && bytes.Equal(b.Data, old) {
		x.t.Error("outdated bytes count as the newest")
	}
}

// I-15
func TestOutdatedBytesStayKnownUntilTheirOverwriteIsDurable(t *testing.T) {
	x := newCataloged(t)
	old := bytes.Clone(x.want[:block])
	must(t, x.d.Store(x.key, &wire.Blocks{ChunkSize: catalogedSize, List: []wire.Block{{State: Lost}}}, false, 3))
	must(t, x.d.SyncGroup(1))
	x.writeUnsynced(0)
	must(t, x.d.Unresolved().Resolved(x.key))
	x.fs = x.fs.CrashClone(nil)
	must(t, x.d.Abandon())
	x.wantNotNewest(old)
}

// I-15
func TestRemainsInARecreatedFileCountAsOutdated(t *testing.T) {
	x, old := newCataloged(t), bytes.Repeat([]byte{9}, block)
	must(t, errors.Join(x.d.Close(), x.fs.Remove(x.name())))
	x.open()
	must(t, errors.Join(x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 3), x.d.Unresolved().Add(x.key, nil)))
	must(t, errors.Join(StoreRemains(x.d, x.key, 0, old), x.d.Close()))
	x.wantNotNewest(old)
}
