package chunkserver

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// measureTime is the time after which the primary answers a MeasureSpace with the chains that it has measured.
const measureTime = time.Second

func (s *Server) handleMeasureSpace(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.MeasureSpace)
	return s.runCommand(ctx, command{m, 0, m.Group, m.Epoch, m.Term}, nil, func(ctx context.Context, t *replica) (wire.Message, error) {
		return chunkstore.MeasureSpace(ctx, t.d.store, m.Group, m.Layers, measureTime)
	})
}
