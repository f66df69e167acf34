package chunkstore_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// stacked is a disk with layer 10 below 20 below 30, each with chunks of its own
// and some that others have, and what layer 30 shows.
func stacked(t *testing.T, d *chunkstore.Disk) (want [4][]byte) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range want {
		want[i] = make([]byte, 16*block)
	}
	write := func(l ashlar.LayerID, chunk, off, n int, b byte) {
		data := bytes.Repeat([]byte{b}, n)
		must(chunkstoretest.Write(d, chunkstore.Key{Group: 1, Layer: l, Index: uint32(chunk)}, uint32(off), data, 1))
		copy(want[chunk][off:], data)
	}
	write(10, 0, 0, 16*block, 1)
	write(10, 1, 0, 16*block, 2)
	must(d.Freeze(1, 10, 2, []ashlar.LayerID{20, 21}))
	write(20, 1, 100, 3*block, 3)
	write(20, 2, 0, 5*block, 4)
	write(20, 3, 0, 16*block, 5)
	must(d.Freeze(1, 20, 2, []ashlar.LayerID{30, 31}))
	write(30, 3, block, 100, 6)
	must(d.SyncLayer(1, 30))
	return want
}

// vet verifies what may be torn as a server does whose group has no other copy.
func vet(t *testing.T, d *chunkstore.Disk, at string) {
	t.Helper()
	for _, s := range d.Suspect(1) {
		k := chunkstore.Key{Group: 1, Layer: s.Layer, Index: s.Index}
		_, bad, err := d.Verify(k)
		if err != nil {
			t.Errorf("%s: %v", at, err)
		}
		for _, r := range bad {
			if err := (&repair.Repairer{Store: d, Log: slog.New(slog.DiscardHandler), Cluster: alone{}, MergeStep: new(sync.Mutex), Epoch: 3, Primary: true}).Blocks(context.Background(), k, []chunkstore.Region{r}); err != nil {
				t.Errorf("%s: %v", at, err)
			}
		}
		if err := d.SyncLayer(k.Group, k.Layer); err != nil {
			t.Errorf("%s: %v", at, err)
		}
		d.ClearSuspect(k)
	}
}

func shows(t *testing.T, d *chunkstore.Disk, at string, l ashlar.LayerID, want [4][]byte) {
	t.Helper()
	for i, w := range want {
		k := chunkstore.Key{Group: 1, Layer: l, Index: uint32(i)}
		got, err := chunkstoretest.Read(d, k, 0, uint32(len(w)))
		if err != nil || !bytes.Equal(got, w) {
			t.Errorf("%s: chunk %d of layer %d is not what was durable: %v", at, i, l, err)
		}
	}
}

// TestPowerMayFailWhileLayersAreMerged cuts the power before every step of a
// freeze and a merge: what was durable shows as it did, and doing all of it again
// ends it. I-8.
func TestPowerMayFailWhileLayersAreMerged(t *testing.T) {
	t.Parallel()
	for seed := range crashtest.Seeds(t, 3) {
		m := vfs.NewMem()
		var want [4][]byte
		frozen := false
		merge := func(d *chunkstore.Disk) error {
			return errors.Join(
				d.Fill(chunkstore.Key{Group: 1, Layer: 20, Index: 1}, 0, 16*block, 2),
				d.Take(1, 10, 20, 0, 1, 2, &wire.Origin{}), d.Take(1, 10, 20, 0, wire.HiddenNone, 2, &wire.Origin{}),
				d.Unstack(1, 10, 20), d.DeleteLayer(1, 10))
		}
		fsys := crashtest.New(m, seed, func(clone *vfs.Mem, at string) {
			c := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config()
			c.BootID = "the boot after the power loss"
			d, err := chunkstore.Open(c)
			if err != nil {
				t.Errorf("%s: %v", at, err)
				return
			}
			defer d.Close()
			vet(t, d, at)
			top := ashlar.LayerID(30)
			if d.Generation(1, 30) == 2 { // I-10: recorded after what lies over it
				top = 40
			} else if frozen {
				t.Errorf("%s: the freeze is forgotten", at)
			}
			shows(t, d, at, top, want)
			if err := merge(d); err != nil {
				t.Errorf("%s: merging again: %v", at, err)
			}
			shows(t, d, at+", merged", top, want)
			if left, _ := d.ChunksOf(1, 10, 0, 10); len(left) > 0 {
				t.Errorf("%s: chunks %v are left", at, left)
			}
		})
		fsys.Pause(true)
		p := chunkstoretest.Place{FS: fsys, Dir: "/disk"}
		d := p.Format(t)
		want = stacked(t, d)
		fsys.Pause(false)
		if err := d.Freeze(1, 30, 2, []ashlar.LayerID{40, 41}); err != nil {
			t.Fatal(err)
		}
		fsys.Do(func() { frozen = true })
		if err := merge(d); err != nil {
			t.Fatal(err)
		}
		shows(t, d, "at the end", 41, want)
		if n, _ := fsys.Steps(); n < 12 {
			t.Fatalf("only %d steps", n)
		}
	}
}

// A first write over another layer did not reach the disk when power was lost
// everywhere, but its record did: what was there before shows. I-8.
func TestAFirstWriteThatWasLostShowsTheLayerBelow(t *testing.T) {
	m := vfs.NewMem()
	p := chunkstoretest.Place{FS: m, Dir: "/disk"}
	d := p.Format(t)
	want := stacked(t, d)
	k := chunkstore.Key{Group: 1, Layer: 30}
	if err := chunkstoretest.Write(d, k, 0, bytes.Repeat([]byte{9}, 100), 2); err != nil {
		t.Fatal(err)
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	m.ReleaseLocks()
	f, err := m.Open("/disk/chunks/00000001/00/000000000000001e.00000000")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(make([]byte, block), 64<<10); err != nil {
		t.Fatal(err)
	}
	f.Close()
	c := p.Config()
	c.BootID = "the boot after the power loss"
	d = chunkstoretest.Open(t, c)
	if !d.IsSuspect(k) {
		t.Fatal("the chunk is not suspect")
	}
	vet(t, d, "after the power loss")
	shows(t, d, "after the power loss", 30, want)
}

// A disk is read by the release before this one until a layer lies over another.
func TestADiskWithoutStacksHasNoNewFeature(t *testing.T) {
	m := vfs.NewMem()
	p := chunkstoretest.Place{FS: m, Dir: "/disk"}
	d := p.Format(t)
	features := func() byte {
		t.Helper()
		f, err := m.Open("/disk/groups")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		b := make([]byte, 64)
		if _, err := f.ReadAt(b, 0); err != nil {
			t.Fatal(err)
		}
		return b[48]
	}
	if err := d.SetGeneration(1, 10, 2); err != nil {
		t.Fatal(err)
	}
	if f := features(); f != 0 {
		t.Fatalf("features %d before", f)
	}
	if err := d.Freeze(1, 10, 3, []ashlar.LayerID{20, 21}); err != nil {
		t.Fatal(err)
	}
	if f := features(); f != 1 {
		t.Fatalf("features %d after", f)
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	m.ReleaseLocks()
	d = chunkstoretest.Open(t, p.Config())
	if e, ok := d.Stacked(1, 21); !ok || e.Parent != 10 || d.Generation(1, 10) != 3 {
		t.Fatalf("it reads back as %+v, generation %d", e, d.Generation(1, 10))
	}
}

// A merged layer is forgotten only when it is old enough, however many follow it.
func TestMergedLayersAreRemembered(t *testing.T) {
	const many, keep = 4096 + 10, 10
	p := chunkstoretest.Place{FS: vfs.NewMem(), Dir: "/disk"}
	d := p.Format(t)
	for l := ashlar.LayerID(1); l <= many; l++ {
		upper := l + 1<<20
		err := errors.Join(d.Freeze(1, l, 2, []ashlar.LayerID{upper}), d.Unstack(1, l, upper), d.DeleteLayer(1, l), d.DeleteLayer(1, upper))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	d = chunkstoretest.Open(t, p.Config())
	known := func(l ashlar.LayerID) bool { return d.Generation(1, l) > 1 }
	if left := d.ExpireTombstones(1, keep, time.Hour); left != many || !known(1) || known(1<<20+many) {
		t.Errorf("%d of %d recent merges are known, the first: %v", left, many, known(1))
	}
	if left := d.ExpireTombstones(1, keep, 0); left != keep || known(many-keep) || !known(many-keep+1) {
		t.Errorf("%d old merges are known, want the last %d", left, keep)
	}
}

// alone is the cluster of a disk that has the only replica.
type alone struct{ repair.Cluster }

func (alone) ReportAmbiguous(context.Context, chunkstore.Key, wire.Origin, int) error { return nil }

func (alone) AwaitsRead(chunkstore.Key, uint32, bool) bool { return false }

func (alone) MissedNoSync(ashlar.DiskID, ashlar.Epoch) bool { return false }

func (alone) Generation(ashlar.LayerID) ashlar.Generation { return 1 }
