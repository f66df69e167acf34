package alert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// kept is Node.File: whom to tell that there is no leader, and whether that was done.
type kept struct {
	Cluster string            `json:"cluster"`
	Config  []ashlar.Document `json:"config"`
	State   json.RawMessage   `json:"state"`
}

// recall reads the file. Without it the node has nobody to tell until a leader has answered.
func (s *Service) recall() {
	var k kept
	b, err := os.ReadFile(s.node.File)
	if err == nil {
		err = json.Unmarshal(b, &k)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.node.Logger.Warn("cannot read the saved alert receivers: this node sends no alerts until it reaches a leader", "file", s.node.File, "err", err)
	}
	if err != nil || k.Cluster != s.node.ClusterID {
		k = kept{}
	}
	s.conf, s.alone = configOf(k.Config), newDesk(parseState(k.State))
}

// keepFile writes the file in the background: a disk that is full or does not answer may be just
// what is to be told.
func (s *Service) keepFile() (stop func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		var b []byte
		for again, open := (<-chan time.Time)(nil), true; ; {
			select {
			case <-again:
			case b, open = <-s.keep:
			}
			if again = nil; !open {
				return
			}
			if err := config.WriteFile(s.node.File, b, 0o600); err != nil {
				s.node.Logger.Warn("cannot save the alert receivers: after a restart, this node may be unable to report a missing leader", "err", err)
				again = time.After(retryMax)
			}
		}
	}()
	return func() {
		close(s.keep)
		select {
		case <-done:
		case <-time.After(time.Second):
		}
	}
}

// refresh asks the leader for what every node has to know.
func (s *Service) refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, max(s.conf.Settings.lookEvery(), time.Second))
	defer cancel()
	c, err := ReadConfig(ctx, s.node.Cluster)
	if err == nil {
		err = c.loadBundles(ctx, s.node.Cluster, s.conf)
	}
	if err != nil {
		return err
	}
	sum, err := readSummary(ctx, s.node.Cluster)
	if err != nil {
		return err
	}
	d := s.alone
	d.changed = d.changed || !reflect.DeepEqual(c.docs, s.conf.docs) || !slices.Equal(sum.Relays, d.Relays)
	for _, q := range c.Silences {
		d.changed = d.changed || (sum.left(q) > 0) != (d.left(q) > 0)
	}
	s.conf, d.Relays, d.Left = c, sum.Relays, sum.Left
	return nil
}

// standAlone is every node's round: it says that no leader answers, or that its own, though it
// answers, fails with err.
func (s *Service) standAlone(ctx context.Context, answers bool, err error) {
	d, look := s.alone, new(Look)
	if err != nil && len(s.conf.Receivers) > 0 && !s.yields(ctx) {
		p := s.node.Cluster.Leaderless(ctx)
		if answers {
			p.What, p.Next = fmt.Sprintf("this node is the leader, but cannot evaluate alerts: %v", err), "check the node's log and run: ashlar status"
		}
		p.What = fmt.Sprintf("%s reports: %s", s.node.Name, p.What)
		look.Problems = []wire.Problem{p}
	}
	left := maps.Clone(d.Left)
	if s.decide(d, look); answers {
		d.Left = left // the leader counts
	}
	a := d.find(wire.ProblemNoLeader)
	s.mu.Lock()
	s.speaks = wire.AlertDelivery{UnderWay: a.live(), Done: a.live() && len(a.Told) > 0}
	s.mu.Unlock()
	if d.dirty(&s.conf.Settings) {
		select {
		case <-s.keep: // overtaken
		default:
		}
		s.keep <- encode(kept{s.node.ClusterID, s.conf.docs, encode(d.alertState)})
		d.changed, d.stored = false, d.Clock
	}
	s.post(ctx, d)
}

// yields reports whether another node announces that there is no leader. That is a node that has already done so, or
// the first by name of the relays that are about to.
func (s *Service) yields(ctx context.Context) bool {
	if s.knows(wire.ProblemNoLeader).Done {
		return false
	}
	others := s.others(s.alone)
	relay := len(others) < len(s.alone.Relays)
	return slices.ContainsFunc(canvass(ctx, s.node.Cluster, others, wire.ProblemNoLeader), func(a answer) bool {
		return a.err == nil && (a.Done || a.UnderWay && (!relay || a.Name < s.node.Name))
	})
}
