package chunkstore_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore/chunkstoretest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/crashtest"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// sector is what a disk writes whole, or not at all.
const sector = 512

// allowsTorn is allows of a block that was written in place: each of its sectors is as
// one of the versions has it.
func (h *history) allowsTorn(b int, got []byte) bool {
	for at := 0; at < block; at += sector {
		if !slices.ContainsFunc(h.versions[b], func(v []byte) bool { return bytes.Equal(v[at:at+sector], got[at:at+sector]) }) {
			return false
		}
	}
	return true
}

// overlaid is a layer that is written to over a frozen one that is full, and what may
// be found of it after a power loss.
type overlaid struct {
	t    *testing.T
	rng  *rand.Rand
	fs   *crashtest.FS
	d    *chunkstore.Disk
	keys []chunkstore.Key
	all  []*history
}

func newOverlaid(t *testing.T, seed uint64) *overlaid {
	o := &overlaid{t: t, rng: rand.New(rand.NewPCG(seed, 0)), keys: []chunkstore.Key{{Group: 1, Layer: 20}, {Group: 1, Layer: 20, Index: 1}}}
	dice := rand.New(rand.NewPCG(seed, 1))
	o.fs = crashtest.New(vfs.NewMem(), seed, func(clone *vfs.Mem, at string) { o.crashed(clone, at, dice) })
	o.fs.Pause(true)
	o.must(chunkstore.Format(o.fs, "/disk", chunkstoretest.Cluster))
	o.open()
	for _, k := range o.keys {
		h := newHistory(8)
		below := make([]byte, 8*block)
		for i := range below {
			below[i] = byte(1 + o.rng.IntN(255))
		}
		k.Layer = 10
		o.must(chunkstoretest.Write(o.d, k, 0, below, 1))
		h.write(0, below)
		h.sync()
		o.all = append(o.all, h)
	}
	o.must(o.d.SyncLayer(1, 10))
	o.must(o.d.Freeze(1, 10, 2, []ashlar.LayerID{20, 21}))
	o.fs.Pause(false)
	return o
}

func (o *overlaid) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *overlaid) open() {
	c := chunkstoretest.Place{FS: o.fs, Dir: "/disk"}.Config()
	c.Descriptors = chunkstore.NewDescriptorPool(1) // so that it forgets what it need not know
	d, err := chunkstore.Open(c)
	o.must(err)
	o.d = d
}

// crashed verifies what a power loss left, writes to that, and has the power fail once
// more.
func (o *overlaid) crashed(clone *vfs.Mem, at string, dice *rand.Rand) {
	if o.t.Failed() {
		return
	}
	c := chunkstoretest.Place{FS: clone, Dir: "/disk"}.Config()
	c.BootID = "the boot after the power loss"
	d, err := chunkstore.Open(c)
	if err != nil {
		o.t.Errorf("%s: %v", at, err)
		return
	}
	defer d.Close()
	vet(o.t, d, at)
	after := make([]*history, len(o.all))
	for i, k := range o.keys {
		after[i] = o.compare(d, k, o.all[i], at)
		off, data := dice.IntN(7*block), bytes.Repeat([]byte{byte(1 + dice.IntN(255))}, 1+dice.IntN(block))
		after[i].write(off, data)
		if err := chunkstoretest.Write(d, k, uint32(off), data, 3); err != nil {
			o.t.Errorf("%s: %v", at, err)
		}
	}
	c.FS, c.BootID = clone.CrashClone(dice), "and the one after that"
	again, err := chunkstore.Open(c)
	if err != nil {
		o.t.Errorf("%s: opened twice: %v", at, err)
		return
	}
	defer again.Close()
	vet(o.t, again, at)
	for i, k := range o.keys {
		o.compare(again, k, after[i], at+", and again")
	}
}

// compare holds a chunk against what it may be, and returns what it is.
func (o *overlaid) compare(d *chunkstore.Disk, k chunkstore.Key, h *history, at string) *history {
	is := newHistory(len(h.versions))
	got, err := chunkstoretest.Read(d, k, 0, uint32(len(h.versions)*block))
	if err != nil {
		o.t.Errorf("%s: %v: %v", at, k, err)
		return is
	}
	for b := range h.versions {
		if p := got[b*block : (b+1)*block]; !h.allowsTorn(b, p) {
			o.t.Errorf("%s: %v block %d has what it had neither when it was synced nor since", at, k, b)
		}
	}
	is.write(0, got)
	is.sync()
	return is
}

func (o *overlaid) step() {
	i := o.rng.IntN(len(o.keys))
	k, h := o.keys[i], o.all[i]
	off, n := o.rng.IntN(7*block), 1+o.rng.IntN(block)
	if o.rng.IntN(3) == 0 {
		off, n = off/block*block, block
	}
	synced := func() {
		for _, h := range o.all {
			h.sync()
		}
	}
	switch o.rng.IntN(12) {
	case 0, 1, 2:
		o.must(o.d.SyncLayer(1, 20))
		o.fs.Do(synced)
	case 3:
		o.fs.Do(func() { h.write(off, make([]byte, n)) })
		o.must(chunkstoretest.WriteZero(o.d, k, uint32(off), uint32(n), 2))
	case 4:
		o.fs.Do(func() { h.write(off, make([]byte, 8*block-off)) })
		o.must(o.d.Cut(1, 20, 2, []wire.ChunkCut{{Chunk: k.Index, Len: uint32(off)}}, 2, chunkstore.NoTimeLimit))
		o.fs.Do(synced)
	case 5: // a step of a merge, which changes nothing
		o.must(o.d.Fill(k, 0, 64<<10, 2))
	case 6:
		o.must(o.d.Abandon())
		o.open()
	default:
		data := bytes.Repeat([]byte{byte(1 + o.rng.IntN(255))}, n)
		o.fs.Do(func() { h.write(off, data) })
		o.must(chunkstoretest.Write(o.d, k, uint32(off), data, 2))
	}
}

// TestPowerMayFailDuringWritesOverALayer cuts the power before every step of a load on a
// layer over a frozen one: what was synced is there, below or above, and of what was not
// each sector is as it was before or after a write. I-8.
func TestPowerMayFailDuringWritesOverALayer(t *testing.T) {
	t.Parallel()
	for seed := range crashtest.Seeds(t, 1) {
		o := newOverlaid(t, seed)
		for range 40 {
			if o.step(); t.Failed() {
				return
			}
		}
		for i, k := range o.keys {
			got := chunkstoretest.MustRead(t, o.d, k, 0, 8*block)
			for b, v := range o.all[i].versions {
				if !bytes.Equal(got[b*block:(b+1)*block], v[len(v)-1]) {
					t.Errorf("seed %d: %v block %d is not what was written last", seed, k, b)
				}
			}
		}
		o.must(o.d.Close())
	}
}

// What the first data of a block costs: nothing, until it was synced and is written over,
// and then one sync for all blocks of the chunk.
func TestFreshBlocksAreHardenedTogetherAndOnce(t *testing.T) {
	syncs := 0
	fsys := errfs.Wrap(vfs.NewMem(), func(op errfs.Op) error {
		if op.Kind == errfs.Sync && strings.Contains(op.Path, "/chunks/") {
			syncs++
		}
		return nil
	})
	d := chunkstoretest.Place{FS: fsys, Dir: "/disk"}.Format(t)
	k := chunkstore.Key{Group: 1, Layer: 20}
	if err := d.Freeze(1, 10, 2, []ashlar.LayerID{20, 21}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what string
		do   func(b uint32) error
		b    uint32 // block
		want int
	}{
		{"write", nil, 0, 0},
		{"write", nil, 1, 0},
		{"write again", nil, 0, 0},
		{"sync", func(uint32) error { return d.SyncLayer(1, 20) }, 0, 1},
		{"write another", nil, 2, 0},
		{"write over", nil, 0, 2}, // the other one was not synced
		{"write over", nil, 1, 0},
		{"write over", nil, 2, 0},
		{"write over", nil, 0, 0},
		{"sync", func(uint32) error { return d.SyncLayer(1, 20) }, 0, 1},
		{"write over", nil, 0, 0},
		{"write over", nil, 2, 0},
	} {
		if syncs = 0; c.do == nil {
			c.do = func(b uint32) error { return chunkstoretest.Write(d, k, b*block+7, []byte("x"), 1) }
		}
		if err := c.do(c.b); err != nil {
			t.Fatal(err)
		}
		if syncs != c.want {
			t.Errorf("%s block %d: %d syncs, want %d", c.what, c.b, syncs, c.want)
		}
	}
}
