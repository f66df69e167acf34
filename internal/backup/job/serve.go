package job

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/schedule/jobloop"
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
	// The other fields are as in [Worker].
	CheckDirectory func(ctx context.Context, dir string) error
	OpenStore      func(context.Context, *Job) (store.Store, error)
	Export         ExportFunc
	Ignore         func(Source) bool
}

type service struct {
	Node
	slots  map[*task]chan struct{}
	caches map[string]*repository.Cache // by job ID; only list uses the map
}

// Serve runs the node's share of the backup jobs until ctx ends. It has no session while no task is due.
func Serve(ctx context.Context, n Node) {
	s := &service{Node: n, slots: map[*task]chan struct{}{backupTask: make(chan struct{}, tasksAtOnce), verifyTask: make(chan struct{}, tasksAtOnce)}}
	jobloop.Run(ctx, jobloop.Config{
		List: s.list,
		Watch: func(ctx context.Context, revision uint64) error {
			_, err := n.Documents.WatchDocuments(ctx, jobDocuments, revision)
			return err
		},
	})
}

// list returns the jobs that may run on this node.
func (s *service) list(ctx context.Context) (jobs []jobloop.Job, revision uint64, err error) {
	docs, revision, err := s.Documents.Documents(ctx, jobDocuments)
	var policies map[string]ashlar.Document
	if err == nil && len(docs) > 0 {
		policies, err = byJob(ctx, s.Documents, policyDocuments)
	}
	caches := map[string]*repository.Cache{}
	for _, d := range docs {
		if j, err := decodeJob(d); err == nil && j.decodePolicy(policies[j.Name]) == nil && j.RunsOn(s.Name) { // the health report names a corrupt job
			caches[j.ID] = cmp.Or(s.caches[j.ID], new(repository.Cache))
			tasks := []jobloop.Task{s.loopTask(j, backupTask, caches[j.ID], Worker.Backup), s.loopTask(j, verifyTask, nil, Worker.Verify), s.prepareTask(j)}
			jobs = append(jobs, jobloop.Job{ID: j.ID, Version: j.version, Tasks: tasks})
		}
	}
	if err == nil {
		s.caches = caches
	}
	return jobs, revision, err
}

func (s *service) loopTask(j *Job, t *task, cache *repository.Cache, work func(Worker, context.Context, string) error) jobloop.Task {
	var state State // as UntilDue has last read it
	return jobloop.Task{
		UntilDue: func(ctx context.Context) (wait time.Duration) {
			wait, state = s.untilDue(ctx, j, t)
			return min(wait, sleepMax)
		},
		Yield: func() time.Duration { return s.yield(j, t.state(&state)) },
		Slots: s.slots[t],
		Run:   func(ctx context.Context) { s.attempt(ctx, j, t, cache, work) },
		Pause: time.Second,
	}
}

// prepareTask checks the store of a new job while other backups occupy all slots, because a user waits for that check.
func (s *service) prepareTask(j *Job) jobloop.Task {
	return jobloop.Task{
		UntilDue: func(ctx context.Context) time.Duration {
			if j.Requests != (Requests{Prepare: 1, Backup: 1}) {
				return sleepMax
			}
			switch wait, state := s.untilDue(ctx, j, backupTask); {
			case state.Done.Prepare != 0 || state.Backup.Error != "":
				return sleepMax
			case wait > 0 || state.Backup.Running(s.Now()) || len(s.slots[backupTask]) < tasksAtOnce:
				return reportEvery
			}
			return 0
		},
		Yield: func() time.Duration { return reportEvery }, // a node with a free slot is preferred
		Slots: make(chan struct{}, 1),
		Run:   func(ctx context.Context) { s.attempt(ctx, j, backupTask, nil, Worker.prepare) },
		Pause: time.Second,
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

// attempt runs a task in a new session.
func (s *service) attempt(ctx context.Context, j *Job, t *task, cache *repository.Cache, work func(Worker, context.Context, string) error) {
	c, err := s.Dial(ctx, j.Name)
	if err == nil {
		err = work(Worker{Client: c, Node: s.Name, Now: s.Now, OpenStore: s.OpenStore, CheckDirectory: s.CheckDirectory, Export: s.Export, Ignore: s.Ignore, Cache: cache}, ctx, j.Name)
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = c.Close(closing) // otherwise the session expires
	}
	if err != nil && ctx.Err() == nil {
		s.Logger.Warn("a backup job failed", "job", j.Name, "task", t.name, "err", err)
	}
}
