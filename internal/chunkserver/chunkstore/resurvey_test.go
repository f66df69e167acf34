package chunkstore

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// closeWithIncompleteRow leaves the disk as an older release could: the row lacks its second page.
func (x *cataloged) closeWithIncompleteRow() {
	must(x.t, x.d.marks.expireAll())
	v := x.d.catalog
	e, err := v.lock(x.key)
	must(x.t, err)
	v.setBounds(e, e.synced[:1], nil)
	v.enqueue(e)
	v.unlock(e)
	x.checkpoint()
	x.closeUnsurveyed()
}

func (x *cataloged) closeUnsurveyed() {
	must(x.t, x.d.Close())
	x.d.id.surveyedBelow = 0
	must(x.t, x.d.id.write(x.fs, "/disk"))
}

// openWatched opens the disk with a hook for its chunk files, and waits until its background work is idle.
func (x *cataloged) openWatched(hook errfs.Injector) {
	fsys := errfs.Wrap(x.fs, func(op errfs.Op) error {
		if !strings.HasPrefix(op.Path, "/disk/chunks/") {
			return nil
		}
		return hook(op)
	})
	var err error
	x.d, err = Open(Config{FS: fsys, Dir: "/disk", Cluster: testCluster, BootID: "b", Reserve: 1, Engine: pebbleenv.NewEngine(1 << 20), Clock: clocktest.Bubble})
	must(x.t, err)
	synctest.Wait()
}

// noFreeSpace reports a full disk while full is set.
type noFreeSpace struct {
	vfs.FS
	full atomic.Bool
}

func (f *noFreeSpace) Usage(name string) (vfs.Usage, error) {
	u, err := f.FS.Usage(name)
	if f.full.Load() {
		u.Free = 0
	}
	return u, err
}

// I-15
func TestAnUpgradeCompletesTheRowsOfOlderReleases(t *testing.T) {
	for name, upgrade := range map[string]func(*cataloged){
		"undisturbed": (*cataloged).open,
		"read error": func(x *cataloged) {
			x.openWatched(errfs.ErrnoFrom(errfs.Read, "", 1, syscall.EIO))
			must(x.t, x.d.Close())
			x.open()
		},
		"full, restarted and written": func(x *cataloged) {
			fsys := &noFreeSpace{FS: x.fs}
			fsys.full.Store(true)
			must(x.t, openIn(x.t, fsys, "/disk").Close())
			x.d = openIn(x.t, fsys, "/disk")
			if synctest.Wait(); x.d.catalog.about(x.key).lists(firstPage) {
				x.t.Error("the log of a full disk has grown")
			}
			fsys.full.Store(false)
			data := []byte{1}
			must(x.t, x.d.Write(x.key, &Write{Len: 1, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: 2}))
			x.d.rest(tickEvery)
		},
		"renamed by a merge": func(x *cataloged) {
			renamed, from := make(chan struct{}), x.key
			x.openWatched(func(op errfs.Op) error {
				if op.Kind == errfs.Stat {
					<-renamed
				}
				return nil
			})
			defer close(renamed)
			x.key.Layer++
			must(x.t, x.d.SetStacks(1, []wire.Stacked{{Layer: x.key.Layer, Parent: from.Layer}}))
			must(x.t, x.d.renameChunk(from, x.key))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				x.closeWithIncompleteRow()
				upgrade(x)
				synctest.Wait()
				if known := x.d.catalog.about(x.key); !known.lists(firstPage) {
					t.Fatalf("the resurvey has not completed the row: %v", known.bounds)
				}
				must(t, x.d.Abandon())
				x.fs = x.fs.CrashClone(nil)
				must(t, x.fs.Remove(x.name()))
				x.open()
				if !x.d.catalog.about(x.key).lists(firstPage) {
					t.Error("the row lacks a written record")
				}
				must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 3))
				if n := x.damagedRegions(); n != len(x.want)/ashlar.RegionSize {
					t.Errorf("only %d regions are lost", n)
				}
			})
		})
	}
}

// I-11
func TestTheResurveyKeepsCompleteRowsAndRunsOnce(t *testing.T) {
	damages := maps.Clone(silentLosses)
	damages["none"] = func(*cataloged) {}
	damages["garbage in a blank record"] = func(x *cataloged) { x.patch(x.name(), recordOff(40), bytes.Repeat([]byte{1}, recordSize)) }
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				want := x.d.catalog.about(x.key)
				x.closeUnsurveyed()
				damage(x)
				x.open()
				synctest.Wait()
				if got := x.d.catalog.about(x.key); !got.exact || got.epoch != want.epoch || !slices.Equal(got.bounds, want.bounds) {
					t.Errorf("the row is %+v, want %+v", got, want)
				}
				if n, err := x.d.Audit(); err != nil || (n == 1) != x.d.isGone(x.name()) {
					t.Errorf("the audit reports %d missing files: %v", n, err)
				}
				must(t, x.d.Close())
				x.openWatched(func(op errfs.Op) error {
					if op.Kind == errfs.Open && name != "emptied file" { // its records are still unknown
						t.Errorf("the next start opens %s", op.Path)
					}
					return nil
				})
			})
		})
	}
}

func TestTheResurveyRetriesAnUnreadableFileOnceAndKeepsTheDisk(t *testing.T) {
	for name, kind := range map[string]errfs.Kind{"open": errfs.Open, "header": errfs.Read} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				x.closeUnsurveyed()
				for start, want := range []bool{true, true, false} {
					var tried atomic.Bool
					x.openWatched(func(op errfs.Op) error {
						if op.Kind != kind {
							return nil
						}
						tried.Store(true)
						return syscall.EIO
					})
					if err := x.d.Failed(); err != nil || tried.Load() != want {
						t.Fatalf("start %d: file accessed %v, want %v; disk failure: %v", start, tried.Load(), want, err)
					}
					must(t, x.d.Close())
				}
			})
		})
	}
}

// I-17
func TestTheResurveyOfAnEmptyGroupWaitsForFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.closeUnsurveyed()
		fsys := &noFreeSpace{FS: x.fs}
		fsys.full.Store(true)
		x.d = openIn(t, fsys, "/disk")
		x.d.catalog.mu.Lock()
		x.d.catalog.group(0)
		x.d.catalog.enqueueGroup(0)
		x.d.catalog.mu.Unlock()
		must(t, x.d.Close())
		x.d = openIn(t, fsys, "/disk")
		if synctest.Wait(); x.d.id.surveyedBelow != 0 {
			t.Error("the resurvey has written to a full disk")
		}
	})
}

// I-15, I-16
func TestDataUnderADamagedRecordThatAnOlderRowLacksCountsAsWritten(t *testing.T) {
	for name, beforeResurvey := range map[string]bool{"before the resurvey": true, "after the resurvey": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				x.closeWithIncompleteRow()
				x.patch(x.name(), pageSize, bytes.Repeat([]byte{1}, pageSize))
				fsys := &noFreeSpace{FS: x.fs}
				fsys.full.Store(beforeResurvey)
				x.d = openIn(t, fsys, "/disk")
				synctest.Wait()
				got, err := x.d.Inspect(x.key, uint32(len(x.want))-block, 2*block)
				must(t, err)
				if got.List[0].Is(wire.BlockUnwritten) {
					t.Error("a repair would replace the last written block by a hole")
				}
				if beforeResurvey && !got.List[1].Is(wire.BlockUnwritten) {
					t.Error("a hole in the file does not count as unwritten")
				}
			})
		})
	}
}

// I-15, I-16
func TestTheResurveyFindsDataUnderZeroedRecordsThatAnOlderRowLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.closeWithIncompleteRow()
		x.patch(x.name(), pageSize, make([]byte, pageSize))
		for range 2 {
			x.open()
			synctest.Wait()
			got, err := x.d.Inspect(x.key, uint32(len(x.want))-block, 2*block)
			must(t, err)
			if b := got.List[0]; b.State != Lost || b.Is(wire.BlockUnwritten) || !bytes.Equal(b.Data, x.want[len(x.want)-block:]) {
				t.Errorf("the last written block has the state %d and the flags %b", b.State, b.Flags)
			}
			if got.List[1].State != Absent {
				t.Error("a hole has become unreadable")
			}
			must(t, x.d.Close())
		}
		x.open()
	})
}
