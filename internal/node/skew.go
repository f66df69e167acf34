package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// skewWatch is a connection to the leader that compares the local clock with the leader's at each lease
// renewal. Leases do not depend on the time of day, but file times and log timestamps do.
type skewWatch struct {
	chunkserver.Leader
	clock clock.Clock
	log   *slog.Logger
	ahead *atomic.Int64 // receives the skew in nanoseconds
	off   atomic.Bool   // the clock was off at the last comparison
}

// Call implements chunkserver.Leader.
func (s *skewWatch) Call(ctx context.Context, req, reply wire.Message) error {
	err := s.Leader.Call(ctx, req, reply)
	if err != nil {
		return err
	}
	switch r := reply.(type) {
	case *wire.RegisterReply:
		s.compare(r.Time)
	case *wire.ServerRenewReply:
		s.compare(r.Time)
	}
	return nil
}

// compare logs when the skew exceeds the limit, and when it returns below it.
func (s *skewWatch) compare(masters int64) {
	skew := time.Duration(s.clock.Wall() - masters)
	s.ahead.Store(int64(skew))
	off := skew.Abs() > wire.ClockSkewMax
	if s.off.Swap(off) == off {
		return
	}
	if off {
		s.log.Warn("this node's clock differs from the cluster's time; data is safe, but file timestamps will be wrong; check NTP with `chronyc tracking` or `timedatectl`",
			"ahead", skew.Round(time.Second))
		return
	}
	s.log.Info("this node's clock matches the cluster's time again")
}
