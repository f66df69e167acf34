package masterconn

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Acting is a session that acts for a tenant.
type Acting struct {
	Gateway ashlar.SessionID
	wire.OnBehalf
}

type actingKey struct{}

// For returns a context under which changes are a tenant's, through whichever floors they pass. No later
// session makes them: the tenant may have had another host between (I-7).
func For(ctx context.Context, a *Acting) context.Context {
	return context.WithValue(ctx, actingKey{}, a)
}

// ActingIn returns what a context was given by For, nil if nothing.
func ActingIn(ctx context.Context) *Acting {
	a, _ := ctx.Value(actingKey{}).(*Acting)
	return a
}
