package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// mergeDownUnit is the most data that one step copies down. The file's clients wait meanwhile.
const mergeDownUnit = 4 << 20

// downwardMerge is one request to move a frozen layer into its parent, or to prune that parent.
type downwardMerge struct {
	*merger
	wire.MergeDown
	// diskFull says that a replica lacks space. Each step then moves one region, and frees it at once.
	diskFull bool
}

func (s *Server) handleMergeDown(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.MergeDown)
	if m.Lower == 0 || m.Lower >= m.Upper || (m.From|m.To)%ashlar.RegionSize != 0 || max(m.From, m.To) > wire.LayerEnd {
		return nil, ashlar.E("merge", ashlar.Invalid, fmt.Sprintf("pg %d", m.Group), errors.New("the request has invalid layers or offsets (a bug or version mismatch in the sender)"))
	}
	on := func(t *replica) *downwardMerge { return &downwardMerge{merger: &t.merger, MergeDown: *m} }
	apply := func(t *replica) error { return on(t).apply(m.Step, m.From, m.To) }
	return s.runCommand(ctx, command{m, m.Disk, m.Group, m.Epoch, m.Term}, apply, func(ctx context.Context, t *replica) (wire.Message, error) {
		return on(t).run(ctx)
	})
}

// run has all replicas make steps for about mergeTime.
func (m *downwardMerge) run(ctx context.Context) (wire.Message, error) {
	at := &wire.MergeReply{Chunk: m.From.Chunk(), Off: m.From.Off()}
	removed, advance := m.Upper, m.move
	if m.Prune {
		removed, advance = 0, m.prune
		defer m.t.renewal.merging(m.Epoch, at)() // its labels need a new epoch
	}
	err := m.admit(m.Epoch, removed)
	if err == nil && m.From == 0 {
		err = m.prepare(ctx)
	}
	if ashlar.KindOf(err) == ashlar.Busy { // more chunks are left to trim
		return at, nil
	} else if err != nil {
		return nil, err
	}
	return m.repeat(ctx, at, func() (uint64, error) {
		from := wire.OffsetIn(at.Chunk, at.Off)
		if from == wire.LayerEnd {
			at.Done = true
			return 0, m.onAll(ctx, wire.StepRelink, 0, 0)
		}
		to, copied, err := advance(ctx, from)
		at.Chunk, at.Off, at.Done = to.Chunk(), to.Off(), m.Prune && to == wire.LayerEnd
		return copied, err
	})
}

// prepare makes the steps before any block is moved.
func (m *downwardMerge) prepare(ctx context.Context) error {
	if err := m.commitWrites(ctx, m.Epoch); err != nil {
		return err
	}
	upper, err := chunkstore.MeasureLayer(m.t.d.store, m.Group, m.Upper, 0)
	if err != nil {
		return err
	}
	// The generation proves to a returning replica that the chunks were removed on purpose.
	m.Gen = chunkstore.GenerationAfterTrim(m.t.d.store.Generation(m.Group, m.Lower), upper.HidesChunks)
	if err := m.onAll(ctx, wire.StepTrim, 0, 0); err != nil || m.Prune {
		return err
	}
	return m.onAll(ctx, wire.StepUnhide, 0, 0)
}

// move moves the next range down, and returns its end.
func (m *downwardMerge) move(ctx context.Context, from wire.LayerOffset) (to wire.LayerOffset, copied uint64, err error) {
	chunks := m.stepSize.chunks()
	unit := mergeDownUnit * uint64(chunks) / takeMax
	if m.diskFull {
		chunks, unit = 1, 1
	}
	to, copied, err = m.copy(ctx, from, chunks, unit)
	if errors.Is(err, ashlar.Corrupt) {
		// A chunk that cannot move yet stays in the upper layer, and delays only StepRelink.
		if to, copied, err = m.copy(ctx, from, 1, unit); errors.Is(err, ashlar.Corrupt) {
			return wire.OffsetIn((to-1).Chunk()+1, 0), 0, nil
		}
	}
	if errors.Is(err, ashlar.NoSpace) && !m.diskFull {
		m.diskFull, to, copied, err = true, from, 0, nil
	}
	if err != nil {
		return from, 0, err
	}
	return to, copied, m.release(ctx, wire.OffsetIn(from.Chunk(), 0), to)
}

func (m *downwardMerge) copy(ctx context.Context, from wire.LayerOffset, chunks int, unit uint64) (to wire.LayerOffset, copied uint64, err error) {
	if to, copied, err = m.local().Plan(from, chunks, unit); err == nil {
		err = m.onAll(ctx, wire.StepCopy, from, to)
	}
	return to, copied, err
}

// release syncs a copied range, and removes it from the upper layer. It removes a part of a chunk only
// if a disk is full.
func (m *downwardMerge) release(ctx context.Context, from, to wire.LayerOffset) error {
	if !m.diskFull {
		to = wire.OffsetIn(to.Chunk(), 0)
	}
	if from == to {
		return nil
	}
	if err := m.syncLayer(m.Epoch, m.Lower); err != nil {
		return err
	}
	return m.onAll(ctx, wire.StepRelease, from, to)
}

// prune prunes the next chunks, and returns their end.
func (m *downwardMerge) prune(ctx context.Context, from wire.LayerOffset) (to wire.LayerOffset, copied uint64, err error) {
	if to, _, err = m.local().Plan(from, m.stepSize.chunks(), math.MaxUint64); err == nil {
		err = m.syncLayer(m.Epoch, m.Upper) // leaves little for the sync during which clients wait
	}
	if err != nil {
		return from, 0, err
	}
	return to, 0, m.onAll(ctx, wire.StepPrune, from, to)
}

// onAll makes one step on every replica.
func (m *downwardMerge) onAll(ctx context.Context, step wire.MergeStep, from, to wire.LayerOffset) error {
	t := m.t
	remote := func(d ashlar.DiskID) wire.Message {
		c := m.MergeDown
		c.Disk, c.Step, c.From, c.To = d, step, from, to
		return &c
	}
	local := func() error { return m.apply(step, from, to) }
	return m.exclusively(ctx, m.Epoch, m.Lower, m.Upper, func() error {
		err := m.checkExists(m.Lower)
		if err == nil && step == wire.StepPrune {
			err = m.syncLayer(m.Epoch, m.Upper)
		}
		if err != nil {
			return err
		}
		return t.onMembers(m.Epoch, local, remote)
	})
}

func (m *downwardMerge) local() *chunkstore.Merger {
	return &chunkstore.Merger{Disk: m.t.d.store, Group: m.Group, Lower: m.Lower, Upper: m.Upper, Epoch: m.Epoch, SplitPages: m.diskFull}
}

// apply makes one step on this replica.
func (m *downwardMerge) apply(step wire.MergeStep, from, to wire.LayerOffset) error {
	switch disk := m.local(); step {
	case wire.StepTrim:
		if !m.Prune {
			m.expireTombstones()
			if err := disk.Begin(); err != nil {
				return err
			}
		}
		return disk.Trim(m.Gen, removalTime)
	case wire.StepUnhide:
		return disk.Unhide()
	case wire.StepCopy:
		repairLost := func(index uint32, part chunkstore.Region) error {
			return m.repairLost(m.Epoch, wire.ChunkKey{Layer: m.Upper, Index: index}, part)
		}
		return m.despiteDamage(m.Epoch, func() error {
			if err := disk.EachChunk(from, to, repairLost); err != nil {
				return err
			}
			if err := m.collectRemains(m.Epoch, m.Upper, from, to); err != nil {
				return err
			}
			return disk.Copy(from, to)
		})
	case wire.StepRelease:
		return disk.Release(from, to)
	case wire.StepRelink:
		return disk.Relink()
	case wire.StepPrune:
		disk.Epoch++ // as in a truncation, for a replica that fails during this step
		return disk.Prune(from, to)
	}
	return ashlar.E("merge", ashlar.Invalid, m.t.subject(), fmt.Errorf("unknown step %d (a bug or version mismatch in the sender)", step))
}
