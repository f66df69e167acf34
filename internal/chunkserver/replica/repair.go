package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

var errTier = fmt.Errorf("%w: a block is only in a stripe that cannot be read now", ashlar.Unreachable)

func found(b extent.Block) bool   { return b.Data != nil }
func lacking(b extent.Block) bool { return b.Data == nil }

// leading returns how many blocks at the start of a list belong together.
func leading(blocks []extent.Block, together func(previous, b *extent.Block) bool) int {
	n := 1
	for n < len(blocks) && together(&blocks[n-1], &blocks[n]) {
		n++
	}
	return n
}

// findHere sets the data of the blocks that this disk has intact in their layer, or with family in any layer of their family.
func (r *Replica) findHere(blocks []extent.Block, family bool) error {
	for len(blocks) > 0 {
		same := blocks[:leading(blocks, func(a, b *extent.Block) bool { return a.Layer == b.Layer })]
		err := r.inFamily(same[0], func(layer ashlar.LayerID) (bool, error) {
			err := r.Disk.Fetch(layer, same)
			return !family || !slices.ContainsFunc(same, lacking), err
		})
		if family && err == nil {
			err = eachBlock(same, r.findByHash)
		}
		if err != nil {
			return err
		}
		blocks = blocks[len(same):]
	}
	return nil
}

// inFamily calls f for the layer of a block, and then for the others of its family, until f is done.
func (r *Replica) inFamily(b extent.Block, f func(ashlar.LayerID) (done bool, err error)) error {
	done, err := f(b.Layer)
	if done || err != nil {
		return err
	}
	family, err := r.Disk.Family(b.Family)
	for _, layer := range family {
		if layer != b.Layer && !done && err == nil {
			done, err = f(layer)
		}
	}
	return err
}

// find sets the data of the blocks that any reachable disk has intact (I-16). Unless source is 0, it asks
// that disk before it searches anywhere else, and fails if that does not answer. It fails with errTier
// if only an unreachable stripe may have a block, so that nobody treats that as lost.
func (r *Replica) find(ctx context.Context, blocks []extent.Block, source ashlar.DiskID) error {
	err := r.findHere(blocks, false)
	if err == nil && source != 0 {
		err = r.fetch(ctx, source, blocks)
	}
	if err != nil || !slices.ContainsFunc(blocks, lacking) {
		return err
	}
	if err := r.fetch(ctx, r.ID, blocks); err != nil {
		return err
	}
	r.mu.Lock()
	disks := slices.Concat(members(r.group, ashlar.InSync), members(r.group, ashlar.Syncing), members(r.group, ashlar.Offline))
	r.mu.Unlock()
	for _, disk := range append(disks, r.Host.Replaced()...) {
		if disk != r.ID && disk != source {
			_ = r.fetch(ctx, disk, blocks) // the next disk may have the blocks
		}
	}
	if ctx.Err() != nil {
		return ashlar.WrongEpoch
	}
	if slices.ContainsFunc(blocks, func(b extent.Block) bool { return lacking(b) && b.Unreachable }) {
		return errTier
	}
	return nil
}

// fetch asks one disk for the blocks that have no data yet.
func (r *Replica) fetch(ctx context.Context, disk ashlar.DiskID, blocks []extent.Block) error {
	s := r.State()
	request := &protocol.Fetch{Blocks: slices.DeleteFunc(slices.Clone(blocks), found), Base: s.Base, Original: s.Original(), Unclean: s.Unclean(r.Disk.Life())}
	if len(request.Blocks) == 0 {
		return nil
	}
	if err := r.dateImports(s, request.Blocks); err != nil {
		return err
	}
	answers, err := r.ask(ctx, disk, request)
	if err != nil {
		return err
	}
	for i := range blocks {
		if b := &blocks[i]; b.Data == nil {
			a := answers[0]
			if b.Unreachable = b.Unreachable || a.Unreachable; len(a.Data) == extent.BlockSize && extent.HasHash(a.Data, cmp.Or(b.Hash, a.Hash)) {
				b.Data, b.Hole = a.Data, a.Hole
			} else if disk == r.ID || b.Version.Imported() { // another disk may have imported bytes under another identity
				b.Hash = cmp.Or(b.Hash, a.Hash)
			}
			answers = answers[1:]
		}
	}
	return nil
}

// ask sends a Fetch, and returns the answer for each block.
func (r *Replica) ask(ctx context.Context, disk ashlar.DiskID, request *protocol.Fetch) ([]extent.Block, error) {
	if disk == r.ID {
		return r.answer(request)
	}
	reply, err := r.Host.Call(ctx, disk, request)
	if err == nil && len(reply.Blocks) != len(request.Blocks) {
		err = fmt.Errorf("%w: the reply has %d blocks instead of %d", ashlar.Corrupt, len(reply.Blocks), len(request.Blocks))
	}
	if err != nil {
		return nil, &replicaError{disk, err}
	}
	return reply.Blocks, nil
}

// verify repairs the damaged blocks of some pieces. It returns those that no reachable disk has.
func (r *Replica) verify(ctx context.Context, pieces []protocol.Summary, source ashlar.DiskID) (lost []extent.Block, err error) {
	var spans []extent.Span
	for _, p := range pieces {
		spans = append(spans, p.Span)
	}
	suspects, err := r.Disk.Verify(spans)
	if err != nil {
		return nil, err
	}
	for blocks := range slices.Chunk(suspects, extent.DataMax/extent.BlockSize) {
		if err := r.find(ctx, blocks, source); err != nil {
			return nil, err
		}
		for len(blocks) > 0 {
			run := blocks[:leading(blocks, sameRun)]
			present, err := r.restore(ctx, run)
			if err != nil {
				return nil, err
			}
			if present && lacking(run[0]) {
				lost = append(lost, run...)
			}
			blocks = blocks[len(run):]
		}
	}
	return lost, nil
}

func sameRun(a, b *extent.Block) bool {
	return a.Layer == b.Layer && a.Version == b.Version && a.Position+extent.BlockSize == b.Position && found(*a) == found(*b)
}

// restore writes the data of a run of blocks again, if they have any, where this disk still has their
// version. It reports whether there is such a place. The version stays, so no other replica needs to know.
func (r *Replica) restore(ctx context.Context, run []extent.Block) (present bool, err error) {
	first, size := run[0], uint64(len(run))*extent.BlockSize
	err = r.inFamily(first, func(layer ashlar.LayerID) (bool, error) {
		span := extent.Span{Layer: layer, Start: first.Position, End: first.Position + size}
		err := r.exclusive(ctx, []extent.Span{span}, func() error {
			own, err := r.scan(span, int(size), protocol.ForScrubbing)
			for _, e := range own.Runs {
				if e.Version != first.Version || e.Kind != extent.Data || err != nil {
					continue
				}
				if present = true; found(first) {
					changes := protocol.AppendWrites(nil, extent.Span{Layer: layer, Start: e.Start, End: extent.RoundUp(e.End)}, own.Runs)
					changes = protocol.Fill(changes, run[(e.Start-first.Position)/extent.BlockSize:])
					err = r.Disk.Commit(Edit{Changes: changes, Claim: store.Repair})
				}
			}
			return err
		})
		return present, err
	})
	return present, err
}

// read fills dst from a position on, and repairs damaged blocks. It returns those that no reachable disk has.
// The span must be locked against operations.
func (r *Replica) read(ctx context.Context, layer ashlar.LayerID, position uint64, dst []byte) (crcs []uint32, lost []uint64, err error) {
	crcs, damaged, err := r.Disk.Read(layer, position, dst)
	if err != nil || len(damaged) == 0 {
		return crcs, nil, err
	}
	record, err := r.Disk.Layer(layer)
	if err != nil {
		return nil, nil, err
	}
	visible, err := r.Disk.Visible(extent.Span{Layer: layer, Start: position, End: position + uint64(len(dst))})
	if err != nil {
		return nil, nil, err
	}
	blocks := make([]extent.Block, len(damaged))
	for i, at := range damaged {
		blocks[i] = extent.Block{Layer: layer, Family: record.Family, Position: at}
		if e := visible.Overlapping(at, at+1); len(e) > 0 {
			blocks[i].Version = e[0].Version
		}
	}
	if err := r.find(ctx, blocks, 0); err != nil {
		return nil, nil, err
	}
	for _, b := range blocks {
		if lacking(b) {
			lost = append(lost, b.Position)
			continue
		}
		block := dst[b.Position-position:][:extent.BlockSize]
		clear(block)
		copy(block, b.Data[:min(extent.BlockSize, visible.Overlapping(b.Position, b.Position+1).End()-b.Position)])
		crcs[(b.Position-position)/extent.BlockSize] = checksum.Of(block)
	}
	for blocks = slices.DeleteFunc(blocks, func(b extent.Block) bool { return lacking(b) || b.Unreachable }); len(blocks) > 0; {
		run := blocks[:leading(blocks, sameRun)]
		_, _ = r.restore(ctx, run) // the read has its data, and the next one repeats the repair
		blocks = blocks[len(run):]
	}
	return crcs, lost, nil
}
