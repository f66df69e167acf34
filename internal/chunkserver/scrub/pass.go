package scrub

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// errNotCompared means that the first chunk of the page could not be compared, in an epoch that continues.
var errNotCompared = errors.New("a chunk could not be compared")

// pass is one scrub of one group. One goroutine uses it at a time.
type pass struct {
	node    *Node
	group   Group
	number  uint64
	cursor  *cursor
	page    []wire.ChunkKey // the next chunks to verify
	skipped bool            // a chunk was left unverified
	done    bool

	// Tracker.resume resets these fields.
	counts   *counts
	verified []ashlar.DiskID // the replicas that were in sync during every step; nil before the first
	names    nameCache
}

// replicas is the in-sync replicas of a group in one epoch.
type replicas struct {
	group Group
	epoch ashlar.Epoch
	disks []ashlar.DiskID
}

// list returns the next chunks that any replica has. A chunk that the primary lacks may be lost there,
// and must be restored (I-11).
func (r replicas) list(from wire.ChunkKey) ([]wire.ChunkKey, error) {
	var all []wire.ChunkKey
	for _, d := range r.disks {
		keys, err := r.group.Keys(d, r.epoch, from)
		if err != nil {
			return nil, fmt.Errorf("cannot list the chunks on disk %d: %w", d, err)
		}
		all = append(all, keys...)
	}
	slices.SortFunc(all, wire.ChunkKey.Compare)
	all = slices.Compact(all)
	return all[:min(len(all), wire.ChunkListMax)], nil // beyond that, a replica's list may be incomplete
}

// eachLayer calls visit with batches of the layers above a layer that have chunks, in order.
func (r replicas) eachLayer(after ashlar.LayerID, visit func([]ashlar.LayerID) error) error {
	for after < math.MaxUint64 {
		keys, err := r.list(wire.ChunkKey{Layer: after + 1})
		if len(keys) == 0 {
			return err
		}
		var layers []ashlar.LayerID
		for _, k := range keys {
			if k.Layer != after {
				layers, after = append(layers, k.Layer), k.Layer
			}
		}
		if err := visit(layers); err != nil {
			return err
		}
	}
	return nil
}

// step verifies up to n chunks in parallel, or ends the pass.
func (p *pass) step(ctx context.Context, n int) error {
	r := replicas{group: p.group}
	if r.epoch, r.disks = p.group.Serving(); r.disks == nil {
		return notServing(p.group.ID())
	}
	p.verified = stillVerified(p.verified, r.disks)
	if err := p.fillPage(r); err != nil {
		return err
	}
	if len(p.page) == 0 {
		return p.finish(ctx, r)
	}
	n = min(n, len(p.page))
	p.names.fetch(ctx, p.node, p.group, p.page, n)
	results, errs := make([]Result, n), make([]error, n)
	var wg sync.WaitGroup
	for i, k := range p.page[:n] {
		wg.Go(func() {
			if results[i], errs[i] = p.group.Check(k, r.epoch); errs[i] == nil {
				p.names.update(p.node, r, k, results[i].Origins)
			}
		})
	}
	wg.Wait()
	p.advance(results, errs)
	if epoch, _ := p.group.Serving(); errs[0] != nil && epoch == r.epoch {
		return fmt.Errorf("%w: %w", errNotCompared, errs[0])
	}
	return errs[0]
}

// advance moves the cursor over the chunks of a step, up to the first that has failed or vanished.
func (p *pass) advance(results []Result, errs []error) {
	for _, r := range results { // a repeated check does not find these blocks again
		p.counts.damaged.Add(r.Repaired)
		p.counts.repaired.Add(r.Repaired)
	}
	for i, r := range results {
		if errs[i] != nil || len(p.page) == 0 {
			return
		}
		if r.Partial {
			p.counts.skipped.Add(1)
		} else {
			p.counts.chunks.Add(1)
		}
		p.counts.bytes.Add(r.Bytes)
		p.counts.damaged.Add(r.Damaged - min(r.Repaired, r.Damaged))
		p.pop()
	}
}

// pop moves the cursor over the first chunk of the page.
func (p *pass) pop() {
	k := p.page[0]
	p.cursor.movePast(k)
	if p.page = p.page[1:]; !p.group.Has(k) {
		p.page = nil // a merge may have given the chunk a name that the page lacks
	}
}

// fillPage lists the next chunks if the page is empty or outdated. It stays empty at the end of the pass.
func (p *pass) fillPage(r replicas) error {
	if !p.cursor.hasHorizon() {
		if err := p.findHorizon(r); err != nil {
			return err
		}
		p.page = nil
	}
	if p.cursor.takeMoved() {
		p.page = nil
	}
	for from := p.cursor.position(); len(p.page) == 0; from.Index++ {
		keys, err := r.list(from)
		if len(keys) == 0 {
			return err
		}
		from = keys[len(keys)-1]
		p.page = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return !p.cursor.needs(k) })
	}
	return nil
}

func (p *pass) findHorizon(r replicas) error {
	last, err := p.group.LastLayer()
	if err != nil {
		return err
	}
	err = r.eachLayer(last, func(layers []ashlar.LayerID) error {
		last = slices.Max(layers)
		return nil
	})
	if err == nil {
		p.cursor.setHorizon(last)
	}
	return err
}

// finish frees the deleted layers. That comes last, because a repair may need their blocks.
func (p *pass) finish(ctx context.Context, r replicas) error {
	if !p.skipped {
		err := freeDeletedLayers(ctx, p.node, r)
		if epoch, _ := p.group.Serving(); err != nil && epoch != r.epoch {
			return err
		}
		if err != nil && !errors.Is(err, ashlar.Unsupported) && ctx.Err() == nil {
			p.node.Log.Warn("cannot search a placement group for deleted data; the next scrub will retry", "group", p.group.ID(), "err", err)
		}
	}
	p.done = true
	return nil
}
