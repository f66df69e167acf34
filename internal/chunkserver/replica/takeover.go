package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// formerWait is how long an unclean primary waits for the replicas that were in sync with it.
const formerWait = 5 * time.Second

var errOutdated = errors.New("the replica may lack durable changes that another one has")

// takeOver makes the in-sync replicas equal and durable, and then starts to serve (I-4). The primary first
// takes what the others have in addition, and they then take its state.
func (t *term) takeOver() (err error) {
	ctx, cancel := context.WithCancel(t.ctx)
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	peers, err := t.openInSync(ctx)
	if err != nil {
		return err
	}
	own := peers[0]
	if err := t.gather(own, peers[1:]); err != nil {
		return err
	}
	var states []protocol.State
	for _, p := range peers {
		states = append(states, p.state)
	}
	join := protocol.Join{Mark: protocol.NewTerm(t.config.Epoch, t.Scheduler.Random(), states), Loss: protocol.Loss(t.config.Epoch, t.Disk.Life(), states), Results: t.cloneResults()}
	join.Results.Evict(t.Limits.Results, own.state.Stable)
	// The primary is durable first, so that no replica has a term whose state can still change.
	if err := t.join(own, join); err != nil {
		return err
	}
	err = t.parallel(len(peers)-1, func(i int) error {
		p := peers[i+1]
		_, err := t.call(p, &protocol.Prepare{Link: p.link, Unfinished: t.State().Unfinished, Loss: join.Loss, Results: join.Results})
		if err == nil {
			err = t.equalize(own, p, nil)
		}
		if err != nil {
			return err
		}
		return t.join(p, join)
	})
	if err == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.sequencer, t.peers = protocol.NewSequencer(join.Mark, t.Limits.MarkOps), peers
		t.markSoon() // it tells the replicas that the takeover is complete
	}
	return err
}

func (t *term) join(p *peer, m protocol.Join) error {
	m.Link = p.link
	_, err := t.call(p, &m)
	return err
}

// openInSync opens the in-sync replicas, of which the primary is the first. It fails if one is outdated.
func (t *term) openInSync(ctx context.Context) ([]*peer, error) {
	disks := members(t.config, ashlar.InSync)
	peers := make([]*peer, len(disks))
	err := t.parallel(len(disks), func(i int) (err error) {
		peers[i], err = t.open(ctx, disks[i])
		return t.blame(err)
	})
	for _, p := range peers {
		switch {
		case err != nil:
		case protocol.Outdated(peers[0].state, p.state):
			err = &replicaError{t.ID, errOutdated}
		case p != peers[0] && protocol.MustResynchronize(p.state, peers[0].state):
			err = &replicaError{p.disk, errOutdated}
		}
	}
	return peers, err
}

// gather rolls the primary forward from the other replicas.
func (t *term) gather(own *peer, others []*peer) error {
	for _, p := range others {
		if err := t.rollForward(own, p); err != nil {
			return err
		}
	}
	unsettled, err := t.unsettled(own.state)
	switch life := t.Disk.Life(); {
	case err != nil:
		return err
	case own.state.Original() && (unsettled || own.state.MayLackChunks(life)):
		t.askFormer(own, t.complete)
	case own.state.Unclean(life):
		t.askFormer(own, t.rollForward)
	}
	if unsettled, err = t.unsettled(own.state); unsettled && err == nil {
		return t.announce()
	}
	return cmp.Or(err, t.announceLastSteps(own.state))
}

// askFormer calls take for the replicas that were in sync with the primary until it lost its unsynced changes, or was imported.
func (t *term) askFormer(own *peer, take func(own, other *peer) error) {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	disks := slices.DeleteFunc(slices.Clone(own.state.InSync), func(d ashlar.DiskID) bool {
		i := t.config.Index(d)
		return i < 0 || t.config.Members[i].State == ashlar.InSync
	})
	former := make([]*peer, len(disks))
	_ = t.parallel(len(disks), func(i int) error {
		ctx, giveUp := context.WithCancel(ctx)
		defer t.Scheduler.After(formerWait, giveUp)()
		t.retry(ctx, func() (err error) {
			former[i], err = t.open(ctx, disks[i])
			return err
		})
		return nil
	})
	for _, p := range former {
		if p != nil {
			// A failure counts as the replica's absence. An unclean primary records its loss in any case.
			// A clean one without a catalog records none, and lacks its lost chunks until rescue runs.
			_ = take(own, p)
		}
	}
}

// rollForward gives the primary the operations after its mark that another replica has. Their results stay
// unknown if the primary then has an older version than that replica anywhere.
func (t *term) rollForward(own, other *peer) error {
	if !protocol.IsSource(own.state, other.state) {
		return nil
	}
	// A layer operation that only a former replica has was never acknowledged. An earlier takeover may have
	// decided against it, and an in-sync replica could not undo it in one step.
	l, err := t.currentLink(own.link)
	if err == nil && slices.Contains(members(t.config, ashlar.InSync), other.disk) {
		err = l.finish(other.state.Unfinished)
	}
	if err == nil {
		err = t.changeResults(t.ctx, 0, func(r *protocol.Results) { r.Expect(other.results) })
	}
	if err != nil {
		return err
	}
	mark := own.state.Mark()
	spans, err := t.list(protocol.Common(own.state, other.state), own, other)
	if err != nil {
		return err
	}
	transfer := t.optionalTransfer(own, other)
	choose := func(own, other extent.List) extent.List {
		runs := protocol.RollForward(own, other, mark)
		// An interrupted takeover can have dropped a write that the other replica still has.
		transfer.skipped = transfer.skipped || protocol.Older(runs, other)
		return runs
	}
	for _, span := range slices.DeleteFunc(spans, func(s extent.Span) bool { return t.State().Removed(s.Layer) }) {
		if t.State().LacksChangeOf(span.Layer, other.state.Unfinished) {
			transfer.skipped = true
			continue
		}
		if err := t.takeSpan(transfer, other, span, choose); err != nil {
			return err
		}
	}
	if transfer.skipped {
		return nil
	}
	return t.changeResults(t.ctx, 0, func(r *protocol.Results) { r.Confirm(other.results) })
}

func (t *term) optionalTransfer(own, other *peer) *transfer {
	return &transfer{Replica: t.Replica, ctx: t.ctx, source: other.disk, mark: own.state.ListAt(own.state.Mark()), claim: store.Ordered, optional: true}
}

// takeSpan gives the primary the runs in a span that choose selects from its own and another replica's.
func (t *term) takeSpan(transfer *transfer, other *peer, span extent.Span, choose func(own, other extent.List) extent.List) error {
	for span.Start < span.End {
		reply, err := t.call(other, &protocol.Scan{Link: other.link, Span: span, Purpose: protocol.ForCopying})
		if err != nil {
			return err
		}
		span.Start = reply.Piece.End
		if err := transfer.take(reply.Piece, choose); err != nil {
			return err
		}
	}
	return nil
}
