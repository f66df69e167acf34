package chunkstore

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

// writeUnsynced writes the first block of a region.
func (x *cataloged) writeUnsynced(region int) {
	x.t.Helper()
	data := bytes.Repeat([]byte{7}, block)
	must(x.t, x.d.Write(x.key, &Write{Off: uint32(region) * ashlar.RegionSize, Len: block, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: catalogedSize, Epoch: 2}))
}

// killAndZero kills the process, zeroes a record and opens the disk again.
func (x *cataloged) killAndZero(region int) {
	x.t.Helper()
	must(x.t, x.d.Abandon())
	x.patch(x.name(), recordOff(region), make([]byte, recordSize))
	x.open()
}

func (x *cataloged) readRegion(region int) error {
	_, _, err := x.d.Read(x.key, uint32(region)*ashlar.RegionSize, block, make([]byte, block))
	return err
}

// I-15
func TestTheZeroedRecordOfAnUnsyncedFirstWriteIsDamageAfterAKill(t *testing.T) {
	for name, then := range map[string]func(*cataloged){
		"at once":            func(*cataloged) {},
		"after an append":    func(x *cataloged) { must(x.t, x.d.catalog.flush()) },
		"after a checkpoint": (*cataloged).checkpoint,
		"after another kill": func(x *cataloged) { must(x.t, x.d.Abandon()); x.open() },
	} {
		t.Run(name, func(t *testing.T) {
			for index := range uint32(2) { // a synced chunk and a new one
				x := newCataloged(t)
				must(t, x.d.marks.expireAll())
				x.key.Index = index
				x.writeUnsynced(0)
				x.writeUnsynced(40)
				then(x)
				x.killAndZero(40)
				if err := x.readRegion(40); !errors.Is(err, ashlar.Corrupt) {
					t.Errorf("chunk %d: got %v, want damage", index, err)
				}
				must(t, errors.Join(x.readRegion(0), x.readRegion(41)))
			}
		})
	}
}

// I-15
func TestAFirstWriteIsRecordedWhenTheRingIsFull(t *testing.T) {
	x := newCataloged(t)
	for range clearedMax {
		x.d.table.addCleared(x.key, 0)
	}
	x.writeUnsynced(40)
	if x.killAndZero(40); !errors.Is(x.readRegion(40), ashlar.Corrupt) {
		t.Error("the region is not damaged")
	}
}

// A power loss has left only the header. A killed merge has then written data, but no record. I-16
func TestDataWithoutARecordIsNoDamageIfNoWriteHasCompleted(t *testing.T) {
	x := newCataloged(t)
	x.key.Index = 1
	x.writeUnsynced(0)
	must(t, errors.Join(x.d.syncDir(1, 0), x.d.catalog.sync(), x.d.Abandon()))
	x.patch(x.name(), recordOff(0), make([]byte, recordSize))
	x.fs = x.fs.CrashClone(nil)
	x.open()
	must(t, errors.Join(x.readRegion(0), x.d.ClearSuspect(x.key)))
	c, err := x.d.lockForWrite(x.key)
	must(t, err)
	e, err := x.d.edit(c, 0, block, 2)
	must(t, err)
	must(t, x.d.prepare(e, catalogedSize, nil))
	x.d.unlock(c)
	x.patch(x.name(), dataOff(catalogedSize), []byte("merged"))
	must(t, x.d.Abandon())
	x.open()
	must(t, x.readRegion(0))
}

func TestAnOutdatedRecordOfAFirstWriteCausesNoDamage(t *testing.T) {
	for name, then := range map[string]func(*cataloged){
		"power loss": func(x *cataloged) {
			must(x.t, x.d.catalog.sync())
			crashed := x.fs.CrashClone(nil)
			must(x.t, x.d.Abandon())
			x.fs = crashed
			x.open()
			x.writeUnsynced(0)
		},
		"recreated chunk": func(x *cataloged) {
			must(x.t, errors.Join(x.d.catalog.flush(), x.d.Delete(x.key)))
			x.writeUnsynced(0)
		},
		"recreated by a release without the ring": func(x *cataloged) {
			stale := slices.Clone(x.d.table.b[tableDigestOff:])
			must(x.t, x.d.Delete(x.key))
			x.writeUnsynced(0)
			x.d.catalog.log.mu.Lock()
			defer x.d.catalog.log.mu.Unlock()
			copy(x.d.table.b[tableDigestOff:], stale)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newCataloged(t)
				x.writeUnsynced(40)
				x.writeUnsynced(40) // the first write of an epoch is logged at once
				then(x)
				x.killAndZero(40)
				must(t, x.readRegion(40))
			})
		})
	}
}

// An older release would take such a record for the chunk's row if the next frame were torn.
func TestNoFrameEndsWithARecordOfPendingBounds(t *testing.T) {
	x := newCataloged(t)
	f, err := x.fs.Create("/log")
	must(t, err)
	bodies := append([][]byte{{recordState}}, slices.Repeat([][]byte{{inventoryChunk}, {recordChunk}}, 1<<17)...)
	must(t, errors.Join((&logFile{f: f}).append(bodies), f.Close()))
	for b := x.file("/log"); len(b) > 0; {
		records, number, n := decodeFrame(b, 0)
		if b = b[n:]; records[len(records)-1] != recordChunk {
			t.Fatalf("frame %d separates a pair", number)
		}
	}
}

func TestFirstWritesShareTheirAppendsToTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(32)
		before := x.d.table.catalogFrame()
		for region := range 64 {
			x.writeUnsynced(region)
		}
		if got := x.d.table.catalogFrame() - before; got != 0 {
			t.Errorf("the writes made %d appends", got)
		}
	})
}

// I-15
func TestADroppedUnsyncedOverwriteIsDamageAfterAKill(t *testing.T) {
	for name, then := range map[string]func(*cataloged){
		"at once":            func(*cataloged) {},
		"after an append":    func(x *cataloged) { x.logRow() },
		"after a checkpoint": func(x *cataloged) { x.logRow(); x.checkpoint() },
		"after another kill": func(x *cataloged) { must(x.t, x.d.Abandon()); x.open() },
	} {
		t.Run(name, func(t *testing.T) {
			for _, dropped := range []bool{false, true} {
				x := newCataloged(t)
				x.writeUnsynced(0)
				before := x.file(x.name())
				x.writeUnsynced(1)
				then(x)
				if must(t, x.d.Abandon()); dropped {
					x.patch(x.name(), 0, before)
				}
				x.open()
				if err := x.readRegion(1); errors.Is(err, ashlar.Corrupt) != dropped {
					t.Errorf("dropped %v: got %v", dropped, err)
				}
				must(t, x.readRegion(firstPage))
			}
		})
	}
}

// I-15
func TestAWriteIsRecordedWhenNoCellIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(40)
		x.logRow()
		x.writeUnsynced(41) // its cell is evicted
		v, other := x.d.catalog, &entry{key: Key{1, 99, 0}, state: removed}
		x.key.Index++
		x.writeUnsynced(0)
		v.mu.Lock()
		for page := range uint16(slotCount) {
			v.cells.cellOf(other, page)
		}
		v.mu.Unlock()
		if x.writeUnsynced(41); len(v.cells.free) != slotCount {
			t.Errorf("only %d cells are free", len(v.cells.free))
		}
		for x.key.Index = range uint32(2) {
			if x.killAndZero(41); !errors.Is(x.readRegion(41), ashlar.Corrupt) {
				t.Errorf("chunk %d is not damaged", x.key.Index)
			}
		}
	})
}

func TestTheFirstWritesInTheRingOfAnEarlierBuildCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.writeUnsynced(0)
		x.d.table.addCleared(x.key, 1<<regionCountShift|40)
		if x.killAndZero(40); !errors.Is(x.readRegion(40), ashlar.Corrupt) {
			t.Error("the region is not damaged")
		}
	})
}

func (x *cataloged) logRow() {
	v := x.d.catalog
	e, err := v.lock(x.key)
	must(x.t, err)
	v.enqueue(e)
	v.unlock(e)
	must(x.t, v.flush())
}

func TestANewLogWithUnsyncedBoundsIsNotObsolete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		for x.key.Index = range uint32(20) {
			x.writeUnsynced(0)
		}
		must(t, x.d.catalog.rewrite())
		x.writeUnsynced(40)
		if must(t, x.d.catalog.flush()); x.d.catalog.obsolete(0) {
			t.Error("one append has made the log obsolete")
		}
	})
}
