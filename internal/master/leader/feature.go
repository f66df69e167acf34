package leader

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Feature is everything that a feature adds to the leader. All fields are optional.
type Feature struct {
	Operations []Operation
	Tasks      []Task
	// Load reads the feature's state before the term begins. If it fails, another master takes over.
	Load func(meta.Tx) error
	// Status collects the feature's facts for `ashlar status`.
	Status func(meta.Tx, *status.Facts) error
}

// Operation is a row of the operation table. It declares how the leader serves one kind of request.
//
// A request arrives either alone, or inside a session's [wire.Operation]. The session makes a change
// take effect exactly once (I-3). Package rights checks both before the table is consulted.
type Operation struct {
	// Request is an empty message of the kind.
	Request wire.Message
	// Needs returns the capability that a request requires, or 0. The leader activates it first, and
	// refuses the request if a node lacks it.
	Needs func(wire.Message) wire.Capability

	// Serve handles the request when it arrives alone. It adds its own events.
	Serve rpc.Handler
	// NodesOnly restricts Serve to the cluster's nodes.
	NodesOnly bool

	// InSession handles the request inside a session. The default is [Leader.Evaluate].
	InSession SessionHandler
	// Apply evaluates a session's change that package meta does not know. It must write nothing if it fails.
	Apply Applier
	// Audit adds the events of a session's change, in the same transaction. Every change needs a rule.
	Audit audit.Rule
	// Wakes is notified when [Leader.Evaluate] has made the change.
	Wakes *Signal
}

// SessionHandler serves an operation of a live session.
type SessionHandler func(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error)

// Applier evaluates a change at an operation time. The note goes into the Raft log.
type Applier func(tx meta.Tx, now int64, request wire.Message) (note string, err error)

// Apply returns the Applier for requests of type M.
func Apply[M wire.Message](f func(tx meta.Tx, now int64, request M) (string, error)) Applier {
	return func(tx meta.Tx, now int64, request wire.Message) (string, error) { return f(tx, now, request.(M)) }
}

// Anywhere returns the row for a request that is served in the same way alone and inside a session.
func Anywhere(request wire.Message, serve rpc.Handler) Operation {
	return Operation{Request: request, Serve: serve, InSession: func(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
		return serve(ctx, &rpc.Request{Peer: by, Msg: o.Body})
	}}
}
