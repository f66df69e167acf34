package masterconn

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/wire"
)

type versionKey struct{}

// WithVersion saves a round trip for an operation that discards a file's data. The caller must know
// the version under a lease.
func WithVersion(ctx context.Context, known wire.Precondition) context.Context {
	return context.WithValue(ctx, versionKey{}, known)
}

// VersionOf returns the argument of WithVersion, or the zero value.
func VersionOf(ctx context.Context) wire.Precondition {
	known, _ := ctx.Value(versionKey{}).(wire.Precondition)
	return known
}

// send makes an attempt at an operation. An operation that discards data names the file's version or the
// leader's position, and is resent if the leader reports another one. An abandoned operation is not resent,
// so it cannot discard later writes (I-7).
func (c *Conn) send(ctx context.Context, v *view, m *wire.Operation, reply wire.Message) error {
	byPosition := wire.UsesPosition(m.Body)
	if _, _, ok := wire.Discards(m.Body); !ok && !byPosition {
		return c.leader.attempt(ctx, v, m, reply)
	}
	var version wire.Precondition
	if !byPosition {
		version = VersionOf(ctx)
	} else if known := v.position.Load(); known != nil && ctx.Err() == nil { // it must predate a cancellation
		version = *known
	}
	for {
		conditional := *m
		conditional.If = new(version)
		err := c.leader.attempt(ctx, v, &conditional, reply)
		current, ok := wire.AsPreconditionFailed(err)
		if !ok || ctx.Err() != nil {
			return err
		}
		if version = current; byPosition {
			v.position.Store(new(current))
		}
	}
}
