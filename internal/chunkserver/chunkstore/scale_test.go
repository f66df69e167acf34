package chunkstore

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/sorted"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	scaleRows = flag.Int("rows", 0, "chunks of the generated disk in TestALargeDiskOpensQuicklyInLittleMemory")
	scaleDir  = flag.String("generated", "", "the generated disk, which a second process opens")
)

// generatedKey returns the i-th chunk of a group. Like small files, they have a layer each.
func generatedKey(g ashlar.PGID, i int) Key { return Key{g, ashlar.LayerID(1 + 577*i), 0} }

// generate formats a disk whose catalog has so many rows in each group. It creates no chunk files.
// It writes the keys in order, so the engine need not compact them.
func generate(t *testing.T, fsys vfs.FS, dir string, groups ashlar.PGID, each int) {
	must(t, Format(fsys, dir, testCluster))
	d := openIn(t, fsys, dir)
	(&modelDisk{t: t, d: d}).mirrorAll() // an opening would otherwise read all tables to create the mirror
	apply := func(ops []sorted.Op) {
		must(t, d.catalog.tables.store.Apply(ops))
		must(t, d.catalog.mirror.complete.store.Apply(ops))
	}
	var ops []sorted.Op
	add := func(op sorted.Op) {
		if ops = append(ops, op); len(ops) == 1<<18 {
			apply(ops)
			ops = ops[:0]
		}
	}
	const epochs = 8
	rng, dirs := rand.New(rand.NewPCG(1, 1)), map[slotKey]*directoryRow{}
	for g := ashlar.PGID(1); g <= groups; g++ {
		must(t, d.SetGroup(GroupRecord{Config: ashlar.Group{ID: g, Epoch: epochs}}))
		for i := range each {
			epoch := ashlar.Epoch(1 + i*epochs/each)
			e := entry{key: generatedKey(g, i), row: row{
				epoch: epoch, header: epoch, opening: 1, modified: 1.7e9 + rng.Uint64N(1e8), durable: true,
				synced: []tally{{1, 1 + rng.Uint32N(4), uint16(1 + rng.IntN(perRegion))}},
			}}
			if dirs[e.key.dir()] == nil {
				dirs[e.key.dir()] = &directoryRow{}
			}
			all := replaceRow(nil, dirs[e.key.dir()], nil, &e)
			add(all[len(all)-1])
		}
	}
	for g := ashlar.PGID(1); g <= groups; g++ {
		for i := range each {
			add(sorted.Op{Key: changeKey(groupChange{g, Change{Epoch: ashlar.Epoch(1 + i*epochs/each), ChunkKey: generatedKey(g, i).inGroup()}})})
		}
	}
	for dir, r := range dirs {
		add(sorted.Op{Key: directoryKey(dir), Value: encodeFields(r.fields)})
	}
	apply(ops)
	must(t, d.Close())
}

// Going through a group page by page reads each part of the catalog a few times, and no directory. What
// a page or a single chunk costs does not depend on the size of the group.
func TestPagingAGroupCostsWhatThePagesHold(t *testing.T) {
	var whole, single [2]int64
	for i, n := range []int{5_000, 50_000} {
		mem := vfs.NewMem()
		generate(t, mem, "/disk", 1, n)
		var reads atomic.Int64
		d := openIn(t, errfs.Wrap(mem, func(op errfs.Op) error {
			if op.Kind == errfs.List && strings.HasPrefix(op.Path, "/disk/chunks") {
				t.Errorf("%s is listed", op.Path)
			}
			if op.Kind == errfs.Read {
				reads.Add(1)
			}
			return nil
		}), "/disk")
		reads.Store(0)
		middle := generatedKey(1, n/2)
		if got, err := d.ChunksOf(1, middle.Layer, 0, 8); len(got) != 1 || !d.Has(middle) {
			t.Errorf("a layer has the chunks %v: %v", got, err)
		}
		single[i] = reads.Swap(0)
		if got := (&modelDisk{t: t, d: d}).keys(512); len(got) != n || d.catalog.inMemory() != 0 {
			t.Errorf("%d of %d chunks are listed, and %d stay in memory", len(got), n, d.catalog.inMemory())
		}
		whole[i] = reads.Load()
		must(t, d.Close())
	}
	if whole[1] > 12*whole[0] || single[1] > single[0]+4 { // a larger table has another level of index
		t.Errorf("for ten times the chunks, all pages take %v reads and one chunk %v", whole, single)
	}
}

// With -rows and -v, this test shows what `ashlar usage` costs the primaries of so many small files.
func TestSpaceIsReadFromTheTables(t *testing.T) {
	n, mem := max(*scaleRows, 5000), vfs.NewMem()
	generate(t, mem, "/disk", 1, n)
	d := openIn(t, mem, "/disk")
	defer d.Close()
	layers := make([]wire.MeasuredLayer, n)
	for i := range layers {
		layers[i].Layer = generatedKey(1, i).Layer
	}
	began := time.Now()
	got, err := MeasureSpace(t.Context(), d, 1, layers, time.Hour)
	must(t, err)
	t.Logf("%d layers are measured in %v", n, time.Since(began))
	var stored uint64
	for _, space := range got.List {
		stored += space.Stored
	}
	if want := d.catalog.total.blocks * block; stored != want || stored == 0 {
		t.Errorf("the layers have %d bytes, want %d", stored, want)
	}
}

// "make test-long STAGE=catalog-scale" runs this test. A second process opens the disk, so that its memory is its own.
func TestALargeDiskOpensQuicklyInLittleMemory(t *testing.T) {
	const groups, timeMax, memoryMax = 64, 10 * time.Second, 256 << 20
	if *scaleRows == 0 || runtime.GOOS != "linux" {
		t.Skip("it needs Linux and -rows")
	}
	each := *scaleRows / groups
	if *scaleDir == "" {
		dir, began := t.TempDir(), time.Now()
		generate(t, vfs.OS, dir, groups, each)
		t.Logf("generated %d rows in %v", each*groups, time.Since(began).Round(time.Second))
		out, err := exec.Command(os.Args[0], "-test.v", "-test.run="+t.Name(), fmt.Sprint("-rows=", *scaleRows), "-generated="+dir).CombinedOutput()
		t.Logf("%s", out)
		must(t, err)
		return
	}
	began := time.Now()
	d, err := Open(Config{FS: vfs.OS, Dir: *scaleDir, Cluster: testCluster, BootID: "b", Reserve: 1, Engine: pebbleenv.NewEngine(64 << 20)})
	must(t, err)
	took, atStart := time.Since(began), peakMemory(t)
	began = time.Now()
	names := 0
	for g := ashlar.PGID(1); g <= groups; g += 8 { // this fills the cache
		must(t, d.catalog.eachName(g, layerRange{0, 1 << 62}, func(Key) { names++ }))
	}
	perName := time.Since(began) / time.Duration(names)
	began = time.Now()
	const lookups = 100_000
	for range lookups {
		if k := generatedKey(1+rand.N[ashlar.PGID](groups), rand.IntN(each)); !d.Has(k) {
			t.Fatalf("%v is not found", k)
		}
	}
	t.Logf("%d chunks: opened in %v and %d MiB; %v for each name of a page; %v for a random chunk; at most %d MiB with a full cache; %d MiB of tables",
		d.Chunks(), took, atStart>>20, perName, time.Since(began)/lookups, peakMemory(t)>>20, directorySize(t, d.ownTablesDir())>>20)
	last, _ := d.Keys(groups, wire.ChunkKey{Layer: generatedKey(groups, each-1).Layer}, 2)
	if d.Chunks() != uint64(each*groups) || names != each*groups/8 || len(last) != 1 {
		t.Errorf("%d chunks are counted, and an eighth of the groups has %d", d.Chunks(), names)
	}
	if took > timeMax || peakMemory(t) > memoryMax {
		t.Errorf("the targets are %v and %d MiB", timeMax, memoryMax>>20)
	}
	must(t, d.Close())
}

// peakMemory returns the largest resident size of this process so far, in bytes.
func peakMemory(t *testing.T) int64 {
	status, err := os.ReadFile("/proc/self/status")
	must(t, err)
	kib, err := strconv.ParseInt(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 10, 64)
	must(t, err)
	return kib << 10
}

func directorySize(t *testing.T, dir string) (bytes int64) {
	files, err := os.ReadDir(dir)
	must(t, err)
	for _, f := range files {
		if info, err := f.Info(); err == nil { // a compaction may remove it
			bytes += info.Size()
		}
	}
	return bytes
}
