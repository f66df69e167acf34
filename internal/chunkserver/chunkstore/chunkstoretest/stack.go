package chunkstoretest

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	forestGroup  = 3
	forestChunks = 3        // of each file
	forestBytes  = 96 << 10 // that are used of each chunk
)

// forest is files that are cloned, changed, cut and deleted, as the masters have
// it done, and what each has to hold.
type forest struct {
	t     *testing.T
	p     Place
	d     *chunkstore.Disk
	rng   *rand.Rand
	next  ashlar.LayerID
	epoch ashlar.Epoch
	files []*tree
	// The frozen layers and what lies over them.
	parent   map[ashlar.LayerID]ashlar.LayerID
	children map[ashlar.LayerID][]ashlar.LayerID
	merged   int
}

// tree is a file: the topmost layer of a stack.
type tree struct {
	layer ashlar.LayerID
	gen   ashlar.Generation
	model [forestChunks][]byte
}

func newForest(t *testing.T, p Place, rng *rand.Rand) *forest {
	f := &forest{t: t, p: p, rng: rng, next: 200, epoch: 1, parent: map[ashlar.LayerID]ashlar.LayerID{}, children: map[ashlar.LayerID][]ashlar.LayerID{}}
	f.d = p.Format(t)
	f.files = append(f.files, f.fresh())
	return f
}

func (f *forest) fresh() *tree {
	x := &tree{layer: f.id(), gen: 1}
	for i := range x.model {
		x.model[i] = make([]byte, forestBytes)
	}
	return x
}

func (f *forest) id() ashlar.LayerID {
	f.next += 100 // several directories
	return f.next
}

func (x *tree) chunk(i int) chunkstore.Key {
	return chunkstore.Key{Group: forestGroup, Layer: x.layer, Index: uint32(i)}
}

// clone freezes a file's layer and puts two over it.
func (f *forest) clone(x *tree) {
	heads := []ashlar.LayerID{f.id(), f.id()}
	for range 1 + f.rng.IntN(2) { // the request may come again
		must(f.t, f.d.Freeze(forestGroup, x.layer, x.gen+1, heads))
	}
	f.children[x.layer] = heads
	f.parent[heads[0]], f.parent[heads[1]] = x.layer, x.layer
	y := &tree{layer: heads[1], gen: 1}
	for i := range x.model {
		y.model[i] = bytes.Clone(x.model[i])
	}
	x.layer, x.gen = heads[0], 1
	f.files = append(f.files, y)
}

// remove deletes a file, and what lies under it and shows nowhere else.
func (f *forest) remove(x *tree) {
	f.files = slices.DeleteFunc(f.files, func(y *tree) bool { return x == y })
	for l := x.layer; ; {
		must(f.t, f.d.DeleteLayer(forestGroup, l))
		p := f.parent[l]
		delete(f.parent, l)
		delete(f.children, l)
		if p == 0 {
			return
		}
		f.children[p] = slices.DeleteFunc(f.children[p], func(c ashlar.LayerID) bool { return c == l })
		if len(f.children[p]) > 0 {
			return
		}
		l = p
	}
}

// merge merges one layer with a single child, not always to the end.
func (f *forest) merge() {
	for _, p := range slices.Sorted(maps.Keys(f.children)) {
		over := f.children[p]
		if len(over) != 1 || len(f.children[over[0]]) == 1 {
			continue
		}
		c := over[0]
		if f.rng.IntN(2) == 0 {
			must(f.t, f.d.Fill(chunkstore.Key{Group: forestGroup, Layer: c, Index: 1}, 0, 64<<10, f.epoch+1))
		}
		k := chunkstore.Key{Group: forestGroup, Layer: c, Index: uint32(f.rng.IntN(forestChunks))}
		if f.rng.IntN(2) == 0 {
			must(f.t, f.d.DiscardCovered(k, 0, f.epoch+1))
		}
		must(f.t, f.d.Fold(k, f.epoch+1, nil))
		must(f.t, f.d.Take(forestGroup, p, c, 0, uint32(f.rng.IntN(forestChunks+1)), f.epoch+1, &wire.Origin{}))
		if f.rng.IntN(3) == 0 {
			return
		}
		must(f.t, f.d.Take(forestGroup, p, c, 0, wire.HiddenNone, f.epoch+1, &wire.Origin{}))
		must(f.t, f.d.Unstack(forestGroup, p, c))
		must(f.t, f.d.DeleteLayer(forestGroup, p))
		pp := f.parent[p]
		delete(f.parent, p)
		delete(f.children, p)
		if delete(f.parent, c); pp != 0 {
			f.parent[c] = pp
			f.children[pp][slices.Index(f.children[pp], p)] = c
		}
		f.merged++
		return
	}
}

// change writes, zeroes or cuts a file.
func (f *forest) change(x *tree) {
	i := f.rng.IntN(forestChunks)
	off := f.rng.IntN(forestBytes)
	n := 1 + f.rng.IntN(min(forestBytes-off, 20000))
	switch f.rng.IntN(6) {
	case 0:
		must(f.t, WriteZero(f.d, x.chunk(i), uint32(off), uint32(n), f.epoch))
		clear(x.model[i][off : off+n])
	case 1:
		cut := wire.ChunkCut{Chunk: uint32(i), Len: uint32(off)}
		must(f.t, f.d.Cut(forestGroup, x.layer, uint32(i+1), []wire.ChunkCut{cut}, f.epoch, chunkstore.NoTimeLimit))
		clear(x.model[i][off:])
		for _, m := range x.model[i+1:] {
			clear(m)
		}
	default:
		data := fill(f.rng, n)
		must(f.t, Write(f.d, x.chunk(i), uint32(off), data, f.epoch))
		copy(x.model[i][off:], data)
	}
}

// check reads every file.
func (f *forest) check(what string) {
	f.t.Helper()
	for n, x := range f.files {
		for i, want := range x.model {
			got, err := Read(f.d, x.chunk(i), 0, forestBytes)
			if err != nil {
				f.t.Fatalf("after %s: file %d chunk %d: %v", what, n, i, err)
			}
			if at := firstDifference(got, want); at >= 0 {
				f.t.Fatalf("after %s: file %d (layer %d) chunk %d differs at %d", what, n, x.layer, i, at)
			}
			runs, err := f.d.Runs(x.chunk(i), 0, forestBytes)
			must(f.t, err)
			for b := 0; b < forestBytes; b += ashlar.BlockSize {
				in := slices.ContainsFunc(runs, func(r chunkstore.Region) bool { return int(r.Off) <= b && b < int(r.Off+r.Len) })
				if !in && !bytes.Equal(want[b:b+ashlar.BlockSize], make([]byte, ashlar.BlockSize)) {
					f.t.Fatalf("after %s: file %d chunk %d has data at %d which is no run", what, n, i, b)
				}
			}
			for m, y := range f.files[:n] {
				f.compare(fmt.Sprintf("after %s: chunk %d of files %d and %d", what, i, n, m), x, y, i)
			}
		}
	}
}

// compare holds what is said to be changed between two files against what is.
func (f *forest) compare(what string, x, y *tree, i int) {
	f.t.Helper()
	runs, err := f.d.Changed(x.chunk(i), y.layer, 0, forestBytes)
	must(f.t, err)
	next, ok, err := f.d.NextChanged(forestGroup, x.layer, y.layer, wire.HiddenNone) // wraps: from the first on
	must(f.t, err)
	for b := 0; b < forestBytes; b += ashlar.BlockSize {
		if bytes.Equal(x.model[i][b:b+ashlar.BlockSize], y.model[i][b:b+ashlar.BlockSize]) {
			continue
		}
		if !slices.ContainsFunc(runs, func(r chunkstore.Region) bool { return int(r.Off) <= b && b < int(r.Off+r.Len) }) {
			f.t.Fatalf("%s differ at %d, which is not told", what, b)
		}
		if !ok || int(next) > i {
			f.t.Fatalf("%s differ, but chunk %d is told to be the next that does", what, next)
		}
	}
}

func firstDifference(a, b []byte) int {
	for i := range a {
		if a[i] != b[i] {
			return i
		}
	}
	return -1
}

// clones does everything that is done to stacks of layers at random.
func clones(t *testing.T, p Place) {
	f := newForest(t, p, newRand())
	for range 250 {
		x := f.files[f.rng.IntN(len(f.files))]
		what := "a change"
		switch f.rng.IntN(12) {
		case 0, 1:
			if what = "a clone"; len(f.files) < 8 {
				f.clone(x)
			}
		case 2:
			if what = "a removal"; len(f.files) > 1 {
				f.remove(x)
			}
		case 3, 4:
			what = "a merge"
			f.merge()
		case 5:
			what = "a restart"
			kill(t, p, f.d)
			f.d = Open(t, p.Config())
		case 6:
			f.epoch++
		default:
			f.change(x)
		}
		f.check(what)
	}
	if f.merged < 5 {
		t.Fatalf("only %d layers were merged", f.merged)
	}
}
