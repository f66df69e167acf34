package chunkstore

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/pebbleenv"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openIn(t *testing.T, fsys vfs.FS, dir string) *Disk {
	t.Helper()
	d, err := Open(Config{FS: fsys, Dir: dir, Cluster: testCluster, BootID: "b", Reserve: 1, Engine: pebbleenv.NewEngine(1 << 20)})
	must(t, err)
	return d
}

// note notes two writes, of which one is on every member.
func note(t *testing.T, d *Disk) {
	t.Helper()
	for seq := range uint64(2) {
		slot, err := d.Inflight().Begin(1, 1, seq, &wire.Inflight{Session: 5, Seq: seq + 1, Layer: 9, Len: 1})
		must(t, err)
		if seq == 0 {
			d.Inflight().Done(slot)
		}
	}
}

// A page fault in a file of the disk waits for its file system, and the process with it.
func TestNoFileOfADiskIsMapped(t *testing.T) {
	dir := t.TempDir()
	must(t, Format(vfs.OS, dir, testCluster))
	d := openIn(t, vfs.OS, dir)
	defer d.Close()
	put(t, d, Key{1, 5, 0}, "x")
	maps, err := os.ReadFile("/proc/self/maps")
	must(t, err)
	if at, err := filepath.EvalSymlinks(dir); err != nil || strings.Contains(string(maps), at) {
		t.Errorf("a file in %s is mapped (%v)", dir, err)
	}
}

func TestTheTableOutlivesAnOrderlyEndAndAKill(t *testing.T) {
	m := vfs.NewMem()
	d := memDisk(t, m)
	note(t, d)
	for _, end := range []func(*Disk) error{(*Disk).Close, (*Disk).Abandon, (*Disk).Close} {
		must(t, end(d))
		d = openIn(t, m, "/d")
		if e := d.Inflight().All(); len(e) != 2 || !e[0].Done || e[1].Done || d.BootChanged() {
			t.Fatalf("%+v, power lost %v", e, d.BootChanged())
		}
		if _, err := m.Stat("/d/inflight"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a table that gets old is on the disk: %v", err)
		}
	}
	must(t, d.Close())
}

// Where no memory outlives the process, as in a container without a tmpfs, a kill is as a
// loss of power; an orderly end is none.
func TestADiskWhoseTableIsGoneIsAsAfterALossOfPower(t *testing.T) {
	t.Parallel()
	m := vfs.NewMem()
	d := memDisk(t, m)
	k := Key{1, 5, 0}
	put(t, d, k, "x")
	uuid := d.UUID()
	lose := func() {
		t.Helper()
		r, err := m.Region("/d/inflight-"+FormatUUID(uuid), inflightSize)
		must(t, err)
		must(t, r.Free())
	}
	must(t, d.Abandon())
	lose()
	d = openIn(t, m, "/d")
	if !d.IsSuspect(k) || !d.BootChanged() {
		t.Errorf("suspect %v, power lost %v", d.IsSuspect(k), d.BootChanged())
	}
	must(t, d.Close())
	lose()
	if d = openIn(t, m, "/d"); d.BootChanged() {
		t.Error("an orderly end is taken for a loss of power")
	}
	must(t, d.Close())
}

// A release that had the table mapped in the disk's file was killed. What it says is read
// once, and believed as after a loss of power, since of the page cache nothing is known.
func TestTheTableOfAnEarlierReleaseIsReadOnce(t *testing.T) {
	m := vfs.NewMem()
	d := memDisk(t, m)
	note(t, d)
	d.table.forget()
	must(t, vfs.ReplaceFile(m, "/d/inflight", d.table.b))
	d.marks.memory = "b" // as it named the time
	must(t, d.marks.rewrite())
	must(t, d.Abandon())
	for range 2 {
		d = openIn(t, m, "/d")
		if e := d.Inflight().All(); len(e) != 1 || e[0].Seq != 2 || d.Inflight().Horizon(5) != 1 {
			t.Fatalf("%+v, horizon %d", e, d.Inflight().Horizon(5))
		}
		must(t, d.Abandon())
	}
	// That release takes the disk for one of the same boot if the text is the boot's id.
	bodies, _, err := d.marks.j.read()
	must(t, err)
	if l, err := readMarks(bodies, false); err != nil || l.memory == "b" {
		t.Errorf("it would believe %q (%v)", l.memory, err)
	}
}

// A process that is killed while it makes the table leaves one that was never begun.
func TestADamagedTableIsAsALossOfPower(t *testing.T) {
	t.Parallel()
	for what, b := range map[string][]byte{"garbled": {0xee}, "never begun": make([]byte, inflightSize)} {
		m := vfs.NewMem()
		must(t, memDisk(t, m).Close())
		f, err := m.Open("/d/inflight")
		must(t, err)
		_, err = f.WriteAt(b, 0)
		must(t, errors.Join(err, f.Close()))
		d := openIn(t, m, "/d")
		if !d.BootChanged() {
			t.Errorf("%s, it is believed", what)
		}
		must(t, d.Close())
	}
}

// The note that a disk failed is nowhere on a file system that may take no writes. I-8.
func TestADiskThatFailedIsNotBelievedByTheNextProcess(t *testing.T) {
	m := vfs.NewMem()
	must(t, Format(m, "/d", testCluster))
	var down atomic.Bool
	d := openIn(t, errfs.Wrap(m, func(op errfs.Op) error {
		if down.Load() && op.Kind&errfs.Mutation != 0 {
			return errors.New("the file system was shut down")
		}
		return nil
	}), "/d")
	k := Key{1, 5, 0}
	put(t, d, k, "x")
	down.Store(true)
	if err := d.SyncLayer(1, 5); ashlar.KindOf(err) != ashlar.IO {
		t.Fatal(err)
	}
	must(t, d.Abandon())
	d = openIn(t, m, "/d")
	defer d.Close()
	if !d.IsSuspect(k) {
		b := make([]byte, block)
		_, _, err := d.Read(k, 0, block, b)
		t.Errorf("a chunk whose sync failed is served: %q, %v", bytes.TrimRight(b, "\x00"), err)
	}
}

// A table that silently lacks a result would let a retried write take effect twice. I-7.
func TestASavedTableThatLostAResultIsNotTrusted(t *testing.T) {
	m := vfs.NewMem()
	must(t, memDisk(t, m).Close())
	previous := contentOf(t, m, "/d/inflight")
	d := openIn(t, m, "/d")
	note(t, d)
	must(t, d.Close())
	now := contentOf(t, m, "/d/inflight")
	zeroed := bytes.Clone(now)
	clear(zeroed[slotsOff:][:512])
	for what, b := range map[string][]byte{"zeroed slots": zeroed, "truncated": now[:slotsOff], "stale": previous} {
		d := openIn(t, withContent(t, m, "/d/inflight", b), "/d")
		if !d.BootChanged() {
			t.Errorf("%s: the table is trusted", what)
		}
		must(t, d.Close())
	}
}
