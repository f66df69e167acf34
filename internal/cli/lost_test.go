package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// lossLeader is a tierLeader that has the record of a loss.
type lossLeader struct {
	tierLeader
	loss ashlar.Loss
}

func (l *lossLeader) Call(_ context.Context, _, reply wire.Message) error {
	reply.(*wire.LossReply).Loss = l.loss
	return nil
}

func TestForgettingALossNeedsForceIfItMayDeleteShards(t *testing.T) {
	for _, x := range []struct {
		tier    ashlar.TierStatus
		group   ashlar.LostGroup
		refused bool
	}{
		{hddTier, ashlar.LostGroup{ID: 1}, true},
		{hddTier, ashlar.LostGroup{ID: 1, Older: 2}, false},
		{ashlar.TierStatus{}, ashlar.LostGroup{ID: 1}, false},
	} {
		l := &lossLeader{tierLeader{tiers: []ashlar.TierStatus{x.tier}}, ashlar.Loss{ID: 1, Accepted: true, Groups: []ashlar.LostGroup{x.group}}}
		conn, err := routedEnv{route: l}.connect()
		if err != nil {
			t.Fatal(err)
		}
		err = checkNoShardsOfLoss(t.Context(), conn, 1)
		if (err != nil) != x.refused || x.refused && !strings.Contains(err.Error(), "permanently deletes the cold tier's shards") {
			t.Errorf("%+v: %v", x, err)
		}
	}
}
