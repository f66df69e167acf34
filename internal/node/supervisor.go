package node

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

// supervisor notifies the service manager of the state of this process. See sd_notify(3) and
// sd_watchdog_enabled(3).
type supervisor struct {
	conn  net.Conn      // nil without a service manager
	every time.Duration // between watchdog notifications; 0 for none
	log   *slog.Logger

	mu     sync.Mutex
	joined bool
	last   time.Time // of the last watchdog notification
}

// supervisorOf connects to the service manager that the environment names. It unsets the variables, so
// that child processes do not inherit them.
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
		log.Warn("cannot connect to the service manager; it will not be notified when this node is ready", "err", err)
		return s
	}
	s.conn = conn
	s.notify("STATUS=waiting for a majority of the masters")
	return s
}

func (s *supervisor) notify(state string) {
	if _, err := s.conn.Write([]byte(state)); err != nil {
		s.log.Warn("cannot send the node's status to the service manager", "err", err)
	}
}

// alive resets the watchdog. It is called whether or not the masters respond, because a restart does not
// help while they are unreachable.
func (s *supervisor) alive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && s.every > 0 && time.Since(s.last) >= s.every {
		s.last = time.Now()
		s.notify("WATCHDOG=1")
	}
}

// ready reports, once, that the masters have responded.
func (s *supervisor) ready() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conn != nil && !s.joined {
		s.joined = true
		s.notify("READY=1\nSTATUS=joined")
	}
}

// supervise makes a chunkserver reset the watchdog at each attempt to register or to renew its lease.
func (s *supervisor) supervise(c *chunkserver.Config) {
	c.Leader = supervised{c.Leader, s}
	c.Registering = s.alive // an attempt can fail before it sends wire.Register
}

// supervised is a connection to the leader that notifies the supervisor at each registration and lease
// renewal.
type supervised struct {
	chunkserver.Leader
	supervisor *supervisor
}

func (l supervised) Call(ctx context.Context, req, reply wire.Message) error {
	switch req.(type) {
	case *wire.Register, *wire.ServerRenew, *wire.FindLeader:
		l.supervisor.alive()
	default:
		return l.Leader.Call(ctx, req, reply)
	}
	err := l.Leader.Call(ctx, req, reply)
	if err == nil {
		l.supervisor.ready()
	}
	return err
}

// pollLeader replaces the lease renewals on a node without a chunkserver, so that the supervisor is still
// notified.
func (l supervised) pollLeader(ctx context.Context, every time.Duration) {
	if l.supervisor.conn == nil {
		return
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, stopTimeout)
		_ = l.Call(attempt, new(wire.FindLeader), new(wire.FindLeaderReply)) // the next tick retries
		cancel()
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}
