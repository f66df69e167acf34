package inspect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheTablesOfACatalogAreCheckedWhereverTheyAre(t *testing.T) {
	for _, ssd := range []bool{false, true} {
		dir := t.TempDir()
		conf := chunkstore.Config{FS: vfs.OS, Dir: dir + "/disk", Cluster: testCluster, Reserve: 1, Engine: pebbleenv.NewEngine(1 << 20), Checkpoint: 1}
		if ssd {
			conf.CatalogDir = dir
		}
		must(t, chunkstore.Format(vfs.OS, conf.Dir, testCluster))
		d, err := chunkstore.Open(conf)
		must(t, err)
		put(t, d, chunkstore.Key{Group: 1, Layer: 9}, 0, []byte("data"), 3, wire.Origin{})
		must(t, d.Close())
		tables := func() (found *Report) {
			w := Walker{Options: Options{FS: vfs.ReadOnly, Entries: true}, Each: func(r *Report) {
				if r.Kind == "catalog tables" {
					found = r
				} else if r.Status != OK {
					t.Errorf("%+v", r)
				}
			}}
			if must(t, w.Walk(t.Context(), dir)); found == nil {
				t.Fatal("the tables are not reported")
			}
			return found
		}
		r := tables()
		if r.Status != OK || len(r.Entries) != 1 || !strings.Contains(r.Entries[0], "4096 bytes, changed in epoch 3, written at 2") {
			t.Errorf("intact: %+v", r)
		}
		files, err := filepath.Glob(r.Path + "/*.sst")
		must(t, err)
		must(t, os.Truncate(files[0], 100))
		if r := tables(); r.Status != Damaged || !strings.Contains(r.Problems[0], "no data is lost") {
			t.Errorf("damaged: %+v", r)
		}
	}
}
