// Package leadertest provides a leader in memory, for the tests of features.
package leadertest

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/clock/clocktest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Leader is a leader.Leader without Raft, sessions or other nodes. The methods that need those panic.
type Leader struct {
	leader.Leader
	// Env is the environment of all transactions.
	Env meta.Env

	t     *testing.T
	term  leader.Term
	wg    sync.WaitGroup
	mu    sync.Mutex
	store metatest.Mem
}

// New returns the leader of a cluster that has the default pool. Its term ends with the test.
func New(t *testing.T) *Leader {
	l := &Leader{t: t, Env: meta.Env{Now: 1, Opens: metatest.Opens{}, Placer: metatest.Groups(1)}, term: leader.Term{
		Context: t.Context(), Number: 1, Began: clocktest.Bubble.Now(), Tick: time.Second,
		Clock: clocktest.Bubble, ClusterTime: clocktest.Bubble.Wall, Log: slog.New(slog.DiscardHandler), Wakeups: new(leader.Wakeups),
	}}
	t.Cleanup(l.wg.Wait)
	l.MustChange(func(tx meta.Tx) error { return placement.CreateDefaultPool(tx, 1, false) })
	return l
}

// MustChange commits a transaction, or fails the test.
func (l *Leader) MustChange(f func(meta.Tx) error) {
	l.t.Helper()
	if err := l.Change(l.term.Context, func(tx meta.Tx, _ *meta.Env) (string, error) { return "", f(tx) }); err != nil {
		l.t.Fatal(err)
	}
}

// Do evaluates an operation on the namespace as root, or fails the test.
func (l *Leader) Do(request wire.Message) (reply wire.Message) {
	l.t.Helper()
	l.MustChange(func(tx meta.Tx) (err error) {
		env := &namespace.Env{Now: l.Env.Now, Opens: l.Env.Opens, Placer: l.Env.Placer, Sealed: l.Env.Sealed, TrashRetention: l.Env.TrashRetention}
		reply, _, _, err = meta.Namespace.Evaluate(tx, env, &namespace.Call{Cred: &ashlar.Cred{}, Body: request})
		return err
	})
	return reply
}

func (l *Leader) Term() *leader.Term { return &l.term }

func (l *Leader) Read(f func(meta.Tx) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return f(&l.store)
}

func (l *Leader) Change(_ context.Context, f leader.Transaction) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.store.Discard()
	_, err := f(&l.store, &l.Env)
	if err == nil {
		l.store.Commit()
	}
	return err
}

func (l *Leader) ChangeCached(ctx context.Context, f leader.Transaction) error {
	return l.Change(ctx, f)
}

func (l *Leader) Placement() (*placement.View, error) { return leader.Query(l, placement.Load) }

// Facts implements leader.Leader. No chunkserver has reported.
func (l *Leader) Facts(*placement.View) *placement.Facts { return &placement.Facts{} }

func (l *Leader) Wait(ctx context.Context, ch <-chan struct{}, d time.Duration) error {
	clock.SleepOr(ctx, l.term.Clock, d, ch)
	return ctx.Err()
}

func (l *Leader) Go(f func()) bool {
	l.wg.Go(f)
	return true
}
