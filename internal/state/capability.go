package state

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ActiveCapability returns the cluster's active capability, or 0 if the leader is too old to report it.
// call sends a request outside a session.
func ActiveCapability(ctx context.Context, call Do) (wire.Capability, error) {
	var active wire.ActiveCapability
	err := call(ctx, &wire.GetCapability{}, &active)
	if errors.Is(err, ashlar.Unsupported) || errors.Is(err, ashlar.Auth) { // some leaders report it only to nodes
		return 0, nil
	}
	return active.Capability, err
}
