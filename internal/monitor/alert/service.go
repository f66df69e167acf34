package alert

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// roundMax is how long the leader's node may take to look and to store.
	roundMax = 15 * time.Second
	// retryMax is the longest pause after a message was not delivered. The first is that between looks.
	retryMax = 5 * time.Minute
)

// Cluster is the cluster as a node reaches it.
type Cluster interface {
	ashlar.DocumentStore
	state.Asker
	// Leads tells whether this node's master does.
	Leads() bool
	// Look fails if no leader answers.
	Look(ctx context.Context) (*Look, error)
	// Leaderless is what the masters say then, of kind wire.ProblemNoLeader.
	Leaderless(ctx context.Context) wire.Problem
}

// Node is where a Service runs.
type Node struct {
	Relay
	Cluster    Cluster
	ClusterID  string
	Secret     func() []byte    // returns the cluster's secrets
	ConfigFile string           // ProgramsDir is in its directory; "" if there is none
	File       string           // has what the node needs without a leader
	Wall       func() time.Time // only shown
	Logger     *slog.Logger
}

// Service is a node's part in alerts.
type Service struct {
	node Node
	send func(context.Context, *Receiver, *Message) (done bool, err error)
	wake chan struct{}
	keep chan []byte // what is to be written to Node.File
	wg   sync.WaitGroup

	// Of Run alone.
	conf    *Config
	alone   *desk
	leading *desk // nil while another leads
	term    uint64
	stored  []ashlar.Document // of leading

	mu         sync.Mutex
	deliveries []*delivery
	speaks     wire.AlertDelivery // whether this node is about to say that there is no leader, or has
	tries      map[Try]uint64
}

// Try is a sort of attempts to deliver.
type Try struct {
	Receiver  string
	Delivered bool
}

// New returns a service that can Deliver.
func New(n Node) *Service {
	return &Service{node: n, send: n.send, wake: make(chan struct{}, 1), keep: make(chan []byte, 1), tries: map[Try]uint64{}}
}

// Tries counts this node's attempts to deliver.
func (s *Service) Tries() map[Try]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.tries)
}

// Run decides and sends until ctx ends. Without receivers it only waits for one.
func (s *Service) Run(ctx context.Context) {
	defer s.wg.Wait()
	s.recall()
	defer s.keepFile()()
	s.wg.Go(func() { s.watch(ctx) })
	for ctx.Err() == nil {
		var again <-chan time.Time
		if err := s.round(ctx); err != nil || s.needed() {
			again = time.After(s.conf.Settings.lookEvery())
		}
		select {
		case <-again:
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

// needed tells whether there is anybody to tell, or a silence to count down.
func (s *Service) needed() bool {
	return len(s.conf.Receivers) > 0 || slices.ContainsFunc(s.conf.Silences, func(q Silence) bool { return s.alone.left(q) > 0 })
}

func (s *Service) rouse() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// watch has a round follow each change of the configuration.
func (s *Service) watch(ctx context.Context) {
	for seen := uint64(0); ctx.Err() == nil; {
		if now, err := s.node.Cluster.WatchDocuments(ctx, configPrefix, seen); err == nil {
			seen = now
			s.rouse()
			continue
		}
		clock.Sleep(ctx, clock.Real, time.Second)
	}
}

// round does what is due. Its error is that the masters can not be relied on to tell anything.
func (s *Service) round(ctx context.Context) error {
	err := s.refresh(ctx)
	answers := err == nil
	if !s.needed() || !s.node.Cluster.Leads() {
		s.leading = nil
	} else if answers {
		err = s.lead(ctx)
		answers = err == nil || s.node.Cluster.Leads()
	}
	if ctx.Err() == nil {
		s.standAlone(ctx, answers, err)
	}
	return err
}

// lead is the round of the leader's node. Nothing is sent that is not stored.
func (s *Service) lead(serviceCtx context.Context) error {
	ctx, cancel := context.WithTimeout(serviceCtx, roundMax)
	defer cancel()
	c := s.node.Cluster
	go whileLeading(ctx, cancel, c)
	look, err := c.Look(ctx)
	if err != nil {
		return err
	}
	if s.leading == nil || look.Term != s.term {
		st, docs, err := readState(ctx, c)
		if err != nil {
			return err
		}
		s.leading, s.stored, s.term = newDesk(st), docs, look.Term
	}
	d := s.leading
	if !look.Partial && !slices.Equal(d.Relays, look.Relays) {
		d.Relays, d.changed = look.Relays, true
	}
	if s.decide(d, look); d.dirty(&s.conf.Settings) {
		if err := s.store(ctx, d.alertState); err != nil {
			s.leading = nil
			return err
		}
	}
	s.post(serviceCtx, d)
	return nil
}

// whileLeading ends a round when its node leads no more: it may have to say that nobody does.
func whileLeading(ctx context.Context, cancel func(), c Cluster) {
	defer cancel()
	for ctx.Err() == nil && c.Leads() {
		clock.Sleep(ctx, clock.Real, time.Second/4)
	}
}

// store writes the leader's state, and learns the versions that the next write replaces.
func (s *Service) store(ctx context.Context, st *alertState) (err error) {
	docs := st.documents(s.stored)
	if err := s.node.Cluster.PutDocuments(ctx, docs...); err != nil {
		return err
	}
	st.changed, st.stored = false, st.Clock
	var back *alertState
	if back, s.stored, err = readState(ctx, s.node.Cluster); err == nil && back.Clock != st.Clock {
		s.leading = nil // another has written since
	}
	return err
}

// desk is a state in the hands of who decides.
type desk struct {
	*alertState
	last  time.Time        // when it last did
	lines map[uint64]*line // by Receiver.ID
}

// line is the way to one receiver: one message at a time, and none holds up those to others.
type line struct {
	id     string      // of the message that is under way
	result chan Result // nil if none is
	next   time.Time   // not before
	pause  time.Duration
	// failures counts how often in a row the receiver has failed on the message with this id.
	failures int
}

func newDesk(s *alertState) *desk {
	return &desk{alertState: s, last: time.Now(), lines: map[uint64]*line{}}
}

func (s *Service) blank() Message {
	return s.conf.Settings.blank(s.node.ClusterID, s.node.Name, s.node.Wall())
}

// decide takes in what came of messages, and a look.
func (s *Service) decide(d *desk, look *Look) {
	maps.DeleteFunc(d.lines, func(id uint64, _ *line) bool { return !s.conf.has(id) })
	now := time.Now()
	passed := now.Sub(d.last)
	for _, r := range s.conf.Receivers {
		if l := d.lines[r.ID]; l != nil && len(l.result) > 0 {
			s.recordResult(d, &r, l, <-l.result, d.Clock+passed)
		}
	}
	d.decide(s.conf, look, passed, s.blank())
	d.last = now
	for _, r := range s.conf.Receivers {
		s.unblock(d, &r)
	}
}

// unblock discards a message that its receiver rejects, as soon as another one waits behind it.
func (s *Service) unblock(d *desk, r *Receiver) {
	l := d.lines[r.ID]
	if l == nil || l.result != nil || l.failures < failuresMax || !d.blocks(r) {
		return
	}
	if m := d.finish(r, l.id, false); m != nil {
		s.node.Logger.Warn("discarded an alert, because its receiver does not accept it", "receiver", r.Name, "subject", m.Subject())
	}
	*l = line{}
}

// recordResult applies the result of a delivery attempt.
func (s *Service) recordResult(d *desk, r *Receiver, l *line, result Result, now instant) {
	l.result = nil
	switch {
	case isRejected(result.Problem):
		l.failures = failuresMax
	case isFailed(result.Problem):
		l.failures++
	default:
		l.failures = 0
	}
	if pause := deferral(result.Problem); pause > 0 {
		if d.Deferred == nil {
			d.Deferred = map[uint64]instant{}
		}
		d.Deferred[r.ID], d.changed = now+pause, true
	}
	if _, was := d.Failing[r.ID]; result.Problem != "" {
		s.node.Logger.Warn("cannot deliver an alert to its receiver", "receiver", r.Name, "from", result.Node, "err", result.Problem)
		if d.Failing == nil {
			d.Failing = map[uint64]string{}
		}
		why := "from " + result.Node + ": " + result.Problem
		d.Failing[r.ID], d.changed = why, d.changed || d.Failing[r.ID] != why
	} else if was {
		delete(d.Failing, r.ID)
		d.changed = true
	}
	if !result.Delivered {
		l.pause = min(max(2*l.pause, s.conf.Settings.lookEvery()), retryMax)
		if retry := time.Now().Add(l.pause); r.Kind != Heartbeat || retry.Before(l.next) {
			l.next = retry
		}
		return
	}
	l.pause = 0
	if m := d.finish(r, l.id, true); m != nil {
		s.node.Logger.Info("delivered an alert", "receiver", r.Name, "from", result.Node, "subject", m.Subject())
	}
}

// post sends each receiver its oldest message, or its heartbeat, if its line is free.
func (s *Service) post(ctx context.Context, d *desk) {
	// This node comes last: if it is lost with a message under way, another knows what came of that.
	relays := append(s.others(d), s.node.Relay)
	for _, r := range s.conf.Receivers {
		if d.lines[r.ID] == nil {
			d.lines[r.ID] = new(line)
		}
		l, p := d.lines[r.ID], &payload{Receiver: r}
		switch i := d.next(r.ID); {
		case l.result != nil || time.Now().Before(l.next) || d.Deferred[r.ID] > d.Clock:
			continue
		case i >= 0:
			p.Message = r.firstPart(d.Outbox[i].Message)
		case r.Kind == Heartbeat && d != s.alone:
			p.Message, l.next = s.blank(), time.Now().Add(r.Every.Duration())
		default:
			continue
		}
		result := make(chan Result, 1)
		l.id, l.result = p.Message.ID, result
		s.wg.Go(func() {
			result <- dispatch(ctx, s.node.Cluster, relays, p)
			s.rouse()
		})
	}
}

// others returns the relays other than this node.
func (s *Service) others(d *desk) []Relay {
	return slices.DeleteFunc(slices.Clone(d.Relays), func(c Relay) bool { return c.Name == s.node.Name })
}
