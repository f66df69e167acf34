package chunkserver

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// modelFile changes one chunk of a file, and knows its content. Every node has a replica.
type modelFile struct {
	*testbed
	t    *testing.T
	rng  *rand.Rand
	top  ashlar.LayerID
	want []byte
	// spares are running nodes outside the group.
	spares []*node
}

// modelBlocks lie in several regions, and under two pages of records.
var modelBlocks = []uint32{0, 1, 2, 16, 17, 368, 369, 400}

const modelChunk = 2 << 20

// newModelFile writes all modelBlocks but the first.
func newModelFile(t *testing.T, seed uint64, replicas, spares int, tune func(*node)) *modelFile {
	r := &modelFile{t: t, rng: rand.New(rand.NewPCG(seed, 1)), top: 5, want: make([]byte, modelChunk)}
	r.testbed = newTestbedWith(t, replicas+spares, func(n *node) {
		n.patience, n.log = time.Millisecond, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("node", n.name)
		tune(n)
	})
	r.nodes, r.spares = slices.Clip(r.nodes[:replicas]), r.nodes[replicas:]
	t.Cleanup(func() { r.nodes = append(r.nodes, r.spares...) }) // the testbed stops them
	r.leader.describesLayers.Store(true)
	r.leader.chunkSize.Store(modelChunk)
	r.leader.locked(func() { r.leader.renews = true })
	r.truncations = map[ashlar.LayerID]ashlar.Generation{}
	r.makeGroup(1, []int{0, 1, 2}[:replicas]...)
	for _, b := range modelBlocks[1:] {
		r.writeRandom(b*4096, 4096)
	}
	return r
}

func (r *modelFile) writeRandom(off, n uint32) (written bool) {
	return r.store(off, pattern(int(n), byte(r.rng.Uint32())), false)
}

// store writes data. With punch, it must be zeros, and takes no space. A write that reports damage was not ordered.
func (r *modelFile) store(off uint32, data []byte, punch bool) (written bool) {
	seq := r.nextSeq()
	err := r.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, again bool) error {
		w := r.makeWrite(g, r.top, 0, off, data, seq)
		if punch {
			w.Flags, w.Data, w.Sums = wire.WriteZero, nil, nil
		}
		if w.ChunkSize = modelChunk; again {
			w.Flags |= wire.WriteRetry
		}
		err := r.client.Call(ctx, addr, w, nil)
		if errors.Is(err, ashlar.OutcomeUnknown) { // a power loss has taken the results, and there is no other writer
			w.Seq, w.Flags = r.nextSeq(), w.Flags&^wire.WriteRetry
			err = r.client.Call(ctx, addr, w, nil)
		}
		return err
	})
	if r.t.Logf("write %d bytes to block %d: %v", len(data), off/4096, err); err == nil {
		copy(r.want[off:], data)
	} else if ashlar.KindOf(err) != ashlar.Corrupt {
		r.t.Fatal(err)
	}
	return err == nil
}

func (r *modelFile) cut(m wire.Cut) {
	r.truncations[r.top]++
	m.Group, m.Layer, m.Gen, m.Term = 1, r.top, 1+r.truncations[r.top], 1
	r.cutBy(slices.IndexFunc(r.nodes, func(n *node) bool { return n.cs != nil }), &m)
}

func (r *modelFile) truncate(size uint32) {
	size = max(size, 1)
	r.t.Logf("truncate to block %d + %d", size/4096, size%4096)
	r.cut(wire.Cut{Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: size}}})
	clear(r.want[size:])
}

// stateOf returns the state of a node's replica.
func (r *modelFile) stateOf(n *node) (state ashlar.MemberState) {
	r.leader.locked(func() {
		g := r.leader.groups[1]
		state = g.Members[g.Index(r.leader.byName[n.name].disks[0])].State
	})
	return state
}

// awaitInSync waits for the running nodes. It lets the replicas return that have failed a request, as the masters do.
func (r *modelFile) awaitInSync() {
	r.eventually("in sync", func() bool {
		running := 0
		for i, n := range r.nodes {
			if n.cs == nil {
				continue
			}
			if running++; n.cs.incarnation.Load() == nil || n.cs.disks[0].number() == 0 {
				return false
			}
			if r.stateOf(n) == ashlar.Offline {
				r.state(1, i, ashlar.Syncing)
			}
		}
		return r.inSync(1) == running
	})
}
