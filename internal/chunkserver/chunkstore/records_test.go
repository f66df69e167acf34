package chunkstore

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestOneWrongReadOfARegionRecordLosesNoBlock(t *testing.T) {
	t.Parallel()
	mem, k := vfs.NewMem(), Key{1, 5, 0}
	must(t, Format(mem, "/d", testCluster))
	d := openIn(t, mem, "/d")
	put(t, d, k, "data")
	must(t, d.Close())

	var flipped atomic.Bool
	d = openIn(t, errfs.Wrap(mem, func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.HasPrefix(op.Path, "/d/chunks/") && !flipped.Swap(true) {
			return errfs.FlipBit(8 * recordsOff)
		}
		return nil
	}), "/d")
	defer d.Close()
	must(t, d.Touch(k, 2, nil)) // as a merge does: it stores the records again
	p := make([]byte, block)
	if _, _, err := d.Read(k, 0, block, p); err != nil || string(p[:4]) != "data" || !flipped.Load() {
		t.Errorf("read %q: %v; a bit was flipped: %v", p[:4], err, flipped.Load())
	}
}
