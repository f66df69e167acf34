package chunkstore

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// modelDisk is a disk with one group, and what its catalog must say.
type modelDisk struct {
	t     *testing.T
	fs    *vfs.Mem
	d     *Disk
	ssd   string
	clock clock.Clock
	hook  atomic.Pointer[func(errfs.Op) error]
	epoch ashlar.Epoch

	chunks  map[wire.ChunkKey]ashlar.Epoch // of the last write
	deleted map[wire.ChunkKey]ashlar.Epoch
}

func newModelDisk(t *testing.T) *modelDisk {
	m := &modelDisk{t: t, fs: vfs.NewMem(), chunks: map[wire.ChunkKey]ashlar.Epoch{}, deleted: map[wire.ChunkKey]ashlar.Epoch{}}
	must(t, Format(m.fs, "/disk", testCluster))
	must(t, vfs.MakeDir(m.fs, "/ssd"))
	m.open()
	t.Cleanup(func() { _ = m.d.Close() }) // it may be closed already
	m.nextEpoch()
	return m
}

func (m *modelDisk) open() {
	m.t.Helper()
	must(m.t, m.tryOpen())
}

func (m *modelDisk) tryOpen() error {
	fsys := errfs.Wrap(m.fs, func(op errfs.Op) error {
		if hook := m.hook.Load(); hook != nil {
			return (*hook)(op)
		}
		return nil
	})
	d, err := Open(Config{
		FS: fsys, Dir: "/disk", Cluster: testCluster, BootID: "b", Reserve: 1, Descriptors: NewDescriptorPool(4), Engine: pebbleenv.NewEngine(1 << 20), CatalogDir: m.ssd,
		Clock: m.clock,
	})
	if err == nil {
		m.d = d
	}
	return err
}

func (m *modelDisk) watch(hook func(errfs.Op) error) { m.hook.Store(&hook) }

func (m *modelDisk) nextEpoch() {
	m.epoch++
	must(m.t, m.d.SetGroup(GroupRecord{Config: ashlar.Group{ID: 1, Epoch: m.epoch}}))
}

// write writes and syncs the first block of a chunk.
func (m *modelDisk) write(k wire.ChunkKey) {
	m.t.Helper()
	data := []byte("data")
	must(m.t, m.d.Write(Key{1, k.Layer, k.Index}, &Write{Len: 4, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: 64 << 10, Epoch: m.epoch}))
	must(m.t, m.d.SyncLayer(1, k.Layer))
	m.chunks[k] = m.epoch
}

// fill writes n chunks in four directories.
func (m *modelDisk) fill(n int) {
	for i := range n {
		m.write(wire.ChunkKey{Layer: ashlar.LayerID(1 + i%4*fanout), Index: uint32(i)})
	}
}

func (m *modelDisk) remove(k wire.ChunkKey) {
	must(m.t, m.d.Delete(Key{1, k.Layer, k.Index}))
	if _, ok := m.chunks[k]; ok {
		delete(m.chunks, k)
		m.deleted[k] = m.epoch
	}
}

func (m *modelDisk) keys(page int) (all []wire.ChunkKey) {
	for from := (wire.ChunkKey{}); ; from = after(all[len(all)-1]) {
		keys, err := m.d.Keys(1, from, page)
		must(m.t, err)
		if all = append(all, keys...); len(keys) < page {
			return all
		}
	}
}

func (m *modelDisk) changes(since ashlar.Epoch, page int) (all []Change, known bool) {
	for from := (Change{}); ; from = all[len(all)-1].Next() {
		list, known, err := m.d.Changes(1, since, from, page)
		must(m.t, err)
		if all = append(all, list...); !known || len(list) < page {
			return all, known
		}
	}
}

// check compares the catalog with the model, and reports whether it knows the changes since an epoch.
func (m *modelDisk) check(since ashlar.Epoch) (known bool) {
	m.t.Helper()
	want := slices.SortedFunc(maps.Keys(m.chunks), wire.ChunkKey.Compare)
	var digest uint64
	for _, k := range want { // first, so that damaged tables are found
		got := make([]byte, block)
		if _, _, err := m.d.Read(Key{1, k.Layer, k.Index}, 0, block, got); err != nil || string(got[:4]) != "data" {
			m.t.Fatalf("%v holds %q: %v", k, got[:4], err)
		}
		digest += NameDigest(k)
	}
	list, known := m.changes(since, 3)
	if got := m.keys(3); !slices.Equal(got, want) {
		m.t.Fatalf("the chunks are %v, want %v", got, want)
	}
	finishRebuild(m.t, m.d)
	if t, ok := m.d.Totals(1); !ok || t.Partial || t.Chunks != uint64(len(want)) || t.Digest != digest || t.Bytes != t.Chunks*block || m.d.Chunks() != t.Chunks {
		m.t.Fatalf("the totals of %d chunks are %+v", len(want), t)
	}
	for deleted, epochs := range map[bool]map[wire.ChunkKey]ashlar.Epoch{false: m.chunks, true: m.deleted} {
		for k, e := range epochs {
			if known && e > since && !slices.ContainsFunc(list, func(c Change) bool { return c.ChunkKey == k && c.Deleted == deleted }) {
				m.t.Fatalf("%v of epoch %d is not among the changes since %d: %v", k, e, since, list)
			}
		}
	}
	if !slices.IsSortedFunc(list, compareChanges) || len(slices.Compact(slices.Clone(list))) != len(list) {
		m.t.Fatalf("the changes are not in order: %v", list)
	}
	if n, err := m.d.Audit(); n+int(m.d.Damaged()) > 0 || err != nil {
		m.t.Fatalf("%d files are missing, %d blocks are damaged: %v", n, m.d.Damaged(), err)
	}
	return known
}

// eachTable calls f for the files of the tables whose names contain a text.
func (m *modelDisk) eachTable(text string, f func(name string)) {
	names, _ := m.fs.List("/disk/catalog") // there may be none
	for _, name := range names {
		if strings.Contains(name, text) && (text == "" || !strings.HasPrefix(name, "marker.")) {
			f("/disk/catalog/" + name)
		}
	}
}

func TestTheCatalogFollowsRandomChangesAndCrashes(t *testing.T) {
	for seed := range uint64(6) {
		rng, m := rand.New(rand.NewPCG(seed, 1)), newModelDisk(t)
		for range 120 {
			k := wire.ChunkKey{Layer: ashlar.LayerID(1 + rng.IntN(3)*fanout + rng.IntN(2)<<16), Index: rng.Uint32N(4)}
			switch n := rng.IntN(20); {
			case n < 8:
				m.write(k)
			case n < 12:
				m.remove(k)
			case n < 14:
				m.nextEpoch()
			case n < 16:
				checkpointNow(t, m.d)
			case n == 16:
				must(t, m.d.Close())
				m.open()
			case n == 17:
				must(t, m.d.Abandon())
				m.open()
			case n == 18:
				m.fs = m.fs.CrashClone(rng)
				must(t, m.d.Abandon())
				m.open()
			default:
				m.d.catalog.mirror.step()
				m.d.maintain(true) // drops dirty marks
			}
			if !m.check(ashlar.Epoch(rng.IntN(int(m.epoch)))) {
				t.Fatalf("seed %d: the changes are not known", seed)
			}
		}
	}
}

// crashImages returns the disk as a power loss leaves it before each change that an action makes.
func (m *modelDisk) crashImages(action func()) []*vfs.Mem {
	var mu sync.Mutex
	var images []*vfs.Mem
	rng := rand.New(rand.NewPCG(1, 1))
	m.watch(func(op errfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind&errfs.Mutation != 0 {
			images = append(images, m.fs.CrashClone(rng))
		}
		return nil
	})
	action()
	m.hook.Store(nil)
	mu.Lock()
	defer mu.Unlock()
	return images
}

func TestPowerMayFailAtEveryStepOfACheckpoint(t *testing.T) {
	m := newModelDisk(t)
	m.fill(6)
	for range 2 { // it creates the tables, and then changes them
		for i, image := range m.crashImages(func() { checkpointNow(t, m.d) }) {
			c := &modelDisk{t: t, fs: image, chunks: m.chunks, deleted: m.deleted}
			if c.open(); !c.check(0) {
				t.Errorf("step %d: the catalog was rebuilt", i)
			}
			must(t, c.d.Abandon())
		}
		m.nextEpoch()
		m.remove(wire.ChunkKey{Layer: 1})
		m.write(wire.ChunkKey{Layer: 7})
	}
}

// I-11.
func TestLostOrStaleTablesWithoutAMirrorCostOnlyARebuild(t *testing.T) {
	overwrite := func(text string) func(*modelDisk, *vfs.Mem) {
		return func(m *modelDisk, _ *vfs.Mem) {
			m.eachTable(text, func(name string) { must(m.t, m.fs.Overwrite(name, []byte("damage"), 20)) })
		}
	}
	replace := func(m *modelDisk, from *vfs.Mem) {
		must(m.t, m.fs.RemoveAll("/disk/catalog"))
		must(m.t, vfs.MakeDir(m.fs, "/disk/catalog"))
		(&modelDisk{fs: from}).eachTable("", func(name string) {
			b, err := readWhole(from, name, 1<<20)
			must(m.t, cmp.Or(err, vfs.ReplaceFile(m.fs, name, b)))
		})
	}
	for name, lose := range map[string]func(m *modelDisk, earlier *vfs.Mem){
		"removed":          func(m *modelDisk, _ *vfs.Mem) { must(m.t, m.fs.RemoveAll("/disk/catalog")) },
		"damaged table":    overwrite(".sst"),
		"damaged manifest": overwrite("MANIFEST-"),
		"older":            replace,
		"of another disk": func(m *modelDisk, _ *vfs.Mem) {
			other := newModelDisk(m.t)
			other.fill(1)
			checkpointNow(m.t, other.d)
			replace(m, other.fs)
		},
		"newer than the disk": func(m *modelDisk, earlier *vfs.Mem) {
			later := m.fs
			m.fs = earlier
			replace(m, later)
			clear(m.deleted)
			delete(m.chunks, wire.ChunkKey{Layer: 9})
			m.chunks[wire.ChunkKey{Layer: 1}] = 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModelDisk(t)
			m.fill(10)
			checkpointNow(t, m.d)
			must(t, m.d.Close())
			earlier := m.fs.CrashClone(nil)
			m.open()
			m.write(wire.ChunkKey{Layer: 9})
			m.remove(wire.ChunkKey{Layer: 1})
			must(t, m.d.Close())
			lose(m, earlier)
			must(t, m.fs.RemoveAll(mirrorDir))
			if m.open(); m.check(0) || !m.d.InventoryRebuilt(1) || m.d.Unverified(1) {
				t.Errorf("rebuilt %v, unverified %v, or the changes are known", m.d.InventoryRebuilt(1), m.d.Unverified(1))
			}
			checkpointNow(t, m.d)
			must(t, m.d.Close())
			if m.open(); !m.check(m.epoch + 1) {
				t.Error("the new catalog is not used")
			}
			if !m.d.InventoryRebuilt(1) {
				t.Error("after a restart, the rebuilt list counts as compared with other replicas")
			}
			m.d.ConfirmInventory(1)
			must(t, m.d.Close())
			if m.open(); m.d.InventoryRebuilt(1) {
				t.Error("a restart has undone the comparison with other replicas")
			}
		})
	}
}

func TestTablesThatFailWhileTheDiskServesAreRebuilt(t *testing.T) {
	m := newModelDisk(t)
	m.fill(400) // the rows fill several blocks, of which the opening reads few
	checkpointNow(t, m.d)
	must(t, m.d.Close())
	m.open()
	m.write(wire.ChunkKey{Layer: 1 << 20})
	m.watch(func(op errfs.Op) error {
		if op.Kind == errfs.Read && strings.HasSuffix(op.Path, ".sst") {
			return syscall.EIO
		}
		return nil
	})
	if m.check(0) || m.d.Failed() != nil {
		t.Errorf("the changes are known, or the disk has failed: %v", m.d.Failed())
	}
	m.hook.Store(nil)
	checkpointNow(t, m.d)
	m.check(0)
}

func TestTheCatalogWorksWhileItsTablesCannotBeWritten(t *testing.T) {
	m := newModelDisk(t)
	m.fill(10)
	checkpointNow(t, m.d)
	m.watch(func(op errfs.Op) error {
		if op.Kind == errfs.Write && strings.HasPrefix(op.Path, "/disk/catalog/") {
			return syscall.ENOSPC
		}
		return nil
	})
	for i := range uint32(2) {
		m.remove(wire.ChunkKey{Layer: 1, Index: 4 * i})
		_, err := m.d.catalog.checkpoint(1)
		must(t, err)
		if !m.check(0) {
			t.Fatal("the catalog was rebuilt")
		}
		must(t, m.d.Close())
		m.open()
	}
	m.hook.Store(nil)
	if checkpointNow(t, m.d); !m.check(0) {
		t.Error("the catalog was rebuilt")
	}
}

func TestTheTablesAreNotMovedIntoTheirOwnDirectory(t *testing.T) {
	m := newModelDisk(t)
	m.fill(10)
	checkpointNow(t, m.d)
	m.ssd = "/disk/catalog"
	for range 2 {
		must(t, m.d.Close())
		if m.open(); !m.check(0) || m.d.isGone("/disk/catalog") {
			t.Fatal("the tables were lost")
		}
	}
}

func TestForgottenDeletionsAreUnknownAndFreeTheirSpace(t *testing.T) {
	m := newModelDisk(t)
	m.fill(8)
	for _, k := range m.keys(100)[:3] {
		m.nextEpoch()
		m.remove(k)
	}
	checkpointNow(t, m.d)
	m.d.ForgetDeletions(1, 4)
	checkpointNow(t, m.d)
	must(t, m.d.Close())
	stored, err := ReadCatalogTables(pebbleenv.NewEngine(1<<20), m.fs, "/disk/catalog", nil, func(CatalogEntry) bool { return true })
	must(t, err)
	m.open()
	list, known := m.changes(4, 10)
	if totals, _ := m.d.Totals(1); !known || len(list) != 1 || stored != 1 || totals.Deletions != 1 || m.check(3) {
		t.Errorf("since epoch 4: %v, %v; %d are stored, %d counted", list, known, stored, totals.Deletions)
	}
}

func TestTooManyDeletionsAreForgotten(t *testing.T) {
	m := newModelDisk(t)
	m.fill(8)
	keys := m.keys(100)
	m.remove(keys[0])
	m.d.catalog.mu.Lock()
	m.d.catalog.groups[1].deleted[0].count = deletionsMax
	m.d.catalog.mu.Unlock()
	m.nextEpoch()
	if m.remove(keys[1]); m.check(1) || !m.check(2) {
		t.Error("it has not forgotten just the oldest epoch")
	}
}

// The work of opening a disk and of asking for its changes does not grow with its chunks.
func TestAStartTouchesOnlyMarkedChunks(t *testing.T) {
	for _, how := range []string{"stopped", "killed", "power loss"} {
		var counts []string
		for _, n := range []int{30, 300} {
			m := newModelDisk(t)
			m.fill(n)
			checkpointNow(t, m.d)
			must(t, m.d.Close())
			m.open()
			m.nextEpoch()
			m.write(wire.ChunkKey{Layer: 1})
			switch how {
			case "stopped":
				must(t, m.d.Close())
			case "power loss":
				m.fs = m.fs.CrashClone(nil)
				fallthrough
			default:
				must(t, m.d.Abandon())
			}
			var touched atomic.Int64
			m.watch(func(op errfs.Op) error {
				if strings.HasPrefix(op.Path, "/disk/chunks/") {
					touched.Add(1)
				}
				return nil
			})
			m.open()
			list, _ := m.changes(1, 10)
			counts = append(counts, fmt.Sprint(touched.Load(), len(list), len(m.keys(7))-n, m.d.catalog.inMemory()))
		}
		if want := map[bool]string{true: "0 1 0 0", false: "1 1 0 1"}[how == "stopped"]; counts[0] != want || counts[1] != want {
			t.Errorf("%s: accesses to chunks, changes, extra names and entries in memory are %q, want %q", how, counts, want)
		}
	}
}

func TestTheAuditFindsAMissingFileThatOnlyTheTablesList(t *testing.T) {
	m := newModelDisk(t)
	for i := range 200 { // other directories lie between the layers of each
		m.write(wire.ChunkKey{Layer: ashlar.LayerID(1 + i%20*fanout + i/20<<16)})
	}
	checkpointNow(t, m.d)
	must(t, m.d.Close())
	lost := wire.ChunkKey{Layer: 1 + 3*fanout + 7<<16}
	must(t, m.fs.Remove(m.d.chunkPath(Key{1, lost.Layer, 0})))
	m.open()
	if n, err := m.d.Audit(); n != 1 || err != nil {
		t.Errorf("%d files are missing: %v", n, err)
	}
	must(t, m.d.Close())
	if m.open(); !slices.Equal(m.d.Incomplete(1), []wire.ChunkKey{lost}) {
		t.Errorf("after a restart these are missing: %v", m.d.Incomplete(1))
	}
}

func TestAnInterruptedRebuildContinues(t *testing.T) {
	m := newModelDisk(t)
	m.fill(100)
	checkpointNow(t, m.d)
	must(t, m.d.Close())
	must(t, cmp.Or(m.fs.RemoveAll("/disk/catalog"), m.fs.RemoveAll(mirrorDir)))
	var opened atomic.Int64
	halfway := make(chan struct{})
	m.watch(func(op errfs.Op) error {
		if op.Kind == errfs.Open && strings.HasPrefix(op.Path, "/disk/chunks/") && opened.Add(1) == 50 {
			<-halfway
			halfway <- struct{}{}
			<-m.d.stop
		}
		return nil
	})
	m.open()
	halfway <- struct{}{}
	<-halfway
	if left := m.d.CatalogRebuild(); left != (report.CatalogRebuild{Chunks: 51}) {
		t.Errorf("halfway, this is left: %+v", left)
	}
	must(t, m.d.Close())
	m.open()
	if finishRebuild(t, m.d); opened.Load() > 150 { // the background may open the same chunks
		t.Errorf("100 chunks were opened %d times", opened.Load())
	}
	m.check(0)
}

// The dirty marks tell how far the log was synced.
func TestALogThatLostSyncedRecordsIsNotBelievedAfterAPowerLoss(t *testing.T) {
	m := newModelDisk(t)
	old, err := readWhole(m.fs, "/disk/catalog.log", 1<<20)
	must(t, err)
	m.fill(4)
	for range 2 {
		m.d.maintain(true)
	}
	m.fs = m.fs.CrashClone(nil)
	must(t, m.d.Abandon())
	must(t, vfs.ReplaceFile(m.fs, "/disk/catalog.log", old))
	if m.open(); m.check(0) {
		t.Error("the changes are known")
	}
}

// remount has the disk lose its unsynced data while the machine keeps its shared memory.
func (m *modelDisk) remount() {
	killed := m.fs.KillClone()
	must(m.t, m.d.Abandon())
	m.fs = killed.CrashClone(nil)
	m.fs.CopyRegions(killed)
}

func TestADiskThatLosesPowerAloneKeepsItsCatalog(t *testing.T) {
	m := newModelDisk(t)
	m.fill(4)
	must(t, m.d.catalog.sync())
	m.write(wire.ChunkKey{Layer: 99})
	if l := &m.d.catalog.log; l.synced.Load() == l.file.number {
		t.Fatal("the log has no unsynced frame")
	}
	m.remount()
	if m.open(); !m.check(0) {
		t.Error("the catalog was rebuilt")
	}
}

func TestALogThatLostSyncedRecordsIsNotBelievedAfterARemount(t *testing.T) {
	m := newModelDisk(t)
	m.fill(4)
	older := m.fs.CrashClone(nil)
	must(t, m.d.catalog.sync())
	older.CopyRegions(m.fs)
	must(t, m.d.Abandon())
	m.fs = older
	if m.open(); m.check(0) {
		t.Error("the changes are known")
	}
}

func TestARebuildOnAFullDiskTriesOneCheckpointPerTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModelDisk(t)
		m.fill(10 * rebuildPage)
		must(t, cmp.Or(m.d.Close(), m.fs.Remove("/disk/catalog.log")))
		var attempts atomic.Int32
		m.watch(func(op errfs.Op) error {
			if !allocates(m.fs, op) {
				return nil
			}
			if op.Path == "/disk/catalog.log.tmp" {
				attempts.Add(1)
			}
			return syscall.ENOSPC
		})
		m.clock = clocktest.Bubble
		m.open() // makes the first attempt
		m.keys(scanPage)
		synctest.Wait()
		if left := m.d.CatalogRebuild(); attempts.Load() > 3 || left != (report.CatalogRebuild{}) { // the listing can race with the background
			t.Errorf("%d attempts to write the log, and %+v is left", attempts.Load(), left)
		}
		m.hook.Store(nil)
		m.d.rest(tickEvery)
		if synctest.Wait(); m.d.catalog.log.isAbsent() {
			t.Error("the log is not recreated although the disk has space")
		}
	})
}
