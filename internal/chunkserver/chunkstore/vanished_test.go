package chunkstore_test

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A chunk whose header a disk has lost is damaged as well, though it is a new one: it was synced.
func TestASyncedChunkWithoutAHeaderIsDamaged(t *testing.T) {
	place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	conf := place.Config()
	conf.Descriptors = chunkstore.NewDescriptorPool(1)
	place.Format(t).Close()
	d := chunkstoretest.Open(t, conf)
	k, other := chunkstore.Key{Group: 1, Layer: 9}, chunkstore.Key{Group: 1, Layer: 9, Index: 1}
	for _, k := range []chunkstore.Key{k, other} {
		if err := chunkstoretest.Write(d, k, 0, bytes.Repeat([]byte("kept"), 1024), 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.SyncLayer(1, 9); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.Info(other); err != nil { // which closes the first
		t.Fatal(err)
	}
	f, err := place.FS.Open("/disk/chunks/00000001/00/0000000000000009.00000000")
	if err == nil {
		_, err = f.WriteAt(make([]byte, 4096), 0)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := chunkstoretest.Read(d, k, 0, 4096); !chunkstore.HeaderDamaged(err) {
		t.Errorf("%.8q, %v", got, err)
	}
}

// A chunk whose file somebody else removed, or the file system lost, is damaged: it
// is not absent, which would read as zeros.
func TestAChunkWhoseFileIsGoneIsDamaged(t *testing.T) {
	for _, whole := range []string{"file", "directory"} {
		t.Run(whole, func(t *testing.T) {
			place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
			conf := place.Config()
			conf.Descriptors = chunkstore.NewDescriptorPool(1)
			place.Format(t).Close()
			d := chunkstoretest.Open(t, conf)
			k, other := chunkstore.Key{Group: 1, Layer: 9}, chunkstore.Key{Group: 1, Layer: 9, Index: 1}
			data := bytes.Repeat([]byte("kept"), 1024)
			for _, k := range []chunkstore.Key{k, other} { // which closes the first
				if err := chunkstoretest.Write(d, k, 0, data, 1); err != nil {
					t.Fatal(err)
				}
			}
			if n := d.Chunks(); n != 2 {
				t.Fatalf("%d chunks", n)
			}
			dir := "/disk/chunks/00000001"
			var err error
			if whole == "directory" {
				err = place.FS.RemoveAll(dir)
			} else {
				err = place.FS.Remove(dir + "/00/0000000000000009.00000000")
			}
			if err != nil {
				t.Fatal(err)
			}
			read := func() error { _, err := chunkstoretest.Read(d, k, 0, 4096); return err }
			if err := read(); !chunkstore.HeaderDamaged(err) {
				t.Fatalf("read: %v", err)
			}
			if info, ok, err := d.Info(k); err != nil || !ok || !info.Damaged {
				t.Errorf("info: %+v, %v, %v", info, ok, err)
			}
			if keys, err := d.Keys(1, wire.ChunkKey{}, 10); err != nil || len(keys) != 2 {
				t.Errorf("chunks: %v, %v", keys, err)
			}
			if d.Damaged() == 0 || d.Healed() != 0 {
				t.Errorf("%d damaged, %d healed", d.Damaged(), d.Healed())
			}
			// Its header alone makes it no copy of anything.
			if err := d.RestoreHeader(k, chunkstoretest.Size, wire.Origin{}, 2); err != nil {
				t.Fatal(err)
			}
			if err := read(); !errors.Is(err, ashlar.Corrupt) || chunkstore.HeaderDamaged(err) {
				t.Fatalf("read of what nobody knows: %v", err)
			}
			if d.Healed() != 0 {
				t.Errorf("%d healed, and nothing is known of it", d.Healed())
			}
			in := &wire.Copy{ChunkSize: chunkstoretest.Size, States: make([]byte, chunkstoretest.Size/4096), Sums: checksum.Append(nil, 0, data), Data: data}
			in.States[0] = chunkstore.Data
			if err := d.Import(k, in, 2); err != nil {
				t.Fatal(err)
			}
			if got := chunkstoretest.MustRead(t, d, k, 0, 4096); !bytes.Equal(got, data) {
				t.Error("it is not what was imported")
			}
			if _, bad, err := d.Verify(k); err != nil || len(bad) > 0 || d.Healed() != d.Damaged() {
				t.Errorf("%v, %v; %d damaged, %d healed", bad, err, d.Damaged(), d.Healed())
			}
		})
	}
}

// That a file is gone is known to the next process, if this one met it or was stopped in
// order, until the chunk is whole again or deleted.
func TestThatAFileIsGoneOutlivesTheProcess(t *testing.T) {
	const name = "/disk/chunks/00000001/00/0000000000000009.00000000"
	for _, how := range []string{"met and killed", "stopped"} {
		t.Run(how, func(t *testing.T) {
			place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
			conf := place.Config()
			place.Format(t).Close()
			k := chunkstore.Key{Group: 1, Layer: 9}
			d := chunkstoretest.Open(t, conf)
			if err := chunkstoretest.Write(d, k, 0, make([]byte, 4096), 1); err != nil {
				t.Fatal(err)
			}
			d.Close()
			d = chunkstoretest.Open(t, conf)
			d.Chunks()
			if err := place.FS.Remove(name); err != nil {
				t.Fatal(err)
			}
			read := func() error { _, err := chunkstoretest.Read(d, k, 0, 4096); return err }
			if how == "stopped" {
				d.Close()
			} else if err := errors.Join(read(), d.Abandon()); !chunkstore.FileGone(err) {
				t.Fatalf("read: %v", err)
			}
			for range 2 {
				d = chunkstoretest.Open(t, conf)
				if d.Chunks(); !chunkstore.FileGone(read()) {
					t.Fatalf("the next process reads: %v", read())
				}
				if keys, err := d.Keys(1, wire.ChunkKey{}, 10); err != nil || len(keys) != 1 {
					t.Errorf("chunks: %v, %v", keys, err)
				}
				if err := d.Abandon(); err != nil {
					t.Fatal(err)
				}
			}
			d = chunkstoretest.Open(t, conf)
			d.Chunks()
			if err := d.Delete(k); err != nil {
				t.Fatal(err)
			}
			d.Close()
			d = chunkstoretest.Open(t, conf)
			if d.Chunks() != 0 || read() != nil {
				t.Errorf("it was deleted, and is missed: %v", read())
			}
			d.Close()
			if list, err := place.FS.List(path.Dir(name)); err != nil || len(list) != 0 {
				t.Errorf("%v is left, %v", list, err)
			}
		})
	}
}

// Whoever removes a chunk whose file is gone already has removed it.
func TestAChunkWhoseFileIsGoneCanBeDeleted(t *testing.T) {
	place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	d := place.Format(t)
	k := chunkstore.Key{Group: 1, Layer: 9}
	for range 2 {
		if err := chunkstoretest.Write(d, k, 0, make([]byte, 4096), 1); err != nil {
			t.Fatal(err)
		}
		d.Chunks()
		if err := place.FS.Remove("/disk/chunks/00000001/00/0000000000000009.00000000"); err != nil {
			t.Fatal(err)
		}
		if err := d.DeleteLayer(1, 9); err != nil {
			t.Fatal(err)
		}
		if _, ok, err := d.Info(k); ok || err != nil || d.Chunks() != 0 {
			t.Fatalf("it is still there: %v, %v, %d chunks", ok, err, d.Chunks())
		}
	}
}

// A disk that was unmounted or emptied under its process is lost as a whole.
func TestADiskWhoseIdentityIsGoneIsLost(t *testing.T) {
	place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	conf := place.Config()
	conf.Descriptors = chunkstore.NewDescriptorPool(1)
	place.Format(t).Close()
	d := chunkstoretest.Open(t, conf)
	for i := range uint32(2) {
		if err := chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: 9, Index: i}, 0, make([]byte, 4096), 1); err != nil {
			t.Fatal(err)
		}
	}
	d.Chunks()
	for _, name := range []string{"chunks", "disk"} {
		if err := place.FS.RemoveAll(path.Join("/disk", name)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := chunkstoretest.Read(d, chunkstore.Key{Group: 1, Layer: 9}, 0, 4096); !errors.Is(err, ashlar.IO) || d.Failed() == nil {
		t.Errorf("read: %v; the disk failed: %v", err, d.Failed())
	}
}

// One that was unmounted leaves its mount point empty, or it would not be known for one.
func TestADiskThatWasUnmountedLeavesNothingInItsPlace(t *testing.T) {
	place := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	d := place.Format(t)
	if err := chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: 9}, 0, make([]byte, 4096), 1); err != nil {
		t.Fatal(err)
	}
	d.Chunks()
	for _, name := range []string{"chunks", "disk"} {
		if err := place.FS.RemoveAll(path.Join("/disk", name)); err != nil {
			t.Fatal(err)
		}
	}
	d.Close()
	if _, err := place.FS.Stat("/disk/chunks"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("chunks/ is there again: %v", err)
	}
}
