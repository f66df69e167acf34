package chunkstore

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// failSecondPage makes the second page of records unreadable.
func failSecondPage(op errfs.Op) error {
	if op.Kind == errfs.Read && op.Off < 2*pageSize && op.Off+int64(op.Len) > pageSize {
		return syscall.EIO
	}
	return nil
}

// secondPage is the range that the second page of records describes.
var secondPage = Region{firstPage * ashlar.RegionSize, perPage * ashlar.RegionSize}

// I-16
func TestVerifyReadsTheDataBesideAnUnreadablePageOfRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		must(t, x.d.Close())
		rotten := Region{secondPage.Off - block, block}
		x.patch(x.name(), dataOff(catalogedSize)+int64(rotten.Off), []byte("rot"))
		x.openWatched(failSecondPage)
		n, bad, err := x.d.Verify(x.key)
		must(t, err)
		if want := []Region{rotten, secondPage}; n != uint64(secondPage.Off) || !slices.Equal(bad, want) {
			t.Errorf("read %d bytes and found %v, want %d bytes and %v", n, bad, secondPage.Off, want)
		}
	})
}

// I-16
func TestAMergeWaitsForAnUnreadablePageThatAnOlderRowLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		x.closeWithIncompleteRow()
		for start := range 3 { // the resurvey ends after the second one
			x.openWatched(failSecondPage)
			if DelayMergeOver(x.d, &Damage{Key: x.key, Regions: []Region{secondPage}, Unreadable: true}) == nil {
				t.Errorf("start %d: the merge may give up a page with written records at once", start)
			}
			must(t, x.d.Close())
		}
		x.open()
	})
}

// I-11
func TestARestartListsARecreatedFileUntilItIsRepaired(t *testing.T) {
	for name, test := range map[string]struct {
		then   func(*cataloged)
		listed bool
	}{
		"not repaired": {func(x *cataloged) { must(x.t, x.d.Unresolved().Asked(x.key, []ashlar.DiskID{2})) }, true},
		"renamed":      {(*cataloged).renameUp, true},
		"repaired":     {func(x *cataloged) { x.write(0, uint32(len(x.want)), 3) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.Close())
			must(t, x.fs.Remove(x.name()))
			x.open()
			must(t, x.d.RestoreHeader(x.key, catalogedSize, wire.Origin{}, 3))
			test.then(x)
			must(t, x.d.Unresolved().Resolved(x.key))
			if x.d.Unresolved().Has(x.key) {
				t.Error("the chunk counts as unreadable before any repair has failed")
			}
			must(t, x.d.Close())
			x.open()
			if got := x.d.Unresolved().Has(x.key); got != test.listed {
				t.Errorf("listed after the restart: %v, want %v", got, test.listed)
			}
		})
	}
}

// I-16
func TestARepairDoesNotOverwriteRecordsWhoseReadErrorHasJustPassed(t *testing.T) {
	for failures := range int32(4) {
		synctest.Test(t, func(t *testing.T) {
			x := newCataloged(t)
			must(t, x.d.Close())
			var left atomic.Int32
			left.Store(math.MaxInt32)
			x.openWatched(func(op errfs.Op) error {
				if err := failSecondPage(op); err != nil && left.Add(-1) >= 0 {
					return err
				}
				return nil
			})
			was, err := x.d.Inspect(x.key, secondPage.Off, block)
			must(t, err)
			left.Store(failures)
			if err := x.d.Repair(x.key, was.List, was, 1); !errors.Is(err, ErrChanged) && ashlar.KindOf(err) != ashlar.Corrupt {
				t.Errorf("after %d more read errors, recording the block as unresolved returns %v", failures, err)
			}
			left.Store(0)
			got := make([]byte, block)
			if _, _, err := x.d.Read(x.key, secondPage.Off, block, got); err != nil || !bytes.Equal(got, x.want[secondPage.Off:][:block]) {
				t.Errorf("wrong data after %d more read errors: %v", failures, err)
			}
		})
	}
}
