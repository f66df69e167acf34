package scrub

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fakeGroup has one replica. Each chunk has a value that identifies its data across renames.
type fakeGroup struct {
	Group
	tracker                    Tracker
	deleted, freed, unresolved []ashlar.LayerID
	stacks                     []wire.Stacked
	check                      func(wire.ChunkKey) (Result, error) // runs before each comparison, with mu held

	mu      sync.Mutex
	epoch   ashlar.Epoch
	chunks  map[wire.ChunkKey]int
	checked map[int]bool
}

// newFakeGroup returns a group whose layers have n chunks each.
func newFakeGroup(n uint32, layers ...ashlar.LayerID) *fakeGroup {
	g := &fakeGroup{epoch: 1, chunks: map[wire.ChunkKey]int{}, checked: map[int]bool{}}
	for _, layer := range layers {
		for i := range n {
			g.chunks[wire.ChunkKey{Layer: layer, Index: i}] = len(g.chunks)
		}
	}
	return g
}

func (g *fakeGroup) ID() ashlar.PGID                          { return 1 }
func (g *fakeGroup) Tracker() *Tracker                        { return &g.tracker }
func (g *fakeGroup) Serving() (ashlar.Epoch, []ashlar.DiskID) { return g.epoch, []ashlar.DiskID{1} }
func (g *fakeGroup) Owner(wire.ChunkKey) ashlar.Inode         { return 0 }
func (g *fakeGroup) LastLayer() (ashlar.LayerID, error)       { return 0, nil }
func (g *fakeGroup) UnresolvedLayers() []ashlar.LayerID       { return g.unresolved }
func (g *fakeGroup) Has(k wire.ChunkKey) bool                 { _, ok := g.chunks[k]; return ok }

func (g *fakeGroup) Layers(ashlar.DiskID, ashlar.Epoch) ([]wire.Stacked, error) { return g.stacks, nil }

func (g *fakeGroup) Keys(_ ashlar.DiskID, _ ashlar.Epoch, from wire.ChunkKey) ([]wire.ChunkKey, error) {
	return slices.DeleteFunc(slices.Collect(maps.Keys(g.chunks)), func(k wire.ChunkKey) bool { return k.Compare(from) < 0 }), nil
}

func (g *fakeGroup) Check(k wire.ChunkKey, _ ashlar.Epoch) (Result, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	result, err := g.check(k)
	if data, ok := g.chunks[k]; ok && err == nil {
		g.checked[data] = true
	}
	return result, err
}

// rename moves the chunks of a layer below an index to another layer.
func (g *fakeGroup) rename(from, into ashlar.LayerID, until uint32) {
	for k, data := range g.chunks {
		if k.Layer == from && k.Index < until {
			delete(g.chunks, k)
			g.chunks[wire.ChunkKey{Layer: into, Index: k.Index}] = data
		}
	}
}

// scrub runs a manual scrub.
func (g *fakeGroup) scrub(t *testing.T) *wire.ScrubReply {
	var m Manual
	synctest.Test(t, func(t *testing.T) {
		n := &Node{Renewal: time.Second, Clock: clocktest.Bubble, Log: slog.New(slog.DiscardHandler), Primary: func(ashlar.PGID) Group { return g }}
		n.CallLeader = func(_ context.Context, request, reply wire.Message) error {
			switch q := request.(type) {
			case *wire.FindDeletedLayers:
				reply.(*wire.DeletedLayers).Layers = slices.DeleteFunc(slices.Clone(q.Layers), func(id ashlar.LayerID) bool { return !slices.Contains(g.deleted, id) })
			case *wire.FreeLayers:
				g.freed = append(g.freed, q.Layers...)
			}
			return nil
		}
		m.run(t.Context(), n, []*pendingGroup{{id: 1}})
	})
	return m.Progress()
}

func (g *fakeGroup) wantCompleteScrub(t *testing.T) {
	t.Helper()
	if got := g.scrub(t); got.Skipped > 0 || len(g.checked) != len(g.chunks) {
		t.Fatalf("%d of %d chunks were verified: %+v", len(g.checked), len(g.chunks), got)
	}
}

func TestAPassVerifiesAllDataAndEndsDuringContinuousMerges(t *testing.T) {
	const size, checksMax = 40, 3000
	for seed := range uint64(50) {
		type file struct {
			from, into ashlar.LayerID
			merged     uint32
		}
		files, next := []file{{from: 1}, {from: 2}, {from: 3}}, ashlar.LayerID(4)
		g, rng, checks := newFakeGroup(size, 1, 2, 3), rand.New(rand.NewPCG(seed, 0)), 0
		g.check = func(wire.ChunkKey) (Result, error) {
			if checks++; checks > checksMax || rng.IntN(3) > 0 {
				return Result{}, nil
			}
			f := &files[rng.IntN(len(files))]
			if f.into == 0 {
				f.into, next = next, next+1
			}
			f.merged += rng.Uint32N(size)
			g.tracker.NoteMerge(f.from, f.into)
			if g.rename(f.from, f.into, f.merged); f.merged < size {
				return Result{}, nil
			}
			*f = file{from: f.into}
			g.epoch++
			return Result{}, ashlar.WrongEpoch
		}
		if g.wantCompleteScrub(t); checks > checksMax {
			t.Fatalf("seed %d: the pass ended only after the merges", seed)
		}
	}
}

func TestAPassFindsChunksThatWereMergedUnderAnotherPrimary(t *testing.T) {
	g := newFakeGroup(3*Parallel, 1)
	g.check = func(k wire.ChunkKey) (Result, error) {
		if k == (wire.ChunkKey{Layer: 1, Index: Parallel}) {
			g.tracker.NoteDemotion()
			g.rename(1, 2, math.MaxUint32)
		}
		return Result{}, nil
	}
	g.wantCompleteScrub(t)
}

func TestEpochRenewalsDoNotMakeAPassSkipAChunk(t *testing.T) {
	g := newFakeGroup(1, 1)
	g.check = func(wire.ChunkKey) (Result, error) {
		if g.epoch > 2*firstTries {
			return Result{}, nil
		}
		g.epoch++
		return Result{}, ashlar.WrongEpoch
	}
	g.wantCompleteScrub(t)
}

func TestAPassFreesOnlyDeletedLayersThatNothingNeeds(t *testing.T) {
	for name, tc := range map[string]struct {
		stacks           []wire.Stacked
		damaged, failing ashlar.LayerID
		want             []ashlar.LayerID
	}{
		"chunks":                {want: []ashlar.LayerID{1, 2}},
		"records":               {stacks: []wire.Stacked{{Layer: 4, Parent: 2}}, want: []ashlar.LayerID{1, 2, 4}},
		"below a live layer":    {stacks: []wire.Stacked{{Layer: 5, Parent: 4}, {Layer: 4, Parent: 2}}, want: []ashlar.LayerID{1}},
		"damaged deleted layer": {damaged: 2, want: []ashlar.LayerID{1, 2}},
		"damaged live layer":    {damaged: 3},
		"skipped chunk":         {failing: 2},
	} {
		g := newFakeGroup(1, 1, 2, 3)
		g.deleted, g.stacks = []ashlar.LayerID{1, 2, 4}, tc.stacks
		g.check = func(k wire.ChunkKey) (r Result, err error) {
			switch k.Layer {
			case tc.damaged:
				g.unresolved = append(g.unresolved, k.Layer)
			case tc.failing:
				err = ashlar.NotReady
			}
			return r, err
		}
		if got := g.scrub(t); !slices.Equal(g.freed, tc.want) || got.Chunks+got.Skipped != 3 || got.Skipped > 1 {
			t.Errorf("%s: freed %v, want %v: %+v", name, g.freed, tc.want, got)
		}
	}
}

func TestARunningScrubAlsoVerifiesTheGroupsOfALaterRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		groups := map[ashlar.PGID]*fakeGroup{1: newFakeGroup(1, 1), 2: newFakeGroup(1, 2)}
		resume := make(chan struct{})
		for _, g := range groups {
			g.check = func(wire.ChunkKey) (Result, error) { <-resume; return Result{}, nil }
		}
		n := &Node{Renewal: time.Second, Clock: clocktest.Bubble, Log: slog.New(slog.DiscardHandler), Primary: func(id ashlar.PGID) Group { return groups[id] }}
		n.CallLeader = func(context.Context, wire.Message, wire.Message) error { return nil }
		n.LogEvent = func(wire.Actor, string) {}
		var m Manual
		var running sync.WaitGroup
		start := func(subject string, chunks map[ashlar.PGID]uint64) {
			r := Request{Subject: subject, Groups: func() map[ashlar.PGID]uint64 { return chunks }}
			m.Start(t.Context(), n, r, func(fn func()) bool { running.Go(fn); return true })
			synctest.Wait()
		}
		start("of disk 1", map[ashlar.PGID]uint64{1: 1})
		start("of all disks", map[ashlar.PGID]uint64{1: 1, 2: 1})
		close(resume)
		running.Wait()
		if got := m.Progress(); got.Running || got.Passes != 1 || got.Chunks != 2 || len(groups[2].checked) != 1 {
			t.Errorf("each group must be verified once: %+v", got)
		}
	})
}
