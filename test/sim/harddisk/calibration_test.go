package harddisk_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/test/sim/harddisk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The expected counts were measured with the same operations on ext4.
func TestTheChunkStoreCausesTheRequestsThatItDoesOnExt4(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const files = 2000
		disk := harddisk.New(harddisk.Config{})
		disk.SetInstant(true) // no time passes, so no background work begins
		place := chunkstoretest.Place{FS: disk.Wrap(vfs.NewMem()), Dir: "/disk"}
		store := place.Format(t)
		key := func(i int) chunkstore.Key { return chunkstore.Key{Group: 1, Layer: 1, Index: uint32(i)} }
		measure := func(what string, reads, writes, flushes float64, work func()) time.Duration {
			before := disk.Stats()
			work()
			s := disk.Stats().Sub(before)
			near := func(n int, want float64) bool { return math.Abs(float64(n)/files-want) <= 0.25 }
			if !near(s.Reads, reads) || !near(s.Writes, writes) || !near(s.Flushes, flushes) {
				t.Errorf("%d times %s: %+v, want %v reads, %v writes and %v flushes each", files, what, s, reads, writes, flushes)
			}
			return s.Busy / files
		}
		reopen := func() {
			must(t, store.Close())
			store = chunkstoretest.Open(t, place.Config())
		}
		small, block := bytes.Repeat([]byte{1}, 1000), bytes.Repeat([]byte{2}, ashlar.BlockSize)

		measure("a new file of 1 KB", 0, 2, 1, func() {
			for i := range files {
				must(t, chunkstoretest.Write(store, key(i), 0, small, 1))
			}
			must(t, store.SyncGroup(1))
		})
		reopen()
		disk.DropCaches()
		measure("a cold read", 2, 0, 0, func() {
			for i := range files {
				chunkstoretest.MustRead(t, store, key(i), 0, ashlar.BlockSize)
			}
		})
		overwrite := func(i int) {
			must(t, errors.Join(chunkstoretest.Write(store, key(i), 0, block, 1), store.SyncLayer(1, 1)))
		}
		clean := measure("a synced overwrite in a clean chunk", 0, 3, 2, func() {
			for i := range files {
				overwrite(i)
			}
		})
		again := measure("a repeated synced overwrite", 0, 2, 1, func() {
			for range files {
				overwrite(0)
			}
		})
		if rate := 2 * time.Second / (clean + again); rate < 20 || rate > 32 {
			t.Errorf("the disk takes %d synced overwrites a second, want about 20 to 30", rate)
		}
	})
}

// timed returns how long f takes, in whole milliseconds.
func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began).Truncate(time.Millisecond)
}

func TestOnlyCacheMissesTakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := harddisk.New(harddisk.Config{Cache: 8 << 20})
		fsys, data := disk.Wrap(vfs.NewMem()), make([]byte, 1_024_000)
		var files []vfs.File
		for i := range 20 {
			f, err := fsys.Create(fmt.Sprint("/", i))
			must(t, err)
			_, err = f.WriteAt(data, 0)
			must(t, errors.Join(err, f.Sync()))
			files = append(files, f)
		}
		read := func(f vfs.File) func() {
			return func() {
				_, err := f.ReadAt(data, 0)
				must(t, err)
			}
		}
		if files[0].ReadNow(data, 0) {
			t.Error("an evicted file was read without waiting")
		}
		for _, c := range []struct {
			what string
			do   func()
			want time.Duration
		}{
			{"a read of the newest file", read(files[19]), 0},
			{"a read of an evicted file", read(files[0]), 13 * time.Millisecond},
			{"the same read again", read(files[0]), 0},
			{"a read behind another in the queue", func() {
				go read(files[1])()
				synctest.Wait()
				read(files[2])()
			}, 26 * time.Millisecond},
			{"a cold open", func() {
				disk.DropCaches()
				_, err := fsys.Open("/19")
				must(t, err)
			}, 16 * time.Millisecond},
			{"a removal", func() { must(t, fsys.Remove("/19")) }, 8 * time.Millisecond},
		} {
			if got := timed(c.do); got != c.want {
				t.Errorf("%s took %v, want %v", c.what, got, c.want)
			}
		}
	})
}
