package admin

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Event is a change of configuration, or something that happened to the cluster. Its texts hold
// whatever users liked: see ashlar.Escaped.
type Event struct {
	// Number is one above that of the event before. It orders them; Time is by the clock of the
	// master that led, in Term.
	Number uint64    `json:"number"`
	Time   time.Time `json:"time"`
	Term   uint64    `json:"term"`

	Kind    string `json:"kind"` // one of EventKinds
	Subject string `json:"subject"`
	What    string `json:"what"` // for people, as is Cause
	Cause   string `json:"cause,omitempty"`
	// Group is the first of the placement groups concerned, and Epoch its epoch. Of a floating
	// address Epoch is its turn.
	Group ashlar.PGID  `json:"group,omitempty"`
	Epoch ashlar.Epoch `json:"epoch,omitempty"`

	// Key is by which it was done: a key's name, "node:NAME" or "secret"; "" if the cluster did it.
	Key   string `json:"key,omitempty"`
	KeyID string `json:"key_id,omitempty"`
	// Addr is where the connection came from. Host and Command are what the client said of itself.
	Addr    string `json:"address,omitempty"`
	Host    string `json:"host,omitempty"`
	Command string `json:"command,omitempty"`
}

// EventKinds returns what events can be about.
func EventKinds() []string { return wire.EventKinds() }

// EventQuery selects events. The zero EventQuery selects all that are kept.
type EventQuery struct {
	After uint64 // only those of a higher Number
	Since time.Time
	Key   string // Event.Key or KeyID
	Kinds []string
	// Follow goes on with events as they come, whoever leads, until the context ends.
	Follow bool
}

// Events yields the event log, oldest first. It stops after an error. The caller must have the
// right to administer.
func (c *Conn) Events(ctx context.Context, q EventQuery) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		m := wire.ListEvents{After: q.After, Key: wire.Clip(q.Key, wire.EventTextMax), Kinds: q.Kinds, Since: math.MinInt64}
		if !q.Since.IsZero() {
			m.Since = int64(q.Since.Sub(time.Unix(0, 0))) // saturates, whereas UnixNano overflows
		}
		for {
			call := c.wire().Call
			if m.Wait { // a follower outlasts any time without a leader
				call = c.wire().Watch
			}
			var page wire.EventsPage
			err := call(ctx, new(m), &page)
			if errors.Is(err, ashlar.Unsupported) {
				err = fmt.Errorf("the master that leads is of a release without events: %w", err)
			}
			if err != nil {
				yield(Event{}, err)
				return
			}
			for i := range page.Events {
				if !yield(eventOf(&page.Events[i]), nil) {
					return
				}
			}
			if !page.More && !q.Follow {
				return
			}
			m.After, m.Wait = page.Last, !page.More
		}
	}
}

func eventOf(e *wire.Event) Event {
	out := Event{
		Number: e.Number, Time: time.Unix(0, e.Time).UTC(), Term: e.Term,
		Kind: e.Kind, Subject: e.Subject, What: e.What, Cause: e.Cause, Group: e.Group, Epoch: e.Epoch,
		Key: e.By.Key, Addr: e.By.Addr, Host: e.By.Host, Command: e.By.Command,
	}
	if e.By.KeyID != 0 {
		out.KeyID = e.By.KeyID.String()
	}
	return out
}
