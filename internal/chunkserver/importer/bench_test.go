package importer_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// BenchmarkImport converts a disk of small files in one group. It needs -benchtime=1x.
func BenchmarkImport(b *testing.B) {
	for _, chunks := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(chunks), func(b *testing.B) {
			c := chunkstoretest.Place{FS: vfs.OS, Dir: b.TempDir()}.Config()
			c.Engine = pebbleenv.NewEngine(64 << 20)
			must(b, chunkstore.Format(c.FS, c.Dir, c.Cluster))
			old := chunkstoretest.Open(b, c)
			must(b, errors.Join(old.SetGroup(inSync), grid(chunks, 1)(old), vfs.OS.SyncAll(c.Dir), old.Close()))
			last := time.Now()
			lap := func(unit string) {
				b.ReportMetric(time.Since(last).Seconds(), unit)
				last = time.Now()
			}

			d, err := openDisk(c.FS, c.Dir, c.Engine, 0)
			must(b, err)
			defer d.Old.Close()
			defer d.Store.Abandon()
			view, past, err := d.Group(group)
			must(b, errors.Join(err, node{d, view}.check(ashlar.LayerID(chunks), 0, stamped(ashlar.LayerID(chunks), 0, block))))
			lap("s-first-read")
			_, err = past.Inventory(1)
			must(b, err)
			lap("s-inventory")
			must(b, finish(d))
			lap("s-pass")
			b.ReportMetric(0, "ns/op")
		})
	}
}
