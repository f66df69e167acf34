package chunkserver

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batch collects small chunks that the member does not have. They are sent in one request, and the
// member syncs them together while the next batch is read.
type batch struct {
	c      *resync
	chunks []smallChunk
	size   backlog
}

// smallChunk is a chunk that holds one short region.
type smallChunk struct {
	key wire.ChunkKey
	chunkstore.Region
}

// add adds a chunk if it is missing, small and intact. It reads the chunk into the cache, so that
// clients do not wait for the disk when the batch is sent.
func (b *batch) add(ck wire.ChunkKey, need *lacks) (added bool, err error) {
	c, k := b.c, b.c.t.key(ck)
	if c.older || !need.missing || chunkstore.HasStripe(c.t.d.store, k) {
		return false, nil
	}
	// Any error is met again, and dealt with, when the chunk is copied by itself.
	used, err := c.t.d.store.ChangedRegions(k, 0)
	if err != nil || len(used) != 1 || used[0].Len > copyUnit {
		return false, nil
	}
	m, err := c.t.inventory.export(k.Layer, k.Index, used[0].Off, used[0].Len, c.epoch)
	if err != nil {
		return false, nil
	}
	if err := c.copier.restamp(k, need, used); err != nil {
		return false, err
	}
	b.chunks = append(b.chunks, smallChunk{ck, used[0]})
	b.size.add(ck, len(m.Data))
	// Reading a chunk costs the disk more than its few bytes, so clients go first for each.
	return true, c.t.d.spend(c.ctx, c.pool, len(m.Data))
}

func (b *batch) full() bool {
	return b.size.full() || b.size.bytes > wire.PayloadMax-copyUnit
}

// send sends all chunks and empties the batch.
func (b *batch) send() error {
	c := b.c
	for len(b.chunks) > 0 {
		if err := c.limitBacklog(); err != nil {
			return err
		}
		keys := make([]wire.ChunkKey, len(b.chunks))
		for i, s := range b.chunks {
			keys[i] = s.key
		}
		var n int
		err := c.withChunks(keys, true, func() (err error) { n, err = b.sendSome(); return err })
		if err == nil && n == 0 { // the first one was damaged or deleted since it was added
			n, err = 1, c.copier.copyChunk(keys[0], &lacks{missing: true}, nil)
		}
		if err != nil {
			return err
		}
		for _, k := range keys[:n] {
			c.markDone(k)
		}
		b.chunks = b.chunks[n:]
	}
	b.size = backlog{}
	return nil
}

// sendSome sends the first chunks as they are now, and returns how many the member has stored.
func (b *batch) sendSome() (int, error) {
	c, clk := b.c, b.c.t.l.s.clk
	req, began := &wire.CopyBatch{Attempt: c.attempt()}, clk.Now()
	for _, s := range b.chunks {
		m, err := c.t.inventory.export(s.key.Layer, s.key.Index, s.Off, s.Len, c.epoch)
		if err != nil || m.ChunkSize == 0 || len(m.States) == 0 || len(req.Data)+len(m.Data) > wire.PayloadMax {
			break
		}
		req.Copies = append(req.Copies, wire.BatchedCopy{
			ChunkKey: s.key, ChunkSize: m.ChunkSize, Origin: m.Origin, Off: m.Off, End: m.End, States: m.States, Sums: m.Sums,
		})
		if req.Data = append(req.Data, m.Data...); clk.Now().Sub(began) > stepTime/2 { // the cache has lost them
			break
		}
	}
	if len(req.Copies) == 0 {
		return 0, nil
	}
	var rep wire.StepReply
	if err := c.call(req, &rep); err != nil {
		return 0, err
	}
	if err := c.checkProgress(int(rep.Done), len(req.Copies)); err != nil {
		return 0, err
	}
	for _, m := range req.Copies[:rep.Done] {
		c.copier.sent(m.ChunkKey, len(m.Sums)*ashlar.BlockSize)
	}
	return int(rep.Done), nil
}
