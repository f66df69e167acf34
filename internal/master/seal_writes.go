package master

import (
	"context"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// checkWrite serves wire.CheckWrite.
func (l *lead) checkWrite(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	return queryConfirmed(ctx, l, func(tx meta.Tx) (wire.Message, error) {
		return namespace.CheckWrite(tx, r.Msg.(*wire.CheckWrite))
	})
}
