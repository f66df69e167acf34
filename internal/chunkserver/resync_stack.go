package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tidwall/btree"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file brings a member's layer records up to date: generations, and which layer lies under which.

const (
	// layerFanout is the number of parts into which a range of differing layer records is divided.
	layerFanout = 16
	// dropMax is the number of layers whose records one request removes.
	dropMax = 256
)

// differingLayers returns, in order, ranges outside of which the member has the same records.
func (c *resync) differingLayers() (out []wire.LayerRange, err error) {
	open := []wire.LayerRange{allLayers}
	if c.older {
		return open, nil
	}
	for store := c.t.d.store; len(open) > 0; {
		m := &wire.DigestLayers{Attempt: c.attempt(), Ranges: open[:min(len(open), wire.LayerRangesMax)]}
		var rep wire.DigestLayersReply
		if err := c.call(m, &rep); err != nil {
			return nil, err
		}
		if err := c.checkProgress(len(rep.Digests), len(m.Ranges)); err != nil {
			return nil, err
		}
		open = open[len(rep.Digests):]
		for i, theirs := range rep.Digests {
			switch own := store.LayerDigest(c.t.group, m.Ranges[i]); {
			case own == theirs:
			case own.Layers <= uint64(layerFanout) || theirs.Layers == 0:
				out = append(out, m.Ranges[i])
			default:
				open = append(open, store.SplitLayers(c.t.group, m.Ranges[i], layerFanout)...)
			}
		}
	}
	slices.SortFunc(out, func(a, b wire.LayerRange) int { return cmp.Compare(a.First, b.First) })
	return out, nil
}

// sendLayers sends the records that may differ, and returns their ranges. It adds to rep the layers
// of which the member has missed a truncation.
func (c *resync) sendLayers(rep *wire.CatchupReply) ([]wire.LayerRange, error) {
	ranges, err := c.differingLayers()
	if err != nil {
		return nil, err
	}
	var gens []wire.ObjectGen
	var stacks []wire.Stacked
	for rec := range c.t.inventory.layerRecords(ranges...) {
		if rec.Gen > 1 {
			gens = append(gens, rec.ObjectGen)
		}
		if rec.Stack.Layer != 0 {
			stacks = append(stacks, rec.Stack)
		}
	}
	if err := c.relabelUnstacked(stacks, newNeeds(rep).latest()); err != nil {
		return nil, err
	}
	// The stacks go first: they tell the member which generations were raised by a freeze.
	if err := c.sendStacks(stacks); err != nil {
		return nil, err
	}
	for page := range slices.Chunk(gens, wire.GensMax) {
		var r wire.CatchupReply
		if err := c.call(&wire.Catchup{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass, Gens: page}, &r); err != nil {
			return nil, err
		}
		rep.Layers, rep.Known = append(rep.Layers, r.Layers...), append(rep.Known, r.Known...)
	}
	// If a file was cut before the member knew the layer below it, the member could not hide that
	// layer. So records that have changed meanwhile are sent again.
	if len(stacks) == 0 {
		return ranges, nil
	}
	if err := c.awaitChanges(); err != nil {
		return nil, err
	}
	stacks = slices.DeleteFunc(stacks, func(told wire.Stacked) bool {
		now, ok := c.t.d.store.Stacked(c.t.group, told.Layer)
		return !ok || now == told
	})
	for i := range stacks {
		if now, ok := c.t.d.store.Stacked(c.t.group, stacks[i].Layer); ok {
			stacks[i] = now
		}
	}
	return ranges, c.sendStacks(stacks)
}

func (c *resync) sendStacks(stacks []wire.Stacked) error {
	for page := range slices.Chunk(stacks, wire.GensMax) {
		m := &wire.Catchup{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass, Stacks: page}
		if err := c.call(m, &wire.CatchupReply{}); err != nil {
			return err
		}
	}
	return nil
}

// sendHidden repeats the wire.StepUnhide that the member may have missed. It also undoes a truncation that an
// accepted loss has discarded. The member must have removed the trimmed chunks by now.
func (c *resync) sendHidden(ranges []wire.LayerRange) error {
	t := c.t
	var stacks []wire.Stacked
	for rec := range t.inventory.layerRecords(ranges...) {
		if rec.Stack.Parent != 0 {
			stacks = append(stacks, rec.Stack)
		}
	}
	send := func(page []wire.Stacked) error {
		m := &wire.SetHidden{Attempt: c.attempt()}
		for _, e := range page {
			if now, ok := t.d.store.Stacked(t.group, e.Layer); ok {
				m.Stacks = append(m.Stacks, now)
			}
		}
		return c.call(m, nil)
	}
	for page := range slices.Chunk(stacks, wire.GensMax) {
		err := t.quiesce(c.ctx, c.epoch, func() error { return send(page) }) // a truncation would change the records
		// No layer is merged down while a node of an older release can answer.
		if err != nil && !errors.Is(err, ashlar.Unsupported) {
			return err
		}
	}
	return nil
}

func (s *Server) handleSetHidden(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.SetHidden)
	return s.asSyncing(&m.Attempt, func(t *replica) (wire.Message, error) {
		return nil, t.target.inPass(m.Epoch, m.Pass, func() error { return t.d.store.SetHidden(t.group, m.Stacks) })
	})
}

// dropDeleted has the member delete its records of the layers in ranges that were deleted without it.
// Comparing the chunks does not find these records, and the member would pass them on as a primary.
func (c *resync) dropDeleted(ranges []wire.LayerRange) error {
	if c.older {
		return c.dropDeletedStacks()
	}
	remove := func(deleted []ashlar.LayerID) wire.Message {
		return &wire.RemoveLayerRecords{Attempt: c.attempt(), Layers: deleted}
	}
	for some := range slices.Chunk(ranges, wire.LayerRangesMax) {
		for q := (&wire.ListLayersIn{Attempt: c.attempt(), Ranges: some}); ; {
			var rep wire.ListLayersInReply
			if err := c.call(q, &rep); err != nil {
				return err
			}
			if len(rep.Layers) == 0 {
				break
			}
			q.After = rep.Layers[len(rep.Layers)-1]
			if err := c.dropLayers(rep.Layers, remove); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropLayers sends the member a request about those candidates for which this replica has no record and no chunk.
func (c *resync) dropLayers(candidates []ashlar.LayerID, request func([]ashlar.LayerID) wire.Message) error {
	t := c.t
	drop := func(layers []ashlar.LayerID) error {
		layers, err := t.inventory.unknownLayers(layers)
		if err != nil || len(layers) == 0 {
			return err
		}
		return c.call(request(layers), nil)
	}
	for some := range slices.Chunk(candidates, dropMax) {
		unknown, err := t.inventory.unknownLayers(some) // reads the catalog while no client waits
		if err == nil && len(unknown) > 0 {
			// A freeze may have reached the member and not yet this replica.
			err = t.quiesce(c.ctx, c.epoch, func() error { return drop(unknown) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// completed sends again what was written in this epoch to layers over others.
// While the member lacked those it could not complete a block that was written in
// part. Now it has them: what is written from now on is right there.
func (c *resync) completed() error {
	t := c.t
	if t.d.store.LayerDigest(t.group, allLayers).Layers == 0 {
		return nil
	}
	keys, known, err := c.changedInEpoch()
	if err != nil {
		return err
	}
	// All chunks are listed first. Each page would otherwise resend all layers above it, and frequent
	// snapshots could keep the resync from ending.
	var layers chunksByLayer
	collect := func(page []wire.ChunkKey) error {
		for _, k := range page {
			if e, _ := t.d.store.Stacked(t.group, k.Layer); e.Parent != 0 {
				layers.add(k.Layer, k.Index)
			}
		}
		return nil
	}
	if known {
		err = collect(keys)
	} else {
		err = t.inventory.eachPage(wire.ChunkKey{}, lastChunk, collect)
	}
	if err != nil {
		return err
	}
	return c.resendUpwards(&layers)
}

// chunksByLayer has the indexes of chunks, in the order of their layers.
type chunksByLayer struct {
	btree.Map[ashlar.LayerID, []uint32]
}

func (m *chunksByLayer) add(l ashlar.LayerID, indexes ...uint32) {
	have, _ := m.Get(l)
	m.Set(l, append(have, indexes...))
}

// resendUpwards resends some chunks and those above them, lowest layer first. Until a chunk is resent, the
// member may complete further blocks from it.
func (c *resync) resendUpwards(layers *chunksByLayer) error {
	store, g := c.t.d.store, c.t.group
	for layers.Len() > 0 {
		l, indexes, _ := layers.PopMin()
		slices.Sort(indexes)
		indexes = slices.Compact(indexes)
		for _, i := range indexes {
			if err := c.resend(chunkstore.Key{Group: g, Layer: l, Index: i}); err != nil {
				return err
			}
		}
		above := store.NearestOver(g, l, 2)[1:]
		if len(above) == 0 {
			continue
		}
		if err := c.awaitChanges(); err != nil {
			return err
		}
		for _, upper := range above {
			layers.add(upper, indexes...)
		}
	}
	return nil
}

// resend sends what changed of a chunk in this epoch.
func (c *resync) resend(k chunkstore.Key) error {
	if epoch, known := c.t.d.store.ChangedEpoch(k); known && epoch < c.epoch {
		return nil
	}
	info, ok, err := c.t.d.store.Info(k)
	switch {
	case err != nil || !ok:
		return err
	case !info.Damaged && info.ChangedEpoch < c.epoch, info.Damaged && slices.Contains(c.sentAsLost, k):
		return nil
	case info.Damaged: // the next attempt repairs it or copies it as damaged
		c.from, c.copied = wire.ChunkKey{Layer: k.Layer, Index: k.Index}, 0
		delete(c.done, c.from)
	}
	regions, err := c.t.d.store.ChangedRegions(k, c.epoch-1)
	if err != nil {
		return err
	}
	for _, r := range regions {
		if _, err := c.copyRegion(k, r, regions, false); err != nil {
			return err
		}
	}
	return nil
}
