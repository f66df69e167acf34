package alert

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/program"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// RelaysMax is how many nodes try to deliver a message.
	RelaysMax = 8
	// sendMax is how long a webhook or program may take.
	sendMax = 30 * time.Second
	// askMax is how long a node may take to say what it knows of a message.
	askMax = 2 * time.Second
	// carriedMax is how many messages a node remembers.
	carriedMax = 1024
)

// dialer gives up early: another node may have a way.
var dialer = net.Dialer{Timeout: 10 * time.Second}

// Relay is a node that can deliver messages.
type Relay struct {
	Name string `json:"name"`
	Addr string `json:"addr"`
}

// payload is the JSON of wire.DeliverAlert.
type payload struct {
	Receiver Receiver `json:"receiver"`
	Message  Message  `json:"message"`
}

func parsePayload(b []byte) (*payload, error) {
	p := new(payload)
	if err := json.Unmarshal(b, p); err != nil {
		return nil, err
	}
	if !nameSyntax.MatchString(p.Message.ID) || slices.ContainsFunc(p.Message.Alerts, func(i Item) bool {
		return len(i.Problems) == 0 || i.Severity != warning.String() && i.Severity != critical.String()
	}) {
		return nil, errors.New("the request to deliver an alert does not contain a valid alert message (a bug or version mismatch in the sender)")
	}
	return p, p.Receiver.check()
}

// delivery is a message that this node carries, or has delivered.
type delivery struct {
	id     string
	ended  chan struct{}
	result wire.AlertDelivery // Service.mu
}

// Deliver answers wire.DeliverAlert.
func (s *Service) Deliver(ctx context.Context, q *wire.DeliverAlert) (*wire.AlertDelivery, error) {
	if len(q.JSON) == 0 {
		return s.knows(q.ID), nil
	}
	p, err := parsePayload(q.JSON)
	if err != nil {
		return &wire.AlertDelivery{Problem: clip(err.Error())}, nil
	}
	e := s.carry(context.WithoutCancel(ctx), p)
	select {
	case <-e.ended:
		return new(e.result), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *Service) knows(id string) *wire.AlertDelivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id == wire.ProblemNoLeader {
		return new(s.speaks)
	}
	if i := slices.IndexFunc(s.deliveries, func(e *delivery) bool { return e.id == id }); i >= 0 {
		return new(s.deliveries[i].result)
	}
	return &wire.AlertDelivery{}
}

// carry begins to deliver a message, unless that is under way or done.
func (s *Service) carry(ctx context.Context, p *payload) *delivery {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.deliveries, func(e *delivery) bool { return e.id == p.Message.ID }); i >= 0 {
		return s.deliveries[i]
	}
	e := &delivery{id: p.Message.ID, ended: make(chan struct{}), result: wire.AlertDelivery{UnderWay: true}}
	s.deliveries = append(s.deliveries[max(0, len(s.deliveries)+1-carriedMax):], e)
	go func() {
		defer close(e.ended)
		done, err := s.send(ctx, &p.Receiver, &p.Message)
		s.mu.Lock()
		defer s.mu.Unlock()
		if e.result = (wire.AlertDelivery{Done: done}); err != nil {
			e.result.Problem = clip(err.Error())
		}
		s.tries[Try{p.Receiver.Name, done}]++
		if !done || p.Receiver.Kind == Heartbeat {
			s.deliveries = slices.DeleteFunc(s.deliveries, func(o *delivery) bool { return o == e })
		}
	}()
	return e
}

// send tells whether a receiver has taken a message.
func (n *Node) send(ctx context.Context, r *Receiver, m *Message) (done bool, err error) {
	cred, err := r.Unseal(n.Secret())
	switch {
	case err != nil:
	case r.Kind == Mail:
		return sendFitting(r, m, func(m *Message) (bool, error) { return sendMail(ctx, r, cred, m) })
	case r.Kind == Webhook:
		return sendFitting(r, m, func(m *Message) (bool, error) {
			err := sendHTTP(ctx, r, cred, m)
			return err == nil, err
		})
	case r.Kind == Program:
		err = n.runProgram(ctx, r.Program, m)
	default:
		err = sendHTTP(ctx, r, cred, m)
	}
	return err == nil, err
}

// runProgram runs only what the owner of this machine has put there: to administer the cluster is
// not to be root on its nodes.
func (n *Node) runProgram(ctx context.Context, name string, m *Message) error {
	if n.ConfigFile == "" {
		return errors.New("cannot find the alert program: the node has no configuration file, and therefore no alert.d directory")
	}
	dir, err := filepath.Abs(filepath.Join(filepath.Dir(n.ConfigFile), ProgramsDir))
	file := filepath.Join(dir, name)
	if err := cmp.Or(err, program.Guarded(dir), program.Guarded(file)); err != nil {
		return err
	}
	if err := program.Run(ctx, sendMax, m.json(), file, m.Status(), m.Subject()); err != nil {
		return receiverFailed(err)
	}
	return nil
}

// answer is a relay's state of a message.
type answer struct {
	Relay
	wire.AlertDelivery
	err error
}

// canvass asks all relays concurrently.
func canvass(ctx context.Context, c state.Asker, relays []Relay, id string) []answer {
	ctx, cancel := context.WithTimeout(ctx, askMax)
	defer cancel()
	all := make([]answer, len(relays))
	var wg sync.WaitGroup
	for i := range all {
		a := &all[i]
		a.Relay = relays[i]
		wg.Go(func() { a.err = c.Ask(ctx, a.Addr, &wire.DeliverAlert{ID: id}, &a.AlertDelivery) })
	}
	wg.Wait()
	return all
}

// Result is what came of a message.
type Result struct {
	Receiver  string `json:"receiver"`
	Delivered bool   `json:"delivered"`
	Node      string `json:"node"` // that delivered it, or failed first
	Problem   string `json:"problem,omitempty"`
}

// dispatch tries one relay after the other, starting with one that already has the message. It skips a relay that does
// not respond, because that relay would deliver the message when it recovers.
func dispatch(ctx context.Context, c state.Asker, relays []Relay, p *payload) Result {
	all := canvass(ctx, c, relays, p.Message.ID)
	if i := slices.IndexFunc(all, func(a answer) bool { return a.err == nil && (a.Done || a.UnderWay) }); i > 0 {
		all[0], all[i] = all[i], all[0]
	}
	var failed, silent Result
	for _, a := range all {
		if a.err == nil {
			a = handOver(ctx, c, a.Relay, p)
		}
		switch r := (Result{p.Receiver.Name, a.Done, a.Name, a.Problem}); {
		case a.err != nil:
			silent = cmp.Or(silent, Result{r.Receiver, false, a.Name, clip(a.err.Error())})
		case a.Done, isRejected(a.Problem), deferral(a.Problem) > 0: // another node would get the same answer
			return r
		default:
			failed = cmp.Or(failed, r)
		}
	}
	return cmp.Or(failed, silent)
}

// handOver gives a message to a relay, and waits while that relay is delivering it.
func handOver(ctx context.Context, c state.Asker, to Relay, p *payload) answer {
	for {
		a := answer{Relay: to}
		attempt, cancel := context.WithTimeout(ctx, sendMax+2*askMax)
		a.err = c.Ask(attempt, to.Addr, &wire.DeliverAlert{ID: p.Message.ID, JSON: encode(p)}, &a.AlertDelivery)
		timedOut := attempt.Err() != nil
		if cancel(); a.err == nil || !timedOut {
			return a
		}
		switch now := canvass(ctx, c, []Relay{to}, p.Message.ID)[0]; {
		case now.err == nil && now.Done:
			return now
		case now.err != nil || !now.UnderWay:
			return a
		}
	}
}

// blank is how all messages of a node begin.
func (s *Settings) blank(cluster, node string, now time.Time) Message {
	return Message{ID: rand.Text(), Cluster: cmp.Or(s.Name, fmt.Sprintf("%.8s", cluster)), Node: node, Time: now.UTC().Truncate(time.Second)}
}

// Test sends a message that says nothing, the way that alerts go. from is who asks for it.
func (c *Config) Test(ctx context.Context, by state.Asker, relays []Relay, r *Receiver, cluster, from string) Result {
	m := c.Settings.blank(cluster, from, time.Now())
	m.Test = true
	return dispatch(ctx, by, relays, &payload{*r, m})
}
