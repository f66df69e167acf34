package master

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// table is the operation table. It has every request to the leader, except the operations on files,
// objects and locks, which leaderCore.operation dispatches.
type table map[wire.Kind]*leader.Operation

func newTable(features []leader.Feature) table {
	t := table{}
	for _, f := range features {
		for _, op := range f.Operations {
			if t[op.Request.Kind()] != nil {
				panic(fmt.Sprintf("master: two features declare %T", op.Request))
			}
			t[op.Request.Kind()] = &op
		}
	}
	return t
}

func (t table) apply(tx meta.Tx, now int64, body wire.Message) (wire.Message, string, error) {
	op := t[body.Kind()]
	if op == nil || op.Apply == nil {
		return nil, "", ashlar.E("operation", ashlar.Unsupported, "", nil)
	}
	note, err := op.Apply(tx, now, body)
	if err != nil {
		return nil, "", err
	}
	return &wire.Empty{}, note, nil
}

// serveAlone serves a request outside of a session.
func (l *leaderCore) serveAlone(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	op := l.table[r.Msg.Kind()]
	if op.NodesOnly {
		if err := nodeOnly(r); err != nil {
			return nil, err
		}
	}
	if err := l.requireCapability(ctx, op, r.Peer, r.Msg); err != nil {
		return nil, err
	}
	return op.Serve(ctx, r)
}

// serveInSession serves a session's operation that has a row in the table.
func (l *leaderCore) serveInSession(ctx context.Context, op *leader.Operation, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	if err := l.requireCapability(ctx, op, by, o.Body); err != nil {
		return nil, err
	}
	if op.InSession != nil {
		return op.InSession(ctx, by, o)
	}
	return l.Evaluate(ctx, by, o, nil)
}

func (l *leaderCore) requireCapability(ctx context.Context, op *leader.Operation, by *rpc.Peer, request wire.Message) error {
	if op.Needs == nil || op.Needs(request) == 0 {
		return nil
	}
	return l.features.releases.Require(ctx, by, op.Needs(request))
}

func (l *leaderCore) Evaluate(ctx context.Context, by *rpc.Peer, o *wire.Operation, adjust func(*meta.Env)) (wire.Message, error) {
	if !wire.Changes(o.Body) {
		return l.read(ctx, o)
	}
	op := l.table[o.Body.Kind()]
	reply, err := l.evaluatedAs(ctx, o, func(o *wire.Operation) *request {
		r := l.request(o)
		eval := r.eval
		r.eval = func(tx *layered, env *meta.Env) (wire.Message, string, error) {
			env = new(*env) // the whole batch shares env
			env.Sender = by.Build.Capability
			if adjust != nil {
				adjust(env)
			}
			addEvents := op.Audit(audit.ForS3Client(l.info.Events(tx, by), &by.Principal, o), &by.Principal, o)
			reply, note, err := eval(tx, env)
			// A retry gets the stored result and no note, so its events are not added twice (I-3).
			if err == nil && note != "" {
				err = addEvents(reply) // it fails only with Corrupt, which rolls the change back
			}
			return reply, note, err
		}
		return r
	})
	if err == nil && op.Wakes != nil {
		op.Wakes.Notify()
	}
	return reply, err
}
