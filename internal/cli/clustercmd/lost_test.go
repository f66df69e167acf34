package clustercmd

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// lossLeader is a leader that has the record of a loss, and perhaps a tier.
type lossLeader struct {
	adminconn.Route // nil: the check uses only Do and Call
	tiers           []report.TierStatus
	loss            report.Loss
}

func (l *lossLeader) Do(_ context.Context, _, reply wire.Message) (err error) {
	reply.(*wire.StatusReply).JSON, err = json.Marshal(report.Status{Pools: []report.PoolStatus{{Name: "default"}}, Tiers: l.tiers})
	return err
}

func (l *lossLeader) Call(_ context.Context, _, reply wire.Message) error {
	reply.(*wire.LossReply).Loss = l.loss
	return nil
}

func TestForgettingALossNeedsForceIfItMayDeleteShards(t *testing.T) {
	tiers := []report.TierStatus{{Pool: "default", State: admin.TierOn, Code: "4+2"}}
	for _, x := range []struct {
		tiers   []report.TierStatus
		group   report.LostGroup
		refused bool
	}{
		{tiers, report.LostGroup{ID: 1}, true},
		{tiers, report.LostGroup{ID: 1, Older: 2}, false},
		{nil, report.LostGroup{ID: 1}, false},
	} {
		l := &lossLeader{tiers: x.tiers, loss: report.Loss{ID: 1, Accepted: true, Groups: []report.LostGroup{x.group}}}
		conn := (*admin.Conn)(adminconn.New(l, adminconn.Options{}))
		err := checkNoShardsOfLoss(t.Context(), conn, 1)
		if (err != nil) != x.refused || x.refused && !strings.Contains(err.Error(), "permanently deletes the cold tier's shards") {
			t.Errorf("%+v: %v", x, err)
		}
	}
}
