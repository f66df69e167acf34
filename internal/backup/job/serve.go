package job

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

const (
	// tasksAtOnce limits the backups, and separately the verifications, that one node runs at a time.
	tasksAtOnce = 2
	// sleepMax is how long a node may take to notice that the time of day was set.
	sleepMax = 10 * time.Minute
	// yieldStep is how much longer a less suitable node waits before it starts a task.
	yieldStep = 500 * time.Millisecond
	// closeTimeout limits the wait for the end of a session.
	closeTimeout = 5 * time.Second
)

// Node is what [Serve] needs of the node in which it runs.
type Node struct {
	Name string
	// Documents is only read and watched.
	Documents ashlar.DocumentStore
	// IsMaster and Leads report whether the node runs a master, and whether that master is the leader.
	IsMaster, Leads func() bool
	// Dial opens a session for work on a job.
	Dial   func(ctx context.Context, job string) (*client.Client, error)
	Now    func() time.Time
	Logger *slog.Logger
	// OpenStore is as in [Worker].
	OpenStore func(context.Context, *Job) (store.Store, error)
}

type service struct {
	Node
	slots map[*task]chan struct{}
	wg    sync.WaitGroup
}

// edition identifies a job until its record changes.
type edition struct {
	id      string
	version uint64
}

// Serve runs the node's share of the backup jobs until ctx ends. It has no session while no task is due.
func Serve(ctx context.Context, n Node) {
	s := &service{Node: n, slots: map[*task]chan struct{}{backupTask: make(chan struct{}, tasksAtOnce), verifyTask: make(chan struct{}, tasksAtOnce)}}
	defer s.wg.Wait()
	followed := map[edition]context.CancelFunc{}
	retry := backoff.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	for ctx.Err() == nil {
		docs, revision, err := n.Documents.Documents(ctx, jobDocuments)
		if err == nil {
			s.followAll(ctx, docs, followed)
			_, err = n.Documents.WatchDocuments(ctx, jobDocuments, revision)
		}
		if err == nil {
			retry.Reset()
		} else {
			retry.Wait(ctx, clock.Real)
		}
	}
}

// followAll starts to follow new and changed jobs, and interrupts the work on changed and removed ones.
func (s *service) followAll(ctx context.Context, docs []ashlar.Document, followed map[edition]context.CancelFunc) {
	current := map[edition]bool{}
	for _, d := range docs {
		j, err := decodeJob(d)
		if err != nil || !j.RunsOn(s.Name) { // the health report names a corrupt job
			continue
		}
		e := edition{j.ID, j.version}
		if current[e] = true; followed[e] == nil {
			ctx, stop := context.WithCancel(ctx)
			followed[e] = stop
			s.wg.Go(func() { s.follow(ctx, j, backupTask, Worker.Backup) })
			s.wg.Go(func() { s.follow(ctx, j, verifyTask, Worker.Verify) })
		}
	}
	for e, stop := range followed {
		if !current[e] {
			stop()
			delete(followed, e)
		}
	}
}

// follow offers to run a task of a job whenever it is due.
func (s *service) follow(ctx context.Context, j *Job, t *task, work func(Worker, context.Context, string) error) {
	for ctx.Err() == nil {
		wait, state := s.untilDue(ctx, j, t)
		if wait <= 0 {
			clock.Sleep(ctx, clock.Real, s.yield(j, t.state(&state)))
			s.attempt(ctx, j, t, work)
			wait = time.Second
		}
		clock.Sleep(ctx, clock.Real, min(wait, sleepMax))
	}
}

// untilDue returns how long the node can wait before it looks at a task again, or 0 if it should run the task.
func (s *service) untilDue(ctx context.Context, j *Job, t *task) (time.Duration, State) {
	state, err := readState(ctx, s.Documents, j)
	now := s.Now()
	switch due, ts := t.due(j, &state, now), t.state(&state); {
	case err != nil, ts.Running(now) && ts.Node != s.Name:
		return reportEvery, state
	case due.IsZero():
		return sleepMax, state
	default:
		return due.Sub(now), state
	}
}

// yield returns how long the node leaves a due task to more suitable nodes. Backups should not compete with
// the masters for CPU time, and a node on which a task has failed may be unable to reach the store.
func (s *service) yield(j *Job, t *TaskState) time.Duration {
	if len(j.Nodes) == 1 {
		return 0
	}
	wait := rand.N(yieldStep / 2)
	if s.IsMaster() {
		wait += yieldStep
	}
	if s.Leads() {
		wait += yieldStep
	}
	if t.Error != "" && t.Node == s.Name {
		wait += 3 * yieldStep
	}
	return wait
}

// attempt waits for a free slot, and runs the task if it is still due then.
func (s *service) attempt(ctx context.Context, j *Job, t *task, work func(Worker, context.Context, string) error) {
	select {
	case s.slots[t] <- struct{}{}:
		defer func() { <-s.slots[t] }()
	case <-ctx.Done():
		return
	}
	if wait, _ := s.untilDue(ctx, j, t); wait > 0 {
		return
	}
	c, err := s.Dial(ctx, j.Name)
	if err == nil {
		err = work(Worker{Client: c, Node: s.Name, Now: s.Now, OpenStore: s.OpenStore}, ctx, j.Name)
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = c.Close(closing) // otherwise the session expires
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.Warn("a backup job failed", "job", j.Name, "task", t.name, "err", err)
	}
}
