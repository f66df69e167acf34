package cli

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/chunkserver"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// supervisor is the service manager, if it wants to hear of this process: the protocol of
// sd_notify(3), sd_watchdog_enabled(3).
type supervisor struct {
	conn  net.Conn // nil if it does not
	every time.Duration
	log   *slog.Logger

	mu     sync.Mutex
	joined bool
	last   time.Time // a sign of life was given
}

// supervisorOf finds the service manager in the environment, where no child is to find it.
func supervisorOf(log *slog.Logger) *supervisor {
	s := &supervisor{log: log}
	addr := os.Getenv("NOTIFY_SOCKET")
	if addr == "" {
		return s
	}
	if us, err := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64); err == nil {
		s.every = time.Duration(us) * time.Microsecond / 2
	}
	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(name)
	}
	conn, err := net.Dial("unixgram", addr)
	if err != nil {
		log.Warn("the service manager is not told when this node has joined", "err", err)
		return s
	}
	s.conn = conn
	s.say("STATUS=waiting for a majority of the masters")
	return s
}

func (s *supervisor) say(state string) {
	if _, err := s.conn.Write([]byte(state)); err != nil {
		s.log.Warn("telling the service manager", "err", err)
	}
}

// lives tells that the node tries to keep its place, whether or not the masters answer: without
// them a restart would help nobody.
func (s *supervisor) lives() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && s.every > 0 && time.Since(s.last) >= s.every {
		s.last = time.Now()
		s.say("WATCHDOG=1")
	}
}

// joins tells that the masters have answered, once.
func (s *supervisor) joins() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && !s.joined {
		s.joined = true
		s.say("READY=1\nSTATUS=joined")
	}
}

// supervised is a node's way to the leader on which the service manager hears of it.
type supervised struct {
	chunkserver.Leader
	supervisor *supervisor
}

// Call implements chunkserver.Leader.
func (l supervised) Call(ctx context.Context, req, reply wire.Message) error {
	switch req.(type) {
	case *wire.Register, *wire.ServerRenew, *wire.FindLeader:
		l.supervisor.lives()
	default:
		return l.Leader.Call(ctx, req, reply)
	}
	err := l.Leader.Call(ctx, req, reply)
	if err == nil {
		l.supervisor.joins()
	}
	return err
}

// keepAsking asks for the leader as often as a chunkserver renews its lease, for a node that is none.
func (l supervised) keepAsking(ctx context.Context, every time.Duration) {
	if l.supervisor.conn == nil {
		return
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, stopTimeout)
		_ = l.Call(attempt, new(wire.FindLeader), new(wire.FindLeaderReply)) // asked again
		cancel()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}
