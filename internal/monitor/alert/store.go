package alert

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The records that the leader's node writes, all in one commit.
const (
	storedPrefix = "alerted/"
	summaryName  = "alerted/summary"
	piecePrefix  = "alerted/state/" // and a digit: the state in JSON, cut into pieces
)

const (
	pieceMax = 64 << 10
	// stateMax leaves space for the summary in a commit.
	stateMax = 7 * pieceMax
)

// parseState returns a new state for one that can not be read: to repeat is better than to fall silent.
func parseState(b []byte) *alertState {
	s := new(alertState)
	if json.Unmarshal(b, s) != nil || slices.ContainsFunc(s.Alerts, (*alert).malformed) {
		return new(alertState)
	}
	s.stored = s.Clock
	return s
}

func (a *alert) malformed() bool {
	if a == nil {
		return true
	}
	for _, l := range a.Told {
		if l < warning {
			return true
		}
	}
	return false
}

func readState(ctx context.Context, from ashlar.DocumentReader) (*alertState, []ashlar.Document, error) {
	docs, _, err := from.Documents(ctx, storedPrefix)
	return parseState(joinPieces(piecePrefix, docs)), docs, err
}

// joinPieces returns the value that piecesOf has cut.
func joinPieces(prefix string, docs []ashlar.Document) (b []byte) {
	for _, d := range docs {
		if strings.HasPrefix(d.Name, prefix) {
			b = append(b, d.Value...)
		}
	}
	return b
}

// piecesOf splits a value into at most nine records, which replace the pieces among old.
func piecesOf(prefix string, b []byte, old []ashlar.Document) (docs []ashlar.Document) {
	for piece := range slices.Chunk(b, pieceMax) {
		name := fmt.Sprint(prefix, len(docs)+1)
		docs = append(docs, ashlar.Document{Name: name, Version: versionOf(old, name), Value: piece})
	}
	for _, d := range old {
		if strings.HasPrefix(d.Name, prefix) && versionOf(docs, d.Name) == 0 {
			docs = append(docs, ashlar.Document{Name: d.Name, Version: d.Version})
		}
	}
	return docs
}

func readSummary(ctx context.Context, from ashlar.DocumentReader) (s summary, err error) {
	docs, _, err := from.Documents(ctx, summaryName)
	if len(docs) > 0 && json.Unmarshal(docs[0].Value, &s) != nil {
		s = summary{}
	}
	return s, err
}

// documents returns the records that replace old. Of two concurrent writers, one fails.
func (s *alertState) documents(old []ashlar.Document) []ashlar.Document {
	b := encode(s)
	for len(b) > stateMax && s.shrink() {
		b = encode(s)
	}
	summary := ashlar.Document{Name: summaryName, Version: versionOf(old, summaryName), Value: encode(s.summary)}
	return append([]ashlar.Document{summary}, piecesOf(piecePrefix, b, old)...)
}

// shrink gives up the oldest message that is not its receiver's last, or else halves all. It tells
// whether there was anything to give up.
func (s *alertState) shrink() (shrunk bool) {
	if i := slices.IndexFunc(s.Outbox, func(l letter) bool { return s.waiting(l.To) > 1 }); i >= 0 {
		s.drop(i)
		return true
	}
	for i := range s.Outbox {
		if m := &s.Outbox[i].Message; len(m.Alerts) > 1 {
			keep := len(m.Alerts) / 2
			m.Alerts, m.Omitted, shrunk = m.Alerts[:keep], m.Omitted+len(m.Alerts)-keep, true
			m.shorten(0)
		}
	}
	return shrunk
}

// Problems warn of receivers that messages do not reach.
func Problems(ctx context.Context, from ashlar.DocumentReader) (out []wire.Problem, err error) {
	s, err := readSummary(ctx, from)
	if err != nil || len(s.Failing) == 0 {
		return nil, err
	}
	c, err := ReadConfig(ctx, from)
	if err != nil {
		return nil, err
	}
	for _, r := range c.Receivers {
		if why := s.Failing[r.ID]; why != "" {
			out = append(out, wire.Problem{Severity: "warning", Kind: wire.ProblemAlertUndelivered, Subject: r.Name,
				What: fmt.Sprintf("cannot deliver alerts to receiver %s: %s", r.Name, why), Next: "fix or remove the receiver; to test it: ashlar alert test " + r.Name})
		}
	}
	return out, nil
}

// Overview is the displayed state of the alerts. It has no credentials, not even encrypted ones.
type Overview struct {
	Settings  Settings         `json:"settings"`
	Receivers []ReceiverStatus `json:"receivers"`
	Silences  []Silence        `json:"silences"` // with about the time that is left
	Alerts    []Status         `json:"alerts"`
}

// ReceiverStatus is a receiver, and how it does.
type ReceiverStatus struct {
	Receiver
	Waiting int    `json:"waiting"` // messages
	Problem string `json:"problem,omitempty"`
}

// Status is an alert that is not over, as it was last stored.
type Status struct {
	Key   string   `json:"key"`
	State string   `json:"state"` // "pending", "silenced", "told", "flapping" or "ending"
	Kind  string   `json:"kind"`
	What  string   `json:"what"`
	Told  []string `json:"told"` // receivers
}

// Describe asks the masters for an overview.
func Describe(ctx context.Context, from ashlar.DocumentReader) (*Overview, error) {
	c, err := ReadConfig(ctx, from)
	if err != nil {
		return nil, err
	}
	s, _, err := readState(ctx, from)
	if err != nil {
		return nil, err
	}
	o := &Overview{c.Settings, []ReceiverStatus{}, []Silence{}, []Status{}}
	for _, r := range c.Receivers {
		r.Encrypted = nil
		o.Receivers = append(o.Receivers, ReceiverStatus{r, s.waiting(r.ID), s.Failing[r.ID]})
	}
	for _, q := range c.Silences {
		if q.For = seconds(s.left(q) + time.Second - 1); q.For > 0 {
			o.Silences = append(o.Silences, q)
		}
	}
	for _, a := range s.Alerts {
		if a.live() && len(c.Receivers) > 0 { // without any, nobody looks
			o.Alerts = append(o.Alerts, a.status(c))
		}
	}
	return o, nil
}

// Freshen puts the present words for what a problem is in place of those that were stored, as "down for 5s".
func (o *Overview) Freshen(problems []wire.Problem) {
	for _, p := range problems {
		family, _ := familyOf(p.Kind)
		if i := slices.IndexFunc(o.Alerts, func(a Status) bool { return a.Kind == p.Kind && a.Key == keyOf(family, p.Subject) }); i >= 0 {
			o.Alerts[i].What = clip(p.What)
		}
	}
}

func (a *alert) status(c *Config) Status {
	st := Status{Key: a.Key, State: "pending", Kind: a.Cause.Kind, What: a.Cause.What, Told: []string{}}
	for _, r := range c.Receivers {
		if a.Told[r.ID] > 0 {
			st.State, st.Told = "told", append(st.Told, r.Name)
		}
	}
	switch {
	case a.Times > 0:
		st.State = "flapping"
	case !a.Present:
		st.State = "ending"
	case len(a.Since) == 0:
		st.State = "silenced"
	}
	return st
}
