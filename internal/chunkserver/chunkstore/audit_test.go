package chunkstore_test

import (
	"errors"
	"io/fs"
	"path"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// countingFS counts the calls that the audit makes.
type countingFS struct {
	vfs.FS
	stats, lists int
}

func (c *countingFS) Stat(name string) (fs.FileInfo, error) { c.stats++; return c.FS.Stat(name) }
func (c *countingFS) List(name string) ([]string, error)    { c.lists++; return c.FS.List(name) }

func TestTheAuditFindsADeletedFileWithBoundedWork(t *testing.T) {
	const directories = 400
	counted := &countingFS{FS: vfs.OS}
	place := chunkstoretest.Place{FS: counted, Dir: t.TempDir()}
	place.Format(t).Close()
	d := chunkstoretest.Open(t, place.Config())
	for i := range directories {
		k := chunkstore.Key{Group: ashlar.PGID(1 + i/200), Layer: ashlar.LayerID(i%200<<8 | 1)}
		if err := chunkstoretest.Write(d, k, 0, make([]byte, 4096), 1); err != nil {
			t.Fatal(err)
		}
	}
	pass := func() (missing, lists int) {
		for range 2 {
			counted.stats, counted.lists = 0, 0
			n, err := d.Audit()
			if err != nil || n == 0 && counted.stats >= directories {
				t.Fatalf("one call looked at %d files: %v", counted.stats, err)
			}
			missing, lists = missing+n, lists+counted.lists
		}
		return missing, lists
	}
	pass()
	pass()
	if missing, lists := pass(); missing != 0 || lists != 0 {
		t.Errorf("the third pass over an idle disk found %d missing files in %d listings", missing, lists)
	}
	if err := vfs.OS.Remove(path.Join(place.Dir, "chunks/00000001/00/0000000000000001.00000000")); err != nil {
		t.Fatal(err)
	}
	if missing, _ := pass(); missing != 1 || len(d.Incomplete(1)) != 1 {
		t.Errorf("the audit found %d missing files, and %v are incomplete", missing, d.Incomplete(1))
	}
	if missing, _ := pass(); missing != 0 {
		t.Error("the audit reported the file again")
	}
}

func TestAMergeThatMeetsADeletedFileDoesNotFailTheDisk(t *testing.T) {
	place := chunkstoretest.Place{FS: vfs.OS, Dir: t.TempDir()}
	d := place.Format(t)
	stacked(t, d)
	check(t, vfs.OS.Remove(path.Join(place.Dir, "chunks/00000001/00/000000000000000a.00000000")))
	if err := d.Take(1, 10, 20, 0, 1, 2, nil); !errors.Is(err, ashlar.NotReady) || d.Failed() != nil {
		t.Fatalf("the merge returned %v, and the disk's failure is %v", err, d.Failed())
	}
	if missing, err := d.Audit(); missing != 1 || err != nil || len(d.Incomplete(1)) != 1 {
		t.Errorf("the audit found %d missing files, and %v are incomplete: %v", missing, d.Incomplete(1), err)
	}
}

func TestTheAuditReportsADeletedFileThatAReadHasMetFirst(t *testing.T) {
	place, k := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}, chunkstore.Key{Group: 1, Layer: 1}
	d := place.Format(t)
	check(t, errors.Join(chunkstoretest.Write(d, k, 0, make([]byte, 4096), 1), d.SyncLayer(1, 1), d.Close()))
	d = chunkstoretest.Open(t, place.Config())
	check(t, place.FS.Remove("/disk/chunks/00000001/00/0000000000000001.00000000"))
	for _, want := range []int{1, 0} {
		if _, err := chunkstoretest.Read(d, k, 0, 4096); !chunkstore.FileGone(err) {
			t.Fatalf("the read returned %v", err)
		}
		if missing, err := d.Audit(); missing != want || err != nil {
			t.Errorf("the audit found %d missing files, want %d: %v", missing, want, err)
		}
	}
}
