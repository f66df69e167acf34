package chunkserver

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var errNoRole = ashlar.E("chunkserver", ashlar.NotReady, "", errors.New("the node has no chunkserver role"))

// ServeWithoutRole is for a node that is no chunkserver. The node may have been one, and callers with an
// older placement must retry. Without a handler, they would conclude that the operation is unsupported.
func ServeWithoutRole(h Handlers) {
	for _, m := range slices.Concat(clientRequests, []wire.Message{&wire.OfferReplica{}}) {
		h.Handle(m.Kind(), func(context.Context, *rpc.Request) (wire.Message, error) { return nil, errNoRole })
		h.Allow(m.Kind(), func(*rpc.Request) error { return errNoRole })
	}
}
