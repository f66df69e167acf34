package chunkstore

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A background sync or audit may open a chunk while the others are removed.
func TestMergedChunksDoNotCountAsDamagedWhileTheyAreDeleted(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*Disk) error{
		"group": func(d *Disk) error { return d.DeleteGroup(1) },
		"layer": func(d *Disk) error { return d.DeleteLayer(1, 6) },
	} {
		t.Run(name, func(t *testing.T) {
			m := vfs.NewMem()
			must(t, Format(m, "/d", testCluster))
			var d *Disk
			opened := false
			opening := errfs.Wrap(m, func(op errfs.Op) error {
				if op.Kind == errfs.Remove && strings.HasSuffix(op.Path, chunkName(Key{1, 6, 0})) {
					_, _, err := d.Info(Key{1, 6, 1})
					opened = err == nil
				}
				return nil
			})
			d, err := Open(Config{FS: opening, Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1})
			must(t, err)
			put(t, d, Key{1, 5, 0}, "first")
			put(t, d, Key{1, 5, 1}, "second")
			must(t, d.Freeze(1, 5, 2, []ashlar.LayerID{6}))
			must(t, d.Take(1, 5, 6, 0, wire.HiddenNone, 3, nil))
			must(t, remove(d))
			if !opened || d.Damaged() > 0 {
				t.Errorf("the other chunk was opened: %v, and %d blocks count as damaged", opened, d.Damaged())
			}
			must(t, d.Close())
		})
	}
}
