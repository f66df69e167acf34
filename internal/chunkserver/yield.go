package chunkserver

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// handleYield consents to a change that takes the primary's replica away: it
// stops admitting, finishes what it admitted, and answers.
func (s *Server) handleYield(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.Yield)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if !s.heardTerm(m.Term) {
		return nil, deposed(m.Term)
	}
	t := l.primary(m.Group)
	if t == nil {
		return nil, ashlar.E("yield", ashlar.NotReady, "", errors.New("this node has no replica of the placement group"))
	}
	if m.Resume {
		t.step(nil, func(g *replication.Group) {
			if s.heardTerm(m.Term) { // a later leader may have obtained a consent meanwhile (I-6)
				g.Resume(m.Epoch)
			}
		})
		t.changed()
		return nil, nil
	}
	// The span goes in line first: once yielded, none is taken any more.
	span := &replication.Span{Scope: replication.ScopeGroup}
	granted := make(chan struct{})
	span.Owner = granted
	ok := false
	t.step(nil, func(g *replication.Group) {
		if !s.heardTerm(m.Term) { // a later leader may have sent its Resume meanwhile
			err = deposed(m.Term)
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
