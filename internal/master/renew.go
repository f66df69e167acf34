package master

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// renewEpoch serves wire.RenewEpoch.
func (l *leaderCore) renewEpoch(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.RenewEpoch)
	node, err := l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	return &wire.Empty{}, l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		return fmt.Sprintf("pg %d: epoch %d is renewed", q.Group, q.Epoch), placement.RenewEpoch(tx, env.Now, node, q.Group, q.Epoch)
	})
}
