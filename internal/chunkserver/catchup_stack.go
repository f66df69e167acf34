package chunkserver

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// hidden tells the member of layers over others again if that is not as it was told. Of a file
// that was cut before it knew what lies under its layer, it could not hide that.
func (c *catchup) hidden(told []wire.Stacked) error {
	same := make(map[wire.Stacked]bool, len(told))
	for _, e := range told {
		same[e] = true
	}
	now := slices.DeleteFunc(c.t.d.store.Stacks(c.t.group), func(e wire.Stacked) bool { return same[e] })
	for page := range slices.Chunk(now, wire.GensMax) {
		m := &wire.Catchup{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass, Stacks: page}
		if err := c.call(m, &wire.CatchupReply{}); err != nil {
			return err
		}
	}
	return nil
}

// dropDeleted has the member delete its records of the layers that were deleted without it. Comparing
// the chunks does not find these records, and the member would pass them on as a primary.
func (c *catchup) dropDeleted() error {
	for q := (&wire.ListStacks{Disk: c.member, Group: c.t.group, Epoch: c.epoch}); ; {
		var page wire.LayerPage
		if err := c.call(q, &page); ashlar.KindOf(err) == ashlar.Unsupported {
			return nil // a member before 0.8.0 keeps them
		} else if err != nil {
			return err
		}
		unknown := slices.DeleteFunc(slices.Clone(page.Stacks), func(e wire.Stacked) bool {
			_, known := c.t.d.store.Stacked(c.t.group, e.Layer)
			return known
		})
		for some := range slices.Chunk(unknown, dropMax) {
			if err := c.dropLayers(some); err != nil {
				return err
			}
		}
		if len(page.Stacks) < wire.LayerPageMax {
			return nil
		}
		q.After = page.Stacks[len(page.Stacks)-1].Layer
	}
}

// dropMax is the number of layers that one call of dropLayers gets.
const dropMax = 256

// dropLayers has the member delete each candidate for which this replica has no record and no chunk. It blocks
// freezes meanwhile, because one may have reached the member and not yet this replica.
func (c *catchup) dropLayers(candidates []wire.Stacked) error {
	t, d := c.t, c.t.d.store
	orders := &replication.Span{Scope: replication.ScopeGroup, Shared: true}
	if err := t.lock(c.ctx, c.epoch, orders); err != nil {
		return err
	}
	defer t.unlock(orders)
	m := &wire.DeleteLayers{Disk: c.member, Group: t.group, Epoch: c.epoch}
	for _, e := range candidates {
		chunks, err := d.ChunksOf(t.group, e.Layer, 0, 1)
		if err != nil {
			return err
		}
		_, stacked := d.Stacked(t.group, e.Layer)
		if gen := d.Generation(t.group, e.Layer); !stacked && len(chunks) == 0 && (gen == 1 || gen == wire.GenerationMerged) {
			m.Layers = append(m.Layers, e.Layer)
		}
	}
	if len(m.Layers) == 0 {
		return nil
	}
	return c.call(m, nil)
}

// handleListStacks returns a page of a member's stack records to its primary.
func (s *Server) handleListStacks(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.ListStacks)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	rest := slices.DeleteFunc(t.d.store.Stacks(m.Group), func(e wire.Stacked) bool { return e.Layer <= m.After })
	return &wire.LayerPage{Stacks: layerPage(rest, 0)}, nil
}

// completed sends again what was written in this epoch to layers over others.
// While the member lacked those it could not complete a block that was written in
// part. Now it has them: what is written from now on is right there.
func (c *catchup) completed() error {
	d := c.t.d.store
	if len(d.Stacks(c.t.group)) == 0 {
		return nil
	}
	for from := (wire.ChunkKey{}); ; {
		keys, err := d.Keys(c.t.group, from, listPage)
		if err != nil {
			return err
		}
		for _, ck := range keys {
			if e, _ := d.Stacked(c.t.group, ck.Layer); e.Parent == 0 {
				continue
			}
			k := chunkstore.Key{Group: c.t.group, Layer: ck.Layer, Index: ck.Index}
			if err := c.resend(k); err != nil {
				return err
			}
		}
		if len(keys) < listPage {
			return nil
		}
		from = keys[len(keys)-1]
		from.Index++
	}
}

// resend sends what changed of a chunk in this epoch.
func (c *catchup) resend(k chunkstore.Key) error {
	info, ok, err := c.t.d.store.Info(k)
	switch {
	case err != nil || !ok:
		return err
	case !info.Damaged && info.ChangedEpoch < c.epoch, info.Damaged && slices.Contains(c.sentAsLost, k):
		return nil
	case info.Damaged: // the next attempt repairs it or copies it as damaged
		c.from, c.copied = wire.ChunkKey{Layer: k.Layer, Index: k.Index}, 0
	}
	regions, err := c.t.d.store.ChangedRegions(k, c.epoch-1)
	if err != nil {
		return err
	}
	for _, r := range regions {
		for off, n := r.Off, uint32(0); off < r.Off+r.Len; off += n {
			n = min(r.Off+r.Len-off, copyUnit)
			if err := c.t.d.spend(c.ctx, c.pool, int(n)); err != nil {
				return err
			}
			if _, err := c.copyRange(k, off, n, 0); err != nil {
				return err
			}
		}
	}
	return nil
}
