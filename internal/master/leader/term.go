package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Term describes one term of a leader. Its fields do not change after the features are loaded.
type Term struct {
	Context context.Context // ends with the term
	Number  uint64
	Leader  string // the name of this master
	Cluster ashlar.ClusterID
	History ashlar.History
	Began   clock.Time

	Tick time.Duration // the usual period of a task
	Dead time.Duration // how long a node may be unresponsive before it is marked down

	Clock clock.Clock
	// ClusterTime returns the time of day on which most masters agree, in nanoseconds since 1970.
	ClusterTime func() int64
	Log         *slog.Logger
	Wakeups     *Wakeups
}

// Wakeups are the signals with which the core and the features wake each other's tasks.
type Wakeups struct {
	Failure      Signal // a session must end immediately: its process has exited, or its key was revoked
	Placement    Signal // a pool, node, disk or replica has changed, or a session has connected, ended or been fenced
	Planning     Signal // the planner starts a round
	Planned      Signal // the planner has completed a round; large clusters have fewer rounds
	Closed       Signal // files were closed
	Volumes      Signal // a volume was erased, or a quota has changed
	LayerChanges Signal // a truncation was logged, and no request waits for it
}

// Events returns the event log of a transaction. by is nil for the cluster's own events.
func (t *Term) Events(tx meta.Tx, by *rpc.Peer) event.Log {
	log := event.Log{Tx: tx, Time: t.ClusterTime(), Term: t.Number}
	if by != nil {
		log.By, log.Source = by.Actor(), event.Administrators
		if h := &by.Principal; h.Kind == wire.PrincipalKey && !h.Admin {
			log.Source = event.Source(h.ID)
		}
	}
	return log
}

// LogFailure logs an error of background work. A transient error is logged only for debugging.
func (t *Term) LogFailure(message string, err error) {
	switch {
	case err == nil || t.Context.Err() != nil:
	case ashlar.KindOf(err).Retryable():
		t.Log.Debug(message, "err", err)
	default:
		t.Log.Warn(message, "err", err)
	}
}

// WithTimeout returns a context that also ends after d, or with the term.
func (t *Term) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stopTimer, stopTerm := t.Clock.AfterFunc(d, cancel), context.AfterFunc(t.Context, cancel)
	return ctx, func() {
		stopTimer()
		stopTerm()
		cancel()
	}
}
