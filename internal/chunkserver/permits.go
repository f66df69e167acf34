package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A write grant never expires, but a volume snapshot may since have come to share its layer. So a
// primary asks the leader before it first lets a client key write to a layer, and again after each
// seal. See docs/internals/protocol/rights.md.

// permitsMax is the number of answers that a primary keeps for one group.
const permitsMax = 1024

// permitKey is what an answer of the leader applies to.
type permitKey struct {
	key   wire.KeyID
	layer ashlar.LayerID // 0 for all layers: none of the key's volumes has a snapshot
}

// permits are the leader's answers since the last seal, in one epoch. replica.mu guards them.
type permits struct {
	t       *replica
	epoch   ashlar.Epoch
	seals   uint64
	answers map[permitKey]error
	used    bool // a client key has written in this epoch
}

var errNoPermit = ashlar.E("write", ashlar.NotReady, "", errors.New("the masters must first confirm that no snapshot shares the data"))

// check returns nil if a write may start. t.mu must be held.
func (p *permits) check(w *wire.Write) error {
	if w.By == nil {
		return nil
	}
	if e := p.t.sm.Epoch(); p.epoch != e { // another primary may have been sealed meanwhile
		p.epoch, p.seals, p.answers = e, p.seals+1, nil
	}
	p.used = true
	for _, layer := range [...]ashlar.LayerID{0, w.Layer} {
		if err, known := p.answers[permitKey{w.By.ID, layer}]; known {
			return err
		}
	}
	return errNoPermit
}

// request asks the leader about a write unless it is permitted. A refusal takes effect in gate, so
// that the retry of a write that was applied is still acknowledged.
func (p *permits) request(ctx context.Context, w *wire.Write) error {
	if w.By == nil {
		return nil
	}
	p.t.mu.Lock()
	refused, seals := p.check(w), p.seals
	p.t.mu.Unlock()
	if refused == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	var reply wire.CheckWriteReply
	k := permitKey{w.By.ID, w.Layer}
	err := p.t.l.s.cfg.Leader.Call(ctx, &wire.CheckWrite{Volumes: w.By.Volumes, Inode: w.Owner, Layer: w.Layer}, &reply)
	switch {
	case errors.Is(err, ashlar.Unsupported), err == nil && reply.NoSnapshots: // an older leader has no snapshots
		k.layer, err = 0, nil
	case err != nil && !errors.Is(err, ashlar.WrongGeneration) && !errors.Is(err, ashlar.Stale):
		return errNoPermit
	case w.Layer == 0: // it must not pass for all layers
		return ashlar.Invalid
	}
	p.t.mu.Lock()
	defer p.t.mu.Unlock()
	if p.seals == seals {
		if p.answers == nil || len(p.answers) >= permitsMax {
			p.answers = map[permitKey]error{}
		}
		p.answers[k] = err
	}
	return nil
}

// revoke forgets the leader's answers, and waits for the writes that they have permitted.
func (p *permits) revoke(ctx context.Context, e ashlar.Epoch) error {
	p.t.mu.Lock()
	p.seals++
	p.answers = nil
	used := p.used && p.epoch == e
	p.t.mu.Unlock()
	if !used {
		return nil
	}
	return p.t.quiesce(ctx, e, nil)
}
