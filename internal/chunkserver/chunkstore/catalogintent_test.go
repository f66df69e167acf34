package chunkstore

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
)

// killInWrite leaves the disk as a kill does during a write to a region, just before or after its record is stored.
// With flush, the catalog's log is appended to during that write.
func (x *cataloged) killInWrite(region int, stored, flush bool, hook *func(errfs.Op)) {
	var table, record, log []byte
	*hook = func(op errfs.Op) {
		if op.Kind != errfs.Write || op.Path != x.name() || op.Off != recordOff(region) {
			return
		}
		if flush {
			v := x.d.catalog
			v.mu.Lock()
			v.enqueue(v.find(x.key))
			v.mu.Unlock()
			must(x.t, v.flush())
		}
		table, record, log = slices.Clone(x.d.table.b), x.file(x.name())[op.Off:][:recordSize], x.file(x.d.catalog.log.path())
	}
	x.writeUnsynced(region)
	if *hook = nil; table == nil || !slices.Equal(log, x.file(x.d.catalog.log.path())) {
		x.t.Fatal("the record was not written alone, or the log has changed since")
	}
	copy(x.d.table.b, table)
	must(x.t, x.d.Abandon())
	if !stored {
		x.patch(x.name(), recordOff(region), record)
	}
}

// The versions of a page add up to its bound if it has lost one write and gained another. I-15
func TestAKilledWriteHidesNoLostWriteInItsPage(t *testing.T) {
	for _, killed := range []int{40, 41, 43} { // the region of the lost write, a written region and a blank one
		for variant := range 8 {
			dropped, stored, flush := variant&1 != 0, variant&2 != 0, variant&4 != 0
			t.Run(fmt.Sprintf("region %d dropped=%v stored=%v flush=%v", killed, dropped, stored, flush), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x := newCataloged(t)
					must(t, x.d.Close())
					var hook func(errfs.Op)
					x.openWatched(func(op errfs.Op) error {
						if hook != nil {
							hook(op)
						}
						return nil
					})
					const off = 40*ashlar.RegionSize + block
					x.want = make([]byte, catalogedSize)
					x.writeUnsynced(40)
					x.writeUnsynced(41)
					x.write(off, block, 2)
					old := x.file(x.name())
					if x.write(off, block, 3); dropped {
						x.patch(x.name(), recordOff(40), old[recordOff(40):][:recordSize])
						x.patch(x.name(), dataOff(catalogedSize)+off, old[dataOff(catalogedSize)+off:][:block])
					}
					if flush { // the sync has freed the page's cell, and now none is left
						v, other := x.d.catalog, &entry{key: Key{1, 99, 0}, state: removed}
						v.mu.Lock()
						for page := range uint16(slotCount) {
							v.cells.cellOf(other, page)
						}
						v.mu.Unlock()
					}
					x.killInWrite(killed, stored, flush, &hook)
					x.open()
					_, _, err := x.d.Read(x.key, off, block, make([]byte, block))
					if errors.Is(err, ashlar.Corrupt) != dropped {
						t.Errorf("the read returns %v", err)
					}
				})
			})
		}
	}
}
