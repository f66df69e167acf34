package admin

import (
	"context"
	"iter"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Event is an entry in the event log, which is the cluster's audit log. It records a configuration
// change or a change of state. Its text fields can contain arbitrary user input, so print them with
// [ashlar.Escaped].
type Event struct {
	Number uint64    `json:"number"` // position in the log, without gaps
	Time   time.Time `json:"time"`   // on the leader's clock
	Term   uint64    `json:"term"`   // Raft term of that leader

	Kind    string `json:"kind"`            // one of EventKinds
	Subject string `json:"subject"`         // name of the affected object
	What    string `json:"what"`            // human-readable description
	Cause   string `json:"cause,omitempty"` // human-readable reason
	// Group is the first affected placement group.
	Group ashlar.PGID `json:"group,omitempty"`
	// Epoch is the epoch of Group, or the ownership epoch of a floating address.
	Epoch ashlar.Epoch `json:"epoch,omitempty"`

	// Key is the name of the key that made the change, "node:NAME" or "secret". It is empty if the
	// cluster acted automatically.
	Key     string `json:"key,omitempty"`
	KeyID   string `json:"key_id,omitempty"`  // ID of that key
	Addr    string `json:"address,omitempty"` // source address of the connection
	Host    string `json:"host,omitempty"`    // reported by the client, not verified
	Command string `json:"command,omitempty"` // reported by the client, not verified
}

// EventKinds returns the values of Event.Kind.
func EventKinds() []string { return wire.EventKinds() }

// EventQuery selects events. The zero value selects all retained events.
type EventQuery struct {
	After uint64    // only events with a higher Number
	Since time.Time // only events from this time on
	Key   string    // only events with this Key or KeyID
	Kinds []string  // only events of these kinds
	// Follow waits for new events, also across leader elections, until the context ends.
	Follow bool
}

// Events returns an iterator over the event log, oldest first. The iteration stops after an error.
// The caller must be an administrator.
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
			if err := call(ctx, new(m), &page); err != nil {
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
