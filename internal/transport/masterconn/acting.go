package masterconn

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Acting is a session that acts for an NFS client.
type Acting struct {
	Gateway ashlar.SessionID
	wire.OnBehalf
}

type actingKey struct{}

// For returns a context whose changes are made for an NFS client. A later session does not retry them,
// because another gateway may have served the client in between (I-7).
func For(ctx context.Context, a *Acting) context.Context {
	return context.WithValue(ctx, actingKey{}, a)
}

// ActingIn returns the Acting that For has stored in a context, or nil.
func ActingIn(ctx context.Context) *Acting {
	a, _ := ctx.Value(actingKey{}).(*Acting)
	return a
}
