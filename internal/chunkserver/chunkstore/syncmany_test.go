package chunkstore

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

func TestChunksMayBeDeletedDuringASyncOfTheFileSystem(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	must(t, Format(m, "/d", testCluster))
	var d *Disk
	deleted := 0
	deleting := errfs.Wrap(m, func(op errfs.Op) error {
		for ; op.Kind == errfs.SyncAll && d != nil && deleted < syncAllFrom; deleted++ {
			must(t, d.Delete(Key{1, ashlar.LayerID(1 + deleted), 0}))
		}
		return nil
	})
	d, err := Open(Config{FS: deleting, Dir: "/d", Cluster: testCluster, BootID: "a", Reserve: 1})
	must(t, err)
	for l := range ashlar.LayerID(syncAllFrom) {
		put(t, d, Key{1, 1 + l, 0}, "data")
	}
	if err := d.SyncMany(1); err != nil || deleted == 0 {
		t.Errorf("%d chunks were deleted during the sync: %v", deleted, err)
	}
	must(t, d.Close())
}
