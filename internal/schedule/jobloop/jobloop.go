// Package jobloop runs recurring jobs that are defined by configuration records, such as snapshot
// schedules and backup jobs.
//
// The loop only decides when this node tries a task. Several nodes may try the same task, so each
// kind of job needs its own lock or compare-and-set.
package jobloop

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// EnabledEvery is how often a disabled loop checks [Config.Enabled].
const EnabledEvery = time.Second

// Config describes one kind of job.
type Config struct {
	// Enabled, unless nil, reports whether this node runs the jobs. It is checked at the start, and after List or Watch has failed.
	Enabled func() bool
	// List returns this node's jobs, and the revision of their records.
	List func(context.Context) (jobs []Job, revision uint64, err error)
	// Watch returns when the records may have changed since a revision.
	Watch func(ctx context.Context, revision uint64) error
}

// Job is one version of a job. Its tasks are cancelled when List no longer returns that version.
type Job struct {
	ID      string
	Version uint64
	Tasks   []Task
}

// Task is recurring work. One goroutine calls its functions.
type Task struct {
	// UntilDue returns when to ask again. The task is due if the result is not positive.
	UntilDue func(context.Context) time.Duration
	// Yield, unless nil, returns how long to leave a due task to other nodes.
	Yield func() time.Duration
	// Slots is a semaphore that limits how many tasks run at a time.
	Slots chan struct{}
	Run   func(context.Context)
	// Pause is the least time between two runs.
	Pause time.Duration
}

// Run runs the jobs until ctx ends, and then waits for their tasks.
func Run(ctx context.Context, c Config) {
	l := &loop{running: map[version]context.CancelFunc{}}
	defer l.wg.Wait()
	retry := backoff.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	for ctx.Err() == nil {
		if c.Enabled != nil && !c.Enabled() {
			l.update(ctx, nil)
			retry.Reset()
			clock.Sleep(ctx, clock.Real, EnabledEvery)
			continue
		}
		for ctx.Err() == nil && l.watch(ctx, &c) == nil {
			retry.Reset()
		}
		// The tasks continue after an error, so that an election does not interrupt a backup.
		retry.Wait(ctx, clock.Real)
	}
}

type version struct {
	id     string
	number uint64
}

type loop struct {
	running map[version]context.CancelFunc
	wg      sync.WaitGroup
}

// watch applies the current records, and waits for their next change.
func (l *loop) watch(ctx context.Context, c *Config) error {
	jobs, revision, err := c.List(ctx)
	if err != nil {
		return err
	}
	l.update(ctx, jobs)
	return c.Watch(ctx, revision)
}

// update starts the tasks of new job versions, and cancels the tasks of unlisted versions.
func (l *loop) update(ctx context.Context, jobs []Job) {
	listed := map[version]bool{}
	for _, j := range jobs {
		v := version{j.ID, j.Version}
		if listed[v] = true; l.running[v] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		l.running[v] = cancel
		for _, t := range j.Tasks {
			l.wg.Go(func() { t.repeat(ctx) })
		}
	}
	for v, cancel := range l.running {
		if !listed[v] {
			cancel()
			delete(l.running, v)
		}
	}
}

func (t *Task) repeat(ctx context.Context) {
	for ctx.Err() == nil {
		wait := t.UntilDue(ctx)
		if wait <= 0 {
			t.attempt(ctx)
			wait = t.Pause
		}
		clock.Sleep(ctx, clock.Real, wait)
	}
}

func (t *Task) attempt(ctx context.Context) {
	if t.Yield != nil {
		clock.Sleep(ctx, clock.Real, t.Yield())
	}
	select {
	case t.Slots <- struct{}{}:
		defer func() { <-t.Slots }()
	case <-ctx.Done():
	}
	// Another node may have run the task during the wait.
	if ctx.Err() == nil && t.UntilDue(ctx) <= 0 {
		t.Run(ctx)
	}
}
