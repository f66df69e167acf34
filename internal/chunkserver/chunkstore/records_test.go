package chunkstore

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestOneWrongReadOfARegionRecordLosesNoBlock(t *testing.T) {
	t.Parallel()
	for _, results := range [][]error{{errfs.FlipBit(8 * recordsOff)}, {errfs.FlipBit(8 * recordsOff), syscall.EIO}} {
		mem, k := vfs.NewMem(), Key{1, 5, 0}
		must(t, Format(mem, "/d", testCluster))
		d := openIn(t, mem, "/d")
		put(t, d, k, "data")
		must(t, d.Close())

		var reads atomic.Int64
		d = openIn(t, errfs.Wrap(mem, func(op errfs.Op) error {
			if op.Kind == errfs.Read && strings.HasPrefix(op.Path, "/d/chunks/") {
				if n := int(reads.Add(1)); n <= len(results) {
					return results[n-1]
				}
			}
			return nil
		}), "/d")
		must(t, d.Touch(k, 2, nil)) // as a merge does: it stores the records again
		p := make([]byte, block)
		if _, _, err := d.Read(k, 0, block, p); err != nil || string(p[:4]) != "data" || int(reads.Load()) <= len(results) {
			t.Errorf("after %v, %d reads return %q: %v", results, reads.Load(), p[:4], err)
		}
		must(t, d.Close())
	}
}
