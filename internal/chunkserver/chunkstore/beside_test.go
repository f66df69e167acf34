package chunkstore

import (
	"bytes"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/localread"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/watchfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// besides opens a chunk's file as another process does.
func besides(t *testing.T, d *Disk, k Key) *Reader {
	t.Helper()
	m := new(wire.DirectFiles)
	if !d.Beside(k, m) {
		t.Fatal("the chunk has no file to be read beside")
	}
	r, err := OpenBeside(localread.Name(uint32(os.Getpid()), m.File), m)
	must(t, err)
	t.Cleanup(func() { r.Close() })
	return r
}

func TestWhoReadsAFileBesideTheDiskSeesWhatTheDiskReads(t *testing.T) {
	dir := t.TempDir()
	must(t, Format(vfs.OS, dir, testCluster))
	d := openIn(t, watchfs.Wrap(vfs.OS), dir)
	defer d.Close()
	k := Key{1, 5, 0}
	put(t, d, k, string(bytes.Repeat([]byte("0123456789abcdef"), 5000)))
	r := besides(t, d, k)
	for opening := range uint64(3) {
		for _, at := range []struct{ off, n uint32 }{{0, block}, {block, 64 << 10}, {16 * block, 4 * block}} {
			want, got := make([]byte, at.n), bytes.Repeat([]byte("x"), int(at.n))
			_, _, err := d.Read(k, at.off, at.n, want)
			must(t, err)
			if r.Read(opening+1, got, at.off, true) != len(got) || !bytes.Equal(got, want) {
				t.Errorf("opening %d: %d bytes at %d are not what the disk reads", opening, at.n, at.off)
			}
			if r.Read(opening+1, got, at.off, false) != len(got) || !bytes.Equal(got, want) {
				t.Errorf("opening %d: %d bytes at %d are not read from memory", opening, at.n, at.off)
			}
		}
		put(t, d, k, string(rune('A'+opening)))
	}
	buf := make([]byte, block)
	if r.Read(9, buf, 512<<10, true) > 0 {
		t.Error("a hole was read, which a zeroed record would look like")
	}
	if r.Read(9, buf, 1<<20, true)+r.Read(9, buf, 100, true)+r.Read(9, buf[:100], 0, true) > 0 {
		t.Error("read beyond the end, or a part of a block")
	}
}

func TestWhoReadsAFileBesideTheDiskIsToldNothingThatIsDamaged(t *testing.T) {
	dir := t.TempDir()
	must(t, Format(vfs.OS, dir, testCluster))
	d := openIn(t, vfs.OS, dir)
	defer d.Close()
	k := Key{1, 5, 0}
	put(t, d, k, "good")
	r := besides(t, d, k)
	f, err := vfs.OS.Open(d.chunkPath(k))
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("bad!"), dataOff(1<<20))
	must(t, err)
	buf := make([]byte, block)
	if r.Read(1, buf, 0, true) > 0 {
		t.Errorf("a damaged block was read: %q", buf[:8])
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte{1}, recordSize), recordsOff); err != nil || r.Read(2, buf, block, true) > 0 {
		t.Errorf("a block with a damaged record was read (%v)", err)
	}
}

// A descriptor may be another file's by the time that somebody comes, and a layer may show what lies
// below.
func TestOnlyTheFileThatWasMeantIsReadBesideTheDisk(t *testing.T) {
	dir := t.TempDir()
	must(t, Format(vfs.OS, dir, testCluster))
	d := openIn(t, vfs.OS, dir)
	defer d.Close()
	k, other := Key{1, 5, 0}, Key{1, 6, 0}
	put(t, d, k, "one")
	put(t, d, other, "two")
	var m, o wire.DirectFiles
	if !d.Beside(k, &m) || !d.Beside(other, &o) {
		t.Fatal("the chunks have no files to be read beside")
	}
	if r, err := OpenBeside(localread.Name(uint32(os.Getpid()), o.File), &m); err == nil {
		r.Close()
		t.Error("another file was opened")
	}
	if d.Beside(Key{1, 7, 0}, &m) {
		t.Error("a chunk that is not there has a file")
	}
	inMemory := memDisk(t, vfs.NewMem())
	defer inMemory.Close()
	put(t, inMemory, k, "x")
	if inMemory.Beside(k, &m) {
		t.Error("a file in memory has a descriptor")
	}
}
