package leader

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
)

const (
	// FailingAfter is how long all steps of a task must fail before that is a health problem.
	FailingAfter = time.Minute
	// backoffMax is the longest extra pause after a failed step. It is short, because a step that fails for
	// one volume or group still makes progress for the others.
	backoffMax = time.Second
	// readyEvery is how often a due task checks whether the leader is ready.
	readyEvery = 100 * time.Millisecond
)

// Task is background work of the leader. Each task has its own goroutine, so it cannot delay the others.
type Task struct {
	// Name completes the sentence "The leader cannot ...".
	Name string
	// Every is the pause between two steps. The default is [Term.Tick].
	Every time.Duration
	// Wake, unless nil, ends a pause early. See [Signal.Subscribe].
	Wake <-chan struct{}
	Step Step
}

// Step does the work that is due, or a part of it. If it reports more work, the next step follows immediately.
type Step func(context.Context) (more bool, err error)

// Pass returns the Step for a function that always does all its work.
func Pass(f func(context.Context) error) Step {
	return func(ctx context.Context) (bool, error) { return false, f(ctx) }
}

// AfterPlanning returns a task that examines all placement groups. It runs after each round of the
// planner, whose pace suits the size of the cluster.
func AfterPlanning(t *Term, name string, pass func(context.Context) error) Task {
	return Task{Name: name, Every: 20 * t.Tick, Wake: t.Wakeups.Planned.Subscribe(), Step: Pass(pass)}
}

// Batches returns a Step that commits one batch while the store has keys of a kind. An idle step only reads.
func Batches(l Leader, kind key.Kind, note string, batch func(meta.Tx, *meta.Env) (more bool, err error)) Step {
	return func(ctx context.Context) (bool, error) {
		found, err := Query(l, func(tx meta.Tx) (found bool, _ error) {
			lo, hi := key.Range(key.VolumePartition, kind)
			tx.Scan(lo, hi, func(_, _ []byte) bool { found = true; return false })
			return found, nil
		})
		if err != nil || !found {
			return false, err
		}
		var more bool
		err = l.Change(ctx, func(tx meta.Tx, env *meta.Env) (_ string, err error) {
			more, err = batch(tx, env)
			return note, err
		})
		return err == nil && more, err
	}
}

// Runner runs the tasks of one term, and tracks their failures.
type Runner struct {
	Leader Leader
	// Ready reports whether the cluster is initialized and the leader's lease is valid.
	Ready func() bool

	mu      sync.Mutex
	failing map[string]status.FailingTask // by name
}

// Start runs a task until the term ends.
func (r *Runner) Start(t Task) { r.Leader.Go(func() { r.run(t) }) }

func (r *Runner) run(t Task) {
	term := r.Leader.Term()
	ctx, every := term.Context, cmp.Or(t.Every, term.Tick)
	retry := backoff.Backoff{Min: RetryPause, Max: backoffMax}
	for pause := min(every, readyEvery); ctx.Err() == nil; {
		if pause > 0 && r.Leader.Wait(ctx, t.Wake, pause) != nil {
			return
		}
		if !r.Ready() {
			pause = readyEvery // the step stays due
			continue
		}
		more, err := t.Step(ctx)
		r.Record(t.Name, err)
		switch pause = every; {
		case err == nil:
			if retry.Reset(); more {
				pause = 0
			}
		case !ashlar.KindOf(err).Retryable():
			// Signals do not end this pause, so a lasting error cannot cause a busy loop.
			retry.Wait(ctx, term.Clock)
		}
	}
}

// Record tracks the result of a step. It logs a lasting failure once a minute.
// Loops outside the runner call it too.
func (r *Runner) Record(name string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.failing, name)
		return
	}
	term := r.Leader.Term()
	now := term.Clock.Now()
	f, again := r.failing[name]
	if !again {
		f = status.FailingTask{Name: name, Since: now}
		term.LogFailure("cannot "+name, err)
	} else if now.Sub(f.Since)/FailingAfter != f.Last.Sub(f.Since)/FailingAfter {
		term.Log.Warn("cannot "+name, "err", err, "for", now.Sub(f.Since).Round(time.Second))
	}
	f.Last, f.Err = now, err
	if r.failing == nil {
		r.failing = map[string]status.FailingTask{}
	}
	r.failing[name] = f
}

// Failing returns the tasks whose steps have all failed for at least [FailingAfter], sorted by name.
func (r *Runner) Failing() (tasks []status.FailingTask) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.failing)) {
		if f := r.failing[name]; f.Last.Sub(f.Since) >= FailingAfter {
			tasks = append(tasks, f)
		}
	}
	return tasks
}
