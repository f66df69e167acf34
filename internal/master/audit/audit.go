// Package audit writes the events for changes of the configuration, and for failures in the cluster.
// It uses the stored state and not a client's claims, so it covers clients of every release.
//
// It runs inside a transaction, and is as pure as package meta.
package audit

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Rule decides the events of one kind of operation. It is called before the operation is evaluated, and
// may read the old state. If the operation takes effect, after is called with the reply and adds the events.
type Rule func(log event.Log, by *wire.Principal, o *wire.Operation) (after func(reply wire.Message) error)

// None is the Rule for a routine change that has no event.
func None(event.Log, *wire.Principal, *wire.Operation) func(wire.Message) error {
	return func(wire.Message) error { return nil }
}

// Event returns the Rule for a change with one event. describe sees the state before the change.
// It returns an empty event to log nothing.
func Event[M wire.Message](describe func(meta.Tx, M) wire.Event) Rule {
	return func(log event.Log, _ *wire.Principal, o *wire.Operation) func(wire.Message) error {
		e := describe(log.Tx, o.Body.(M))
		return func(wire.Message) error {
			if e.What == "" {
				return nil
			}
			return log.Add(e)
		}
	}
}

// isOwn tells whether a client is part of a node, by the names that all releases give those.
// No key is believed that.
func isOwn(by *wire.Principal, name string) bool {
	role, _, ok := strings.Cut(name, " ")
	return ok && by.Kind != wire.PrincipalKey && (role == "gateway" || role == "nfs" || role == "s3" || role == "schedule" || role == "backup")
}

// What is done to things.
const (
	created = "created"
	changed = "changed"
	deleted = "deleted"
)

// Details lists the settings that an event mentions.
type Details []string

// Addf adds a detail if it applies.
func (d *Details) Addf(applies bool, format string, args ...any) {
	if applies {
		*d = append(*d, fmt.Sprintf(format, args...))
	}
}

// Event returns an event whose text ends with the details.
func (d *Details) Event(kind, subject, what string) wire.Event {
	if len(*d) > 0 {
		what += ": " + strings.Join(*d, ", ")
	}
	return wire.Event{Kind: kind, Subject: subject, What: what}
}

// Verb returns other if it applies, and otherwise "changed".
func Verb(applies bool, other string) string {
	if applies {
		return other
	}
	return changed
}
