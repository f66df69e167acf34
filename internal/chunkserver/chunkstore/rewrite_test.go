package chunkstore

import (
	"bytes"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// I-17
func TestAChangeRewritesACachedPageThatHasABadSector(t *testing.T) {
	for name, test := range map[string]struct {
		bad    []int64 // pages
		change func(*cataloged)
	}{
		"first page":  {[]int64{0}, func(x *cataloged) { x.write(block, block, 2) }},
		"second page": {[]int64{1}, func(x *cataloged) { x.write(secondPage.Off, block, 2) }},
		"both pages":  {[]int64{0, 1}, func(x *cataloged) { x.write(secondPage.Off-block, 2*block, 2) }},
		"new epoch":   {[]int64{0}, func(x *cataloged) { x.write(secondPage.Off, block, 3) }},
		"origin":      {[]int64{0}, func(x *cataloged) { must(x.t, x.d.SetOrigin(x.key, &wire.Origin{Owner: 7, Hint: "new", Mtime: 9})) }},
	} {
		t.Run(name, func(t *testing.T) {
			x := newCataloged(t)
			for _, page := range test.bad {
				must(t, x.fs.MakeUnreadable(x.name(), page*pageSize))
			}
			test.change(x)
			if n := uint64(len(test.bad)); x.d.damaged.Load() != n || x.d.healed.Load() != n {
				t.Errorf("%d damaged and %d repaired blocks, want %d of each", x.d.damaged.Load(), x.d.healed.Load(), n)
			}
			must(t, x.d.Close())
			x.open()
			if n := x.damagedRegions(); n != 0 {
				t.Errorf("%d regions are damaged after a restart", n)
			}
		})
	}
}

// I-17
func TestAWriteExtendsAFileThatEndsInABadSector(t *testing.T) {
	for _, cached := range []bool{true, false} {
		x := newCataloged(t)
		x.key.Index++
		must(t, x.d.Write(x.key, &Write{Off: secondPage.Off, Len: block, Zero: true, ChunkSize: catalogedSize, Epoch: 2}))
		if !cached {
			must(t, x.d.Close())
			x.open()
		}
		must(t, x.fs.MakeUnreadable(x.name(), pageSize))
		x.write(0, block, 2)
		must(t, x.d.Close())
		x.open()
		p := make([]byte, block)
		if _, _, err := x.d.Read(x.key, 0, block, p); err != nil || !bytes.Equal(p, x.want[:block]) {
			t.Errorf("cached %v: the written block is wrong: %v", cached, err)
		}
		if _, _, err := x.d.Read(x.key, secondPage.Off, block, p); cached && err != nil || !cached && ashlar.KindOf(err) != ashlar.Corrupt {
			t.Errorf("cached %v: reading a block of the bad page returns %v", cached, err)
		}
	}
}

// I-8
func TestAWriteErrorOnAReadablePageFailsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		must(t, x.d.Close())
		failed := false
		x.openWatched(func(op errfs.Op) error {
			if op.Kind == errfs.Write && op.Off < pageSize && !failed {
				failed = true
				return syscall.EIO
			}
			return nil
		})
		p := x.want[:block]
		err := x.d.Write(x.key, &Write{Len: block, Data: p, Sums: []uint32{checksum.Of(p)}, ChunkSize: catalogedSize, Epoch: 2})
		if err == nil || x.d.Failed() == nil {
			t.Errorf("the write returns %v, and the disk's failure is %v", err, x.d.Failed())
		}
	})
}

// The retry of the write would succeed, but no bad sector explains its error. I-8
func TestAWriteErrorFailsTheDiskIfNoPageIsReadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		must(t, x.d.Close())
		failed := false
		x.openWatched(func(op errfs.Op) error {
			first := op.Kind == errfs.Write && op.Off < pageSize && !failed
			if op.Path == x.name() && (first || failed && op.Kind == errfs.Read) {
				failed = true
				return syscall.EIO
			}
			return nil
		})
		p := x.want[:block]
		err := x.d.Write(x.key, &Write{Len: block, Data: p, Sums: []uint32{checksum.Of(p)}, ChunkSize: catalogedSize, Epoch: 2})
		if !failed || err == nil || x.d.Failed() == nil {
			t.Errorf("the write returns %v, and the disk's failure is %v", err, x.d.Failed())
		}
	})
}

// A drive can retry a bad sector for so long that the disk counts as stalled. I-8, I-17
func TestABadSectorThatStallsAWriteDoesNotFailTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newCataloged(t)
		must(t, x.d.Close())
		var stall error
		x.openWatched(func(op errfs.Op) error {
			if stall == nil && op.Kind == errfs.Write && op.Off < pageSize {
				stall = Stalled(10 * time.Second)
				x.d.GiveUp(stall)
				return syscall.EIO
			}
			return stall
		})
		p := x.want[:block]
		err := x.d.Write(x.key, &Write{Len: block, Data: p, Sums: []uint32{checksum.Of(p)}, ChunkSize: catalogedSize, Epoch: 2})
		if !IsStalled(err) || !IsStalled(x.d.Failed()) {
			t.Errorf("the write returns %v, and the disk's failure is %v", err, x.d.Failed())
		}
		must(t, x.d.Abandon())
		if x.open(); !x.d.IsSuspect(x.key) {
			t.Error("the chunk is not suspect, although the error may have reported a lost write")
		}
	})
}
