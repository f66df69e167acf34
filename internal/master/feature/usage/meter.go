package usage

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// batchLayers is how many layers a meter collects before it asks the primaries. With one more chain,
	// they still fit into a message.
	batchLayers = wire.MeasuredLayersMax / 2
	// A frozen layer's sample has layerSample chunks in all, but at least groupSample in each group.
	layerSample = 256
	groupSample = 4
	// measureTimeout limits one request. A long chain needs many reads of a disk.
	measureTimeout = time.Minute
	// retryTime is how long one scan repeats failed requests in all.
	retryTime = 5 * time.Second
)

// measureFunc measures the first chains of a list in a placement group.
type measureFunc func(context.Context, ashlar.PGID, []wire.MeasuredLayer) (*wire.LayerSpaces, error)

func askPrimary(l leader.Leader) measureFunc {
	return func(ctx context.Context, id ashlar.PGID, layers []wire.MeasuredLayer) (*wire.LayerSpaces, error) {
		g, addr, gone := leader.Primary(l, id)
		switch {
		case gone:
			return &wire.LayerSpaces{List: make([]wire.LayerSpace, len(layers))}, nil
		case addr == "":
			return nil, ashlar.NotReady
		}
		ctx, cancel := l.Term().WithTimeout(ctx, measureTimeout)
		defer cancel()
		reply := new(wire.LayerSpaces)
		return reply, l.Call(ctx, addr, &wire.MeasureSpace{Group: id, Epoch: g.Epoch, Term: l.Term().Number, Layers: layers}, reply)
	}
}

// share is a layer in a chain, and says where the parts of its wire.LayerSpace count. Each pointer may be nil.
type share struct {
	layer ashlar.LayerID
	span  int // as in wire.MeasuredLayer

	shown, hidden   *account
	whole, replaced *uint64 // the counters of the deletions that free all of the layer, or its replaced part
}

// batch has the layers to measure in one group.
type batch struct {
	layers  []wire.MeasuredLayer
	shares  []share
	spaces  []wire.LayerSpace // of the first layers
	sampled bool
	err     error
}

// meter measures layers in batches, and counts the results.
type meter struct {
	s       *scan
	measure measureFunc
	batches map[ashlar.PGID]*batch
	layers  int
	missing map[ashlar.PGID]bool // groups that have failed, and are not asked again
	retried time.Duration
}

func newMeter(s *scan, measure measureFunc) *meter {
	return &meter{s: s, measure: measure, batches: map[ashlar.PGID]*batch{}, missing: map[ashlar.PGID]bool{}}
}

// add queues a chain for each of its groups.
func (m *meter) add(groups []ashlar.PGID, chain ...share) error {
	for _, g := range groups {
		if m.missing[g] {
			continue
		}
		b := m.batches[g]
		if b == nil {
			b = new(batch)
			m.batches[g] = b
		}
		for _, x := range chain {
			b.layers = append(b.layers, wire.MeasuredLayer{Layer: x.layer, Span: uint16(x.span), Sample: uint16(max(groupSample, layerSample/len(groups)))})
		}
		b.shares = append(b.shares, chain...)
		if m.layers += len(chain); m.layers >= batchLayers {
			if err := m.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush measures and counts the queued layers.
func (m *meter) flush() error {
	s, term := m.s, m.s.l.Term()
	for again := m.ask(term.Context); again && m.retried < retryTime; {
		began := s.clk.Now()
		if err := s.l.Wait(term.Context, nil, leader.RetryPause); err != nil {
			return err
		}
		again = m.ask(term.Context)
		m.retried += s.clk.Now().Sub(began)
	}
	for g, b := range m.batches {
		if b.err != nil {
			term.Log.Debug("cannot measure the used space of a placement group", "group", g, "err", b.err)
			m.missing[g] = true
		}
		for n, space := range b.spaces {
			if err := m.count(&b.shares[n], space); err != nil {
				return err
			}
		}
		s.c.sampled = s.c.sampled || b.sampled
	}
	s.c.missingGroups, m.layers = len(m.missing), 0
	clear(m.batches)
	return term.Context.Err()
}

// ask sends the unanswered layers to the primaries. It reports whether a retry may help.
func (m *meter) ask(ctx context.Context) (again bool) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, leader.CallsMax)
	for g, b := range m.batches {
		slots <- struct{}{}
		wg.Go(func() {
			b.err = m.askGroup(ctx, g, b)
			<-slots
		})
	}
	wg.Wait()
	for _, b := range m.batches {
		again = again || b.err != nil
	}
	return again
}

func (m *meter) askGroup(ctx context.Context, g ashlar.PGID, b *batch) error {
	for len(b.spaces) < len(b.layers) {
		rest := b.layers[len(b.spaces):]
		reply, err := m.measure(ctx, g, rest)
		if err != nil {
			return err
		}
		if len(reply.List) == 0 || len(reply.List) > len(rest) {
			return errors.New("the reply does not match the request")
		}
		b.spaces, b.sampled = append(b.spaces, reply.List...), b.sampled || reply.Sampled
	}
	return nil
}

func (m *meter) count(x *share, space wire.LayerSpace) error {
	if x.whole != nil {
		*x.whole += space.Stored
	}
	if x.replaced != nil {
		*x.replaced += space.Replaced
	}
	hidden := min(space.Hidden, space.Stored)
	if err := m.charge(x.shown, space.Stored-hidden); err != nil {
		return err
	}
	return m.charge(x.hidden, hidden)
}

func (m *meter) charge(a *account, stored uint64) error {
	if a == nil || stored == 0 {
		return nil
	}
	return m.s.c.charge(m.s.tx, a, figures{Stored: stored})
}
