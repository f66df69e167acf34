package clustercmd

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lossLeader is a leader that has the record of a loss, and perhaps a tier.
type lossLeader struct {
	adminconn.Route // nil: the check uses only Do and Call
	tiers           []ashlar.TierStatus
	loss            ashlar.Loss
}

func (l *lossLeader) Do(_ context.Context, _, reply wire.Message) (err error) {
	reply.(*wire.StatusReply).JSON, err = json.Marshal(ashlar.Status{Pools: []ashlar.PoolStatus{{Name: "default"}}, Tiers: l.tiers})
	return err
}

func (l *lossLeader) Call(_ context.Context, _, reply wire.Message) error {
	reply.(*wire.LossReply).Loss = l.loss
	return nil
}

func TestForgettingALossNeedsForceIfItMayDeleteShards(t *testing.T) {
	tiers := []ashlar.TierStatus{{Pool: "default", State: admin.TierOn, Code: "4+2"}}
	for _, x := range []struct {
		tiers   []ashlar.TierStatus
		group   ashlar.LostGroup
		refused bool
	}{
		{tiers, ashlar.LostGroup{ID: 1}, true},
		{tiers, ashlar.LostGroup{ID: 1, Older: 2}, false},
		{nil, ashlar.LostGroup{ID: 1}, false},
	} {
		l := &lossLeader{tiers: x.tiers, loss: ashlar.Loss{ID: 1, Accepted: true, Groups: []ashlar.LostGroup{x.group}}}
		conn := (*admin.Conn)(adminconn.New(l, adminconn.Options{}))
		err := checkNoShardsOfLoss(t.Context(), conn, 1)
		if (err != nil) != x.refused || x.refused && !strings.Contains(err.Error(), "permanently deletes the cold tier's shards") {
			t.Errorf("%+v: %v", x, err)
		}
	}
}
