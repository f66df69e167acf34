package replica

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica/protocol"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// resynchronize gives a syncing replica the primary's state while the group serves. Afterwards the replica counts as in sync.
func (t *term) resynchronize(disk ashlar.DiskID) error {
	p, err := t.open(t.ctx, disk)
	if err != nil {
		return err
	}
	p.syncing = true
	defer t.detach(p)
	t.mu.Lock()
	t.converted[disk] = !protocol.Unconverted(p.state.Mark())
	t.mu.Unlock()
	defer t.delayMerges()()
	own := t.currentPeers()[0]
	imported, err := t.compareImports(own, p)
	if err != nil {
		return err
	}
	// Each operation is now either finished, or sent to the replica too.
	err = t.ordered(p.ctx, &protocol.Lock{}, func() error {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.peers = append(slices.Clone(t.peers), p)
		return nil
	})
	if err == nil {
		err = t.equalize(own, p, imported)
	}
	if err == nil { // this shortens the sync for which the group waits
		_, err = t.call(p, &protocol.Mark{Link: p.link, Sync: true})
	}
	if err != nil {
		return err
	}
	return t.ordered(p.ctx, &protocol.Lock{}, func() error {
		err := t.mark((*protocol.Sequencer).Publish, true)
		if err == nil {
			err = t.join(p, protocol.Join{Mark: t.last(), Stable: true, Loss: t.State().Loss, Results: t.cloneResults()})
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		p.syncing = err != nil
		return err
	})
}

// last returns the version of the last operation, or the start of the term.
func (t *term) last() extent.Version {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sequencer == nil {
		return t.state.Mark()
	}
	return t.sequencer.Last()
}

// list returns the spans that any of some replicas has changed after a mark. Those are all their layers if
// the mark is zero, or if one of their change lists does not reach back to it.
func (t *term) list(after extent.Version, peers ...*peer) (spans []extent.Span, err error) {
	for _, p := range peers {
		for previous := (extent.Span{}); ; previous = spans[len(spans)-1] {
			reply, err := t.call(p, &protocol.List{Link: p.link, After: after, Previous: previous})
			if err != nil {
				return nil, err
			}
			if reply.Forgotten {
				return t.list(extent.Version{}, peers...)
			}
			if spans = append(spans, reply.Spans...); !reply.More {
				break
			}
		}
	}
	return protocol.Union(spans), nil
}

// equalize makes a replica equal to the primary, wherever their change lists or some further spans say.
func (t *term) equalize(own, p *peer, further []extent.Span) error {
	live, obsolete, err := t.candidates(own, p, further)
	if err != nil {
		return err
	}
	// The replica learns first which of its layers are obsolete, and drops them last. Until then it takes blocks from them.
	var dropped []extent.Span
	for len(obsolete) > 0 && err == nil {
		var different []extent.Span
		different, err = t.compare(p, &obsolete)
		dropped = append(dropped, different...)
	}
	// A syncing replica also gives up its later blocks last, because the primary may have them in another layer (I-16).
	// An in-sync replica can serve after any step, so each of its blocks must change at once.
	syncing := slices.Contains(members(t.config, ashlar.Syncing), p.disk)
	var surplus []extent.Span
	for len(live) > 0 && err == nil {
		var different, kept []extent.Span
		if different, err = t.compare(p, &live); err == nil && len(dropped) > 0 {
			_, err = t.send(p, slices.Clone(different), protocol.ForComparing, noLimit, func(m *protocol.Copy) protocol.Request { return (*protocol.Move)(m) })
		}
		if err == nil {
			kept, err = t.copy(p, different, syncing)
			surplus = append(surplus, kept...)
		}
	}
	// A copy deletes layers before it changes blocks, so the obsolete layers go in a separate, last copy.
	for _, spans := range [][]extent.Span{protocol.Union(surplus), dropped} {
		if err == nil {
			_, err = t.copy(p, spans, false)
		}
	}
	return err
}

// candidates returns the spans in which a replica may differ, apart from the layers that the primary lacks, and those layers.
func (t *term) candidates(own, p *peer, further []extent.Span) (live, obsolete []extent.Span, err error) {
	spans, err := t.list(protocol.Common(t.State(), p.state), own, p)
	if err != nil {
		return nil, nil, err
	}
	for _, span := range protocol.Union(append(spans, further...)) {
		if record, err := t.Disk.Layer(span.Layer); err != nil {
			return nil, nil, err
		} else if record.Live() {
			live = append(live, span)
		} else {
			obsolete = append(obsolete, extent.Whole(span.Layer))
		}
	}
	return live, protocol.Union(obsolete), nil
}

// compare takes pieces from the start of some spans, and returns those whose digests differ on a replica.
// It takes no lock, so a running operation can make equal pieces differ.
func (t *term) compare(p *peer, spans *[]extent.Span) (different []extent.Span, err error) {
	pieces, err := t.nextPieces(spans, protocol.ForComparing, noLimit)
	if err != nil {
		return nil, err
	}
	reply, err := t.call(p, &protocol.Compare{Link: p.link, Pieces: summaries(pieces)})
	if err != nil {
		return nil, err
	}
	for _, i := range reply.Different {
		different = append(different, pieces[i].Span)
	}
	return different, nil
}

// copy makes a replica equal to the primary in some spans. With keep it spares the later blocks of the replica, and returns their spans.
func (t *term) copy(p *peer, spans []extent.Span, keep bool) (kept []extent.Span, err error) {
	return t.send(p, spans, protocol.ForCopying, t.Limits.PieceBytes, func(m *protocol.Copy) protocol.Request {
		m.Keep = keep
		return m
	})
}

// send sends the pieces of some spans in requests of about some bytes, and returns the spans of the replies. Operations on them wait meanwhile.
func (t *term) send(p *peer, spans []extent.Span, purpose protocol.Purpose, bytes uint64, request func(*protocol.Copy) protocol.Request) (replied []extent.Span, err error) {
	if len(spans) > 0 && t.config.Members[t.config.Index(p.disk)].State != ashlar.InSync {
		err = t.announce() // a replica that is being changed must not take over
	}
	for len(spans) > 0 && err == nil {
		// A first scan finds out how little needs a lock.
		var pieces []*protocol.Piece
		if pieces, err = t.nextPieces(&spans, protocol.ForComparing, bytes); err != nil {
			break
		}
		next := spansOf(pieces)
		err = t.ordered(p.ctx, &protocol.Lock{Spans: slices.Clone(next), Shared: true}, func() error {
			pieces, err := t.nextPieces(&next, purpose, bytes)
			if err != nil {
				return err
			}
			reply, err := t.call(p, request(&protocol.Copy{Link: p.link, At: t.last(), Pieces: pieces}))
			if err == nil {
				replied = append(replied, reply.Spans...)
			}
			return err
		})
		if len(next) > 0 {
			spans = append(next, spans...)
		}
	}
	return replied, err
}
