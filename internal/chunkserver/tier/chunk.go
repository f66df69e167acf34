package tier

import (
	"errors"
	"fmt"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var (
	errChanged     = errors.New("the chunk has changed")
	errNoOpenSet   = errors.New("no shard set takes new stripes")
	errFewReplicas = errors.New("the placement group has too few replicas to protect the references to its stripes")
	errIncomplete  = errors.New("the stripe lacks shards")
)

// perform does a task. If it meets damage, it has the chunk repaired for the next pass.
func (p *pass) perform(t *task) (err error) {
	switch t.action {
	case encode:
		err = p.encode(t)
	case spread:
		err = p.spread(t)
	case recall:
		if err = p.checkReplicaSpace(t); err == nil {
			err = p.recall(t.Chunk)
		}
	case measure:
		err = p.measure(t.Stripe)
	case keep:
	}
	if _, damaged := errors.AsType[*chunkstore.Damage](err); damaged {
		err = errors.Join(err, p.g.Repair(t.Chunk))
	}
	return err
}

func (p *pass) key(k wire.ChunkKey) chunkstore.Key {
	return chunkstore.Key{Group: p.g.Config().ID, Layer: k.Layer, Index: k.Index}
}

// open begins the work on a chunk of the primary.
func (p *pass) open(k wire.ChunkKey) (*chunkstore.StripeSource, error) {
	source, err := chunkstore.OpenStripeSource(p.w.cfg.Store, p.key(k))
	if err != nil && !p.w.cfg.Store.Has(p.key(k)) {
		err = errChanged
	}
	return source, err
}

// release has all replicas release blocks, unless the chunk has changed since it was opened.
func (p *pass) release(k wire.ChunkKey, source *chunkstore.StripeSource, to *wire.ColdBlocks) error {
	err := p.g.Release(k, to, func() error {
		if source.Changed() {
			return errChanged
		}
		return nil
	})
	if err != nil {
		p.needsAudit() // the stripe may be unused, or some replicas may lack its reference
	}
	return err
}

// encode writes all data of a chunk into a new stripe, and frees it on the replicas (I-18).
func (p *pass) encode(t *task) error {
	cfg, ctx, shards := p.g.Config(), p.g.Context(), p.w.cfg.Shards
	if len(cfg.Members) <= int(p.policy.Code.Parity) {
		return errFewReplicas
	}
	set := chooseSet(shards.Map(), &p.policy.TierPolicy)
	if set == nil {
		return errNoOpenSet
	}
	memory := int64(min(t.Bytes, ashlar.ChunkSizeMax))
	if err := p.w.cfg.Encoder.memory.Acquire(ctx, memory); err != nil {
		return err
	}
	defer p.w.cfg.Encoder.memory.Release(memory)
	spare := wire.CheckSpare{Bytes: t.Bytes / uint64(set.Code.Data), Frees: !p.policy.grows(&t.ChunkUsage), Pool: cfg.Pool}
	if err := shards.CheckSpare(ctx, set, spare); err != nil {
		return err
	}
	source, err := p.open(t.Chunk)
	if err != nil {
		return err
	}
	defer source.Close()
	b := p.w.cfg.Encoder.newBuilder(&p.policy.TierPolicy, source.Size())
	blocks, err := source.Read(b.Add)
	if source.Changed() || err == nil && len(blocks.Masks) == 0 {
		return errChanged
	} else if err != nil {
		return err
	}
	encoded, err := b.Finish()
	if err != nil {
		return err
	}
	if set = findSet(shards.Map(), set.ID); set == nil || set.Weight == 0 {
		return errChanged
	}
	id := wire.StripeID{Set: set.ID, Group: cfg.ID, Epoch: cfg.Epoch, Nonce: random(), Code: set.Code, ShardSize: encoded.ShardSize}
	err = shards.Store(ctx, set, id, encoded, stripe.Chunk{Key: t.Chunk, Size: source.Info.ChunkSize, End: source.End, Origin: source.Info.Origin})
	if err != nil {
		if p.needsAudit(); errors.Is(err, ashlar.NoSpace) {
			err = errNoOpenSet
		}
		return err
	}
	blocks.Ref, blocks.Verified = wire.StripeRef{ID: id, Layout: encoded.Layout}, true
	if err = p.release(t.Chunk, source, blocks); err == nil {
		p.noteSize(id, stripe.DataBytes(encoded.Layout))
		p.mu.Lock()
		defer p.mu.Unlock()
		p.state.audit.nonces += id.Nonce // a further reference is no cause for an audit
	}
	return err
}

// spread makes the same blocks cold on all replicas as on the primary.
func (p *pass) spread(t *task) error {
	source, err := p.open(t.Chunk)
	if err != nil {
		return err
	}
	defer source.Close()
	to := source.Cold()
	if to.Ref.ID.IsZero() {
		return p.recall(t.Chunk)
	}
	// A replica may have the last intact copy of a stripe that is damaged, or that a restored disk still references (I-16).
	switch present, err := p.w.cfg.Shards.Present(p.g.Context(), to.Ref.ID); {
	case err != nil:
		return err
	case present && len(to.Ref.Layout) > 0: // without the layout, every read would have to ask for it
		if err = p.release(t.Chunk, source, to); errors.Is(err, ashlar.Conflict) { // the stripe may be damaged
			err = errors.Join(err, p.g.Repair(t.Chunk))
		}
		return err
	case IsRebuilding(p.w.cfg.Shards.Map(), to.Ref.ID):
		return fmt.Errorf("%v: %w", to.Ref.ID, errIncomplete)
	case p.policy.largeEnough(&t.ChunkUsage):
		return p.encode(t)
	}
	return p.recall(t.Chunk)
}

// checkReplicaSpace stops the removal of a tier before it fills the disk of a replica.
func (p *pass) checkReplicaSpace(t *task) error {
	if p.policy.Mode != wire.TierRecall || t.ColdBlocks == 0 {
		return nil
	}
	for _, m := range p.g.Config().Members {
		if err := p.g.Ask(p.g.Context(), m.Disk, &wire.CheckSpare{Disk: m.Disk, Bytes: coldBytes(&t.ChunkUsage)}, nil); err != nil {
			return err
		}
	}
	return nil
}

// recall returns a chunk's data to all replicas, and ends their references.
func (p *pass) recall(k wire.ChunkKey) error {
	errs := make([]error, len(p.g.Config().Members))
	var wg sync.WaitGroup
	for i, m := range p.g.Config().Members { // requests to the chunk do not wait for this part
		wg.Go(func() {
			errs[i] = p.g.Ask(p.g.Context(), m.Disk, &wire.RecallChunk{Attempt: p.attempt(m.Disk), Chunk: k}, nil)
			if ashlar.KindOf(errs[i]) == ashlar.Corrupt { // the release repairs the chunk
				errs[i] = nil
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	p.needsAudit()
	return p.g.Release(k, new(wire.ColdBlocks), func() error { return nil })
}

func (p *pass) attempt(d ashlar.DiskID) wire.Attempt {
	return wire.Attempt{Disk: d, Group: p.g.Config().ID, Epoch: p.g.Config().Epoch}
}
