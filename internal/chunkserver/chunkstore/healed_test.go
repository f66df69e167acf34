package chunkstore_test

import (
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What was found damaged is good again once it is overwritten, cut off or
// removed, whether or not anybody reads it after that: a disk on which all is
// well must not seem damaged for ever.
func TestDamageIsOverWhenTheDamagedBlocksAreGone(t *testing.T) {
	const path = "/disk/chunks"
	k := chunkstore.Key{Group: 1, Layer: 9}
	whole := func(d *chunkstore.Disk, off uint32, n int) error {
		b := make([]byte, n)
		b[0] = 7
		return d.Write(k, &chunkstore.Write{
			Off: off, Len: uint32(n), Data: b, Sums: checksum.Append(nil, uint64(off), b), ChunkSize: chunkstoretest.Size, Epoch: 1,
		})
	}
	for name, c := range map[string]struct {
		at   int64 // from the end of the file
		mend func(*chunkstore.Disk) error
	}{
		"overwritten": {1, func(d *chunkstore.Disk) error { return whole(d, 60<<10, 4096) }},
		"zeroed": {1, func(d *chunkstore.Disk) error {
			return d.Write(k, &chunkstore.Write{Off: 56 << 10, Len: 8 << 10, Zero: true, ChunkSize: chunkstoretest.Size, Epoch: 1})
		}},
		"cut":     {1, func(d *chunkstore.Disk) error { return d.Truncate(k, 32<<10, 1) }},
		"removed": {1, func(d *chunkstore.Disk) error { return d.Delete(k) }},
		"its group deleted": {1, func(d *chunkstore.Disk) error {
			return d.DeleteGroup(k.Group)
		}},
		"its header restored": {0, func(d *chunkstore.Disk) error {
			if err := d.RestoreHeader(k, chunkstoretest.Size, wire.Origin{}, 1); err != nil {
				return err
			}
			_, _, err := d.Info(k)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
			d := place.Format(t)
			if err := whole(d, 0, 64<<10); err != nil {
				t.Fatal(err)
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
			flipBit(t, place.FS, path, c.at)
			d = chunkstoretest.Open(t, place.Config())
			for range 3 { // each counts once, whoever meets it how often
				if err := whole(d, 60<<10+1, 100); ashlar.KindOf(err) != ashlar.Corrupt {
					t.Fatalf("a part of a damaged block was written: %v", err)
				}
				if _, _, err := d.Read(k, 60<<10, 4096, make([]byte, 4096)); ashlar.KindOf(err) != ashlar.Corrupt {
					t.Fatalf("a damaged block was read: %v", err)
				}
			}
			if n, healed := d.Damaged(), d.Healed(); n != 1 || healed != 0 {
				t.Fatalf("%d damaged, %d healed, want 1 and 0", n, healed)
			}
			if err := c.mend(d); err != nil {
				t.Fatal(err)
			}
			if n, healed := d.Damaged(), d.Healed(); n != 1 || healed != 1 {
				t.Errorf("%d damaged, %d healed, want 1 and 1", n, healed)
			}
		})
	}
}

// flipBit flips a bit of the only chunk under a directory: of its last byte but
// so many, or with 0 of its header.
func flipBit(t *testing.T, fs vfs.FS, dir string, fromEnd int64) {
	t.Helper()
	for {
		names, err := fs.List(dir)
		if err != nil || len(names) != 1 {
			t.Fatalf("%s: %v, %v", dir, names, err)
		}
		dir += "/" + names[0]
		if info, err := fs.Stat(dir); err != nil {
			t.Fatal(err)
		} else if info.IsDir() {
			continue
		}
		f, err := fs.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		at := int64(81)
		if fromEnd > 0 {
			size, err := f.Size()
			if err != nil {
				t.Fatal(err)
			}
			at = size - fromEnd
		}
		b := make([]byte, 1)
		if _, err := f.ReadAt(b, at); err != nil {
			t.Fatal(err)
		}
		b[0] ^= 1
		if _, err := f.WriteAt(b, at); err != nil {
			t.Fatal(err)
		}
		return
	}
}
