package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleYield agrees to hand over the primary's role. The primary stops admitting requests, and replies
// when the admitted ones have finished.
func (s *Server) handleYield(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Yield)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if !s.observeTerm(m.Term) {
		return nil, staleTermError(m.Term)
	}
	t := l.primary(m.Group)
	if t == nil {
		return nil, ashlar.E("yield", ashlar.NotReady, "", errors.New("this node has no replica of the placement group"))
	}
	if m.Resume {
		t.step(nil, func(g *replication.Group) {
			if s.observeTerm(m.Term) { // a later leader may have obtained a consent meanwhile (I-6)
				g.Resume(m.Epoch)
			}
		})
		t.notify()
		return nil, nil
	}
	// The span is queued in the same step, because lock fails after the yield.
	span := &replication.Span{Scope: replication.ScopeGroup}
	granted := make(chan struct{})
	span.Owner = granted
	ok := false
	t.step(nil, func(g *replication.Group) {
		if !s.observeTerm(m.Term) { // a later leader may have sent its Resume meanwhile
			err = staleTermError(m.Term)
		} else if err = g.Yield(m.Epoch); err == nil {
			t.yielded = s.clk.Now()
			ok = g.Line(span)
		}
	})
	if err != nil {
		return nil, err
	}
	defer t.unlock(span)
	if ok {
		return nil, nil
	}
	return nil, t.awaitGrant(ctx, m.Epoch, granted)
}
