package chunkstore

import (
	"errors"
	"path"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The header would give the file another size and name. I-15
func TestASummaryIgnoresTheHeaderOfAnotherChunk(t *testing.T) {
	x := newCataloged(t)
	must(t, x.d.Close())
	b := make([]byte, recordsOff)
	(&chunkHeader{key: Key{x.key.Group, x.key.Layer + 1, x.key.Index}, size: catalogedSize, cluster: x.d.id.cluster}).encode(b)
	x.patch(x.name(), 0, b)
	x.open()
	if s, ok := x.d.Summary(x.key); !ok || s.Size != 0 || s.End != 0 || x.d.ContentEnd(x.key) != 0 {
		t.Errorf("the content ends at %d, and the summary is %+v, %v", x.d.ContentEnd(x.key), s, ok)
	}
}

// A restore empties a file whose chunk is omitted, although another replica has it. I-16
func TestASummaryOmitsOnlyAChunkThatWasNeverWritten(t *testing.T) {
	x := newCataloged(t)
	x.checkpoint()
	x.write(0, block, 3)
	unwritten := Key{x.key.Group, x.key.Layer + 1, 0}
	must(t, x.d.Write(unwritten, &Write{Len: block, Data: x.want[:block], Sums: checksum.Append(nil, 0, x.want[:block]), ChunkSize: catalogedSize, Epoch: 3}))
	x.fs = x.fs.CrashClone(nil)
	must(t, x.d.Abandon())
	for _, k := range []Key{x.key, unwritten} {
		must(t, errors.Join(x.fs.MkdirAll(path.Dir(x.d.chunkPath(k))), vfs.ReplaceFile(x.fs, x.d.chunkPath(k), nil)))
	}
	d, err := Open(Config{FS: x.fs, Dir: "/disk", Cluster: testCluster, BootID: "next", Reserve: 1, Engine: pebbleenv.NewEngine(1 << 20)})
	must(t, err)
	x.d = d
	for _, k := range []Key{x.key, unwritten} {
		if s, ok := d.Summary(k); !d.IsSuspect(k) || s.Size != 0 || ok != (k == x.key) {
			t.Errorf("%v: suspect %v, and the summary is %+v, %v", k, d.IsSuspect(k), s, ok)
		}
	}
}

// A metadata restore derives a file's size from the summary. I-15
func TestASummaryReportsLostRecordsAndEndsWithTheData(t *testing.T) {
	const last, sector = 2<<20/ashlar.RegionSize - 1, 512
	for name, damage := range map[string]func(*cataloged){
		"none":    nil,
		"flipped": func(x *cataloged) { x.patch(x.name(), recordOff(last), []byte{^x.file(x.name())[recordOff(last)]}) },
		"zeroed":  func(x *cataloged) { x.patch(x.name(), recordOff(last)/sector*sector, make([]byte, sector)) },
		"stale":   func(x *cataloged) { x.patch(x.name(), 0, x.old[:pageSize]) },
		"unused":  func(x *cataloged) { x.patch(x.name(), recordOff(last+20), []byte{1}) },
		"stored as lost": func(x *cataloged) {
			b, r := make([]byte, recordSize), lostRegion(100, noData)
			r.encode(b, recordSalt(x.key), last)
			x.patch(x.name(), recordOff(last), b)
		},
	} {
		x := newCataloged(t)
		must(t, x.d.Close())
		if damage != nil {
			damage(x)
		}
		x.open()
		s, _ := x.d.Summary(x.key)
		if s.Size != catalogedSize || s.End != 2<<20 || x.d.ContentEnd(x.key) != s.End || s.LostRecords != (damage != nil) {
			t.Errorf("%s: the content ends at %d, and the summary is %+v", name, x.d.ContentEnd(x.key), s)
		}
	}
}
