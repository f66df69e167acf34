package chunkstore

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const mirrorDir = "/disk/catalog.mirror"

// mirrorAll makes a checkpoint, and completes the mirror. It returns the directories of both copies.
func (m *modelDisk) mirrorAll() (tables, mirror string) {
	m.t.Helper()
	v := m.d.catalog
	checkpointNow(m.t, m.d)
	for v.mirror.step() {
		_, err := v.checkpoint(checkpointMax) // it removes failed copies
		must(m.t, err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.mirror.complete == nil || v.mirror.filling != nil {
		m.t.Fatal("the catalog has no complete mirror")
	}
	return v.tables.dir, v.mirror.complete.dir
}

// fail makes some kinds of operation fail below a directory.
func (m *modelDisk) fail(kinds errfs.Kind, dir string, err error) {
	m.watch(func(op errfs.Op) error {
		if op.Kind&kinds != 0 && strings.HasPrefix(op.Path+"/", dir+"/") {
			return err
		}
		return nil
	})
}

// I-11, I-15, I-16
func TestAFileThatIsLostWithOneCopyOfTheTablesDoesNotReadAsZeros(t *testing.T) {
	for _, lost := range []string{"/disk/catalog", mirrorDir, "/ssd"} {
		t.Run(lost, func(t *testing.T) {
			m := newModelDisk(t)
			if lost == "/ssd" {
				must(t, m.d.Close())
				m.ssd = lost
				m.open()
			}
			m.fill(10)
			m.mirrorAll()
			m.nextEpoch()
			m.write(wire.ChunkKey{Layer: 9})
			m.remove(wire.ChunkKey{Layer: 1, Index: 4})
			checkpointNow(t, m.d)
			k := Key{1, 1, 0}
			must(t, cmp.Or(m.d.Close(), m.fs.RemoveAll(lost), m.fs.Remove(m.d.chunkPath(k))))
			m.open()
			if _, _, err := m.d.Read(k, 0, block, make([]byte, block)); ashlar.KindOf(err) != ashlar.Corrupt || m.d.ContentEpoch(k) != 1 {
				t.Errorf("wrong data: the lost chunk has the epoch %d, and its read returns %v", m.d.ContentEpoch(k), err)
			}
			if got := m.keys(100); m.d.InventoryRebuilt(1) || len(got) != len(m.chunks) {
				t.Errorf("the catalog was rebuilt, or has the wrong chunks %v", got)
			}
		})
	}
}

// I-11
func TestTheCopiesOfTheTablesCanFailInTurnWhileTheDiskServes(t *testing.T) {
	m := newModelDisk(t)
	m.fill(400) // the rows fill several blocks, of which the opening reads few
	for i := range uint32(3) {
		if tables, mirror := m.mirrorAll(); tables != "/disk/catalog" || mirror != mirrorDir {
			t.Fatalf("the tables are in %s, and the mirror is in %s", tables, mirror)
		}
		m.remove(wire.ChunkKey{Layer: 1, Index: 4 * i})
		must(t, m.d.Close())
		m.open()
		m.fail(errfs.Read, "/disk/catalog", syscall.EIO)
		if !m.check(0) || m.d.CatalogDrops() != 0 {
			t.Fatal("the catalog was rebuilt")
		}
		m.hook.Store(nil)
		m.write(wire.ChunkKey{Layer: 9, Index: i})
	}
}

// I-11
func TestPowerMayFailAtEveryStepOfMirroring(t *testing.T) {
	m := newModelDisk(t)
	m.fill(6)
	for range 2 { // it creates the mirror, and then changes it
		for range 2 * syncTicks { // the marks expire, so a start changes no row
			m.d.maintain(true)
		}
		for i, image := range m.crashImages(func() { m.mirrorAll() }) {
			// The mirror alone may be unusable, but never wrong.
			c := &modelDisk{t: t, fs: image.CrashClone(nil), chunks: m.chunks, deleted: m.deleted}
			must(t, c.fs.RemoveAll("/disk/catalog"))
			c.open()
			c.check(0)
			must(t, c.d.Abandon())
			// A mirror that is a checkpoint behind must not miss that checkpoint for ever.
			c.fs = image
			c.open()
			c.mirrorAll()
			must(t, cmp.Or(c.d.Close(), c.fs.RemoveAll("/disk/catalog")))
			if c.open(); !c.check(m.epoch - 1) {
				t.Errorf("step %d: the catalog was rebuilt", i)
			}
			must(t, c.d.Abandon())
		}
		m.nextEpoch()
		m.remove(wire.ChunkKey{Layer: 1})
		m.write(wire.ChunkKey{Layer: 1, Index: 4})
		m.write(wire.ChunkKey{Layer: 7})
	}
}

// Older releases do not maintain the mirror, and neither does a disk on which writing it fails. I-11
func TestAMirrorThatHasMissedACheckpointIsNotUsed(t *testing.T) {
	for _, logAbsent := range []bool{false, true} {
		m := newModelDisk(t)
		m.fill(6)
		m.mirrorAll()
		v := m.d.catalog
		v.checkpointMu.Lock()
		for i := range uint32(2) {
			if i == 1 {
				m.fail(errfs.Mutation, mirrorDir, syscall.EIO)
			} else if logAbsent { // as on a full disk
				v.log.mu.Lock()
				must(t, v.log.remove())
				v.log.mu.Unlock()
			}
			m.remove(wire.ChunkKey{Layer: 1, Index: 4 * i})
			c, tables := v.collect()
			if must(t, v.persist(c)); !v.save(c, tables) {
				t.Fatal("the checkpoint has failed")
			}
		}
		must(t, v.rewrite())
		m.fs = m.fs.CrashClone(nil)
		v.checkpointMu.Unlock()
		must(t, cmp.Or(m.d.Abandon(), m.fs.RemoveAll("/disk/catalog")))
		m.hook.Store(nil)
		if m.open(); m.check(0) {
			t.Errorf("log absent %v: the catalog was not rebuilt", logAbsent)
		}
	}
}

func TestCheckpointsContinueWhileALargeMirrorIsFilled(t *testing.T) {
	const n = 60_000
	m := &modelDisk{t: t, fs: vfs.NewMem(), epoch: 8, chunks: map[wire.ChunkKey]ashlar.Epoch{}, deleted: map[wire.ChunkKey]ashlar.Epoch{}}
	generate(t, m.fs, "/disk", 1, n)
	must(t, m.fs.RemoveAll(mirrorDir))
	synctest.Test(t, func(t *testing.T) {
		m.t, m.clock = t, clocktest.Bubble
		full := make(chan struct{})
		var once sync.Once
		m.watch(func(op errfs.Op) error { // the background rests after its first copy
			if strings.HasPrefix(op.Path, mirrorDir) && strings.HasSuffix(op.Path, ".sst") {
				once.Do(func() { <-time.After(rebuildBurst); close(full) })
			}
			return nil
		})
		m.open()
		<-full
		if synctest.Wait(); m.d.catalog.mirror.complete != nil {
			t.Fatal("the mirror was filled in one step")
		}
		for _, i := range []int{0, n - 1} { // their changes lie before and behind the position of the copy
			m.remove(generatedKey(1, i).inGroup())
			m.write(wire.ChunkKey{Layer: generatedKey(1, i).Layer + 1})
		}
		m.mirrorAll()
		must(t, m.d.Close())
	})
	var copies [2][]CatalogEntry
	for i, dir := range []string{"/disk/catalog", mirrorDir} {
		_, err := ReadCatalogTables(pebbleenv.NewEngine(1<<20), m.fs, dir, nil, func(e CatalogEntry) bool { copies[i] = append(copies[i], e); return true })
		must(t, err)
	}
	if len(copies[0]) != n || !reflect.DeepEqual(copies[0], copies[1]) {
		t.Errorf("the tables have %d chunks, and the mirror has %d, or they differ", len(copies[0]), len(copies[1]))
	}
}

func TestTheTablesMoveToAnSSDAndOutliveIt(t *testing.T) {
	m := newModelDisk(t)
	m.fill(10)
	m.mirrorAll()
	reopen := func(ssd string) {
		must(t, m.d.Close())
		m.ssd = ssd
		m.open()
	}
	want := func(tables, mirror string) {
		t.Helper()
		if a, b := m.mirrorAll(); a != tables || b != mirror || !m.check(0) {
			t.Fatalf("the tables are in %s, and the mirror is in %s, or the catalog was rebuilt", a, b)
		}
	}
	for range 2 {
		reopen("/ssd")
		if want(m.d.externalTablesDir(), "/disk/catalog"); !m.d.isGone(mirrorDir) {
			t.Error("a third copy is left")
		}
	}
	m.fail(^errfs.Kind(0), "/ssd", syscall.EIO)
	m.write(wire.ChunkKey{Layer: 9})
	_, err := m.d.catalog.checkpoint(1) // it meets the error
	must(t, err)
	want("/disk/catalog", mirrorDir)

	m.hook.Store(nil)
	reopen("/ssd")
	want(m.d.externalTablesDir(), "/disk/catalog")
	reopen("")
	want("/disk/catalog", mirrorDir)
}

// I-11
func TestAFailedWriteOfTheTablesKeepsTheirMirror(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		m := newModelDisk(t)
		m.fill(10)
		m.mirrorAll()
		m.fail(errfs.Write, "/disk/catalog", cause)
		for i := range uint32(2) {
			m.remove(wire.ChunkKey{Layer: 1, Index: 4 * i})
			_, err := m.d.catalog.checkpoint(1)
			must(t, err)
		}
		must(t, cmp.Or(m.d.Close(), m.fs.RemoveAll("/disk/catalog")))
		m.hook.Store(nil)
		if m.open(); !m.check(0) {
			t.Errorf("after %v, the catalog was rebuilt", cause)
		}
	}
}

// I-11
func TestTheMirrorStaysUntilTheTablesAreOnTheSSD(t *testing.T) {
	m := newModelDisk(t)
	m.fill(10)
	m.mirrorAll()
	must(t, m.d.Close())
	m.ssd = "/ssd"
	external := m.ssd + "/" + FormatUUID(m.d.UUID())
	m.watch(func(op errfs.Op) error { // only the copy to the SSD meets the damage
		if _, err := m.fs.Stat(external); err == nil && op.Kind == errfs.Read && strings.HasPrefix(op.Path, "/disk/catalog/") {
			return syscall.EIO
		}
		return nil
	})
	m.open()
	for range 2 { // it creates the copy, and fills it
		m.d.catalog.mirror.step()
	}
	if !m.check(0) || m.d.CatalogDrops() != 0 {
		t.Error("the catalog was rebuilt")
	}
}

func TestAMirrorDoesNotUseTheReserve(t *testing.T) {
	m := newModelDisk(t)
	m.fill(6)
	must(t, m.d.Close())
	d, err := Open(Config{FS: m.fs, Dir: "/disk", Cluster: testCluster, Reserve: 1 << 62, Engine: pebbleenv.NewEngine(1 << 20)})
	must(t, err)
	m.d = d
	if checkpointNow(t, d); d.catalog.mirror.step() || !d.isGone(mirrorDir) {
		t.Error("a full disk has created a mirror")
	}
}

// failReads fails the next n reads of each file, as a bad cable or controller does.
func (m *modelDisk) failReads(n int) {
	var mu sync.Mutex
	failed := map[string]int{}
	m.watch(func(op errfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == errfs.Read && strings.HasPrefix(op.Path, "/disk/catalog") && failed[op.Path] < n {
			failed[op.Path]++
			return syscall.EIO
		}
		return nil
	})
}

// I-16
func TestReadErrorsThatPassCostNoCopyOfTheCatalog(t *testing.T) {
	for _, serving := range []bool{false, true} {
		m := newModelDisk(t)
		m.fill(400) // the rows fill several blocks, of which the opening reads few
		m.mirrorAll()
		if must(t, m.d.Close()); serving {
			m.open()
		}
		if m.failReads(badSectorReads - 1); !serving {
			m.open()
		}
		if !m.check(0) || !m.hasMirror() {
			t.Errorf("serving %v: a copy of the catalog was given up", serving)
		}
	}
}

// I-16
func TestADiskThatReadsNothingKeepsItsCatalog(t *testing.T) {
	for _, c := range []struct {
		from   string // the outage begins with the first read of this path
		length time.Duration
	}{
		{"/disk/catalog.log", outageWait / 2}, {"/disk/catalog.log", time.Hour},
		{"/disk/catalog/", outageWait / 2}, {"/disk/catalog/", time.Hour},
		{mirrorDir, outageWait / 2}, {mirrorDir, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newModelDisk(t)
			m.fill(10)
			m.mirrorAll()
			must(t, m.d.Close())
			var end atomic.Pointer[time.Time]
			m.watch(func(op errfs.Op) error {
				if op.Kind == errfs.Read && strings.HasPrefix(op.Path, c.from) {
					end.CompareAndSwap(nil, new(time.Now().Add(c.length)))
				}
				if end := end.Load(); op.Kind == errfs.Read && end != nil && time.Now().Before(*end) {
					return syscall.EIO
				}
				return nil
			})
			m.clock = clocktest.Bubble
			if err := m.tryOpen(); (err != nil) != (c.length > outageWait) {
				t.Fatalf("%+v: the opening returns %v", c, err)
			} else if m.hook.Store(nil); err != nil {
				m.open()
			}
			if !m.check(0) || !m.hasMirror() {
				t.Errorf("%+v: a copy of the catalog was given up", c)
			}
		})
	}
}

func (m *modelDisk) hasMirror() bool {
	v := m.d.catalog
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.mirror.complete != nil
}

// I-11
func TestLatentDamageOfOneCopyOfTheTablesIsRepaired(t *testing.T) {
	for damaged, other := range map[string]string{"/disk/catalog": mirrorDir, mirrorDir: "/disk/catalog"} {
		synctest.Test(t, func(t *testing.T) {
			m := newModelDisk(t)
			m.fill(400) // the rows fill several blocks, of which the opening reads few
			m.mirrorAll()
			must(t, m.d.Close())
			names, err := m.fs.List(damaged)
			must(t, err)
			first := slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })
			must(t, m.fs.Overwrite(damaged+"/"+names[first], []byte("bit rot"), 100))
			m.clock = clocktest.Bubble
			m.open()
			<-time.After(tablesScrubFirst + 2*mirrorRetry)
			must(t, cmp.Or(m.d.Close(), m.fs.RemoveAll(other)))
			if m.open(); !m.check(0) || m.d.CatalogDrops() != 0 {
				t.Errorf("the catalog was rebuilt, because %s was still damaged", damaged)
			}
		})
	}
}
