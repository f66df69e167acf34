package chunkserver

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// fillPageCache keeps so many pages of records in use that the node closes every other chunk at once.
func (n *node) fillPageCache(t *testing.T) (release func()) {
	t.Helper()
	store, data := n.cs.disks[0].store, pattern(4096, 1)
	var releases []func()
	for i := range uint32(500) { // each has 33 pages
		k := chunkstore.Key{Group: 99, Layer: 1, Index: i}
		releases = append(releases, chunkstore.KeepOpen(store, k))
		err := store.Write(k, &chunkstore.Write{Len: 4096, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: ashlar.ChunkSizeMax, Epoch: 1})
		if err == nil {
			_, err = chunkstore.LostRecords(store, k, 0, ashlar.ChunkSizeMax)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		for _, f := range releases {
			f()
		}
	}
}

// A page that was given up exists only in the cache until it is repaired. I-17
func TestAWritePassesABadSectorWhileTheCacheIsFull(t *testing.T) {
	withBadSectors(t, func(t *testing.T, c *badSector) {
		defer c.nodes[0].fillPageCache(t)()
		c.put(c.first+2, pattern(4096, 4))
		if c.remapped != nil {
			c.mustRead(1, 5, 0, (c.first+2)*4096, pattern(4096, 4))
		}
	})
}
