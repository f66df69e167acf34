package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// layerFanout is the number of parts into which a range of differing layer records is divided.
	layerFanout = 16
	// dropMax is the number of layers whose records one request removes.
	dropMax = 256
)

// layerSender updates a member's layer records in one attempt of a resync. These records are the
// generations, and the stack records that say which layer lies under which.
type layerSender struct {
	*resyncLink
	remover *chunkRemover
	ranges  []wire.LayerRange // in which the records may differ; sendLayers sets them
}

// differingLayers returns, in order, ranges outside of which the member has the same records.
func (c *layerSender) differingLayers() (out []wire.LayerRange, err error) {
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

// sendLayers sends the records that may differ. It adds to rep the layers of which the member has missed
// a truncation.
func (c *layerSender) sendLayers(rep *wire.CatchupReply) (err error) {
	if c.ranges, err = c.differingLayers(); err != nil {
		return err
	}
	var gens []wire.ObjectGen
	var stacks []wire.Stacked
	for rec := range c.t.inventory.layerRecords(c.ranges...) {
		if rec.Gen > 1 {
			gens = append(gens, rec.ObjectGen)
		}
		if rec.Stack.Layer != 0 {
			stacks = append(stacks, rec.Stack)
		}
	}
	if err := c.remover.relabelUnstacked(stacks, newNeeds(rep).latest()); err != nil {
		return err
	}
	// The stacks go first: they tell the member which generations were raised by a freeze.
	if err := c.sendStacks(stacks); err != nil {
		return err
	}
	for page := range slices.Chunk(gens, wire.GensMax) {
		var r wire.CatchupReply
		if err := c.call(&wire.Catchup{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass, Gens: page}, &r); err != nil {
			return err
		}
		rep.Layers, rep.Known = append(rep.Layers, r.Layers...), append(rep.Known, r.Known...)
	}
	// If a file was truncated before the member knew the layer below it, the member could not hide that
	// layer. So records that have changed meanwhile are sent again.
	if len(stacks) == 0 {
		return nil
	}
	if err := c.awaitChanges(); err != nil {
		return err
	}
	stacks = slices.DeleteFunc(stacks, func(sent wire.Stacked) bool {
		now, ok := c.t.d.store.Stacked(c.t.group, sent.Layer)
		return !ok || now == sent
	})
	for i := range stacks {
		if now, ok := c.t.d.store.Stacked(c.t.group, stacks[i].Layer); ok {
			stacks[i] = now
		}
	}
	return c.sendStacks(stacks)
}

func (c *layerSender) sendStacks(stacks []wire.Stacked) error {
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
func (c *layerSender) sendHidden() error {
	t := c.t
	var stacks []wire.Stacked
	for rec := range t.inventory.layerRecords(c.ranges...) {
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

// dropDeleted has the member delete its records of the layers that were deleted without it.
// Comparing the chunks does not find these records, and the member would pass them on as a primary.
func (c *layerSender) dropDeleted() error {
	if c.older {
		return c.dropDeletedStacks()
	}
	remove := func(deleted []ashlar.LayerID) wire.Message {
		return &wire.RemoveLayerRecords{Attempt: c.attempt(), Layers: deleted}
	}
	for some := range slices.Chunk(c.ranges, wire.LayerRangesMax) {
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
func (c *layerSender) dropLayers(candidates []ashlar.LayerID, request func([]ashlar.LayerID) wire.Message) error {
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
