package socket

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// logEvery is the shortest time between two lines of a Log.
const logEvery = 5 * time.Second

// Log tells of what anybody can cause, as often as they like: of refused and failed
// connections. It writes at most one line in 5 s, and how many it left out.
type Log struct {
	log *slog.Logger

	mu      sync.Mutex
	last    time.Time
	dropped int
}

// NewLog returns a Log that writes to l.
func NewLog(l *slog.Logger) *Log { return &Log{log: l} }

// Warn writes a warning.
func (l *Log) Warn(msg string, args ...any) { l.write(slog.LevelWarn, msg, args) }

// Info writes what is no reason to worry.
func (l *Log) Info(msg string, args ...any) { l.write(slog.LevelInfo, msg, args) }

func (l *Log) write(level slog.Level, msg string, args []any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if !l.last.IsZero() && now.Sub(l.last) < logEvery {
		l.dropped++
		return
	}
	if l.dropped > 0 {
		args = append(args, "dropped", l.dropped)
	}
	l.last, l.dropped = now, 0
	l.log.Log(context.Background(), level, msg, args...)
}
