package job

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// errorMax is how many bytes of an error's text the state keeps.
const errorMax = 1024

// Worker runs the tasks of jobs in one session.
type Worker struct {
	Client *client.Client
	Node   string
	Now    func() time.Time
	// OpenStore returns the store of a job. nil means [Job.OpenStore].
	OpenStore func(context.Context, *Job) (store.Store, error)
	// CheckDirectory, unless nil, fails with [store.ErrInsideCluster] for a directory that would be lost with the cluster.
	CheckDirectory func(ctx context.Context, dir string) error
	// Export returns the configuration for a site backup.
	Export ExportFunc
	// Ignore, unless nil, hides sources from a site job. The simulation sets it for the data of its other workloads.
	Ignore func(Source) bool
	// Cache, unless nil, keeps the job's manifests from one backup to the next. A verification must have none.
	Cache *repository.Cache
}

// ExportFunc returns the cluster's configuration with all secrets. It passes each omission to warn,
// including the items that refer to data outside contents.
type ExportFunc func(ctx context.Context, c *client.Client, contents Contents, warn func(string)) ([]byte, error)

// Backup takes or resumes a job's backup if one is due, carries out a pending [Edit], and records the outcome. It does nothing while another
// worker does so. Calls may be interrupted at any point.
func (w Worker) Backup(ctx context.Context, name string) error {
	return w.runTask(ctx, name, backupTask, (*run).maintain)
}

// prepare is like [Worker.Backup], but only checks the store of a new job.
func (w Worker) prepare(ctx context.Context, name string) error {
	return w.runTask(ctx, name, backupTask, func(r *run, ctx context.Context, s State) error {
		if err := r.checkOutside(ctx, s.StoreCheck); err != nil || r.job.Requests.Prepare == s.Done.Prepare {
			return err
		}
		return r.prepareStore(ctx)
	})
}

// Verify is like [Worker.Backup] for the verification of a job's backups.
func (w Worker) Verify(ctx context.Context, name string) error {
	return w.runTask(ctx, name, verifyTask, (*run).verify)
}

// run is one attempt at a task, under the task's lock.
type run struct {
	Worker
	task     *task
	job      *Job
	docs     ashlar.DocumentStore // refuses writes once the lock is lost
	store    store.Store
	view     store.Store // store, or the cache's view of it
	repo     *repository.Repository
	progress atomic.Pointer[repository.Progress]
	retrying atomic.Value // the last text of [store.OnRetry]
	// site is the source of a site job, once its members are backed up.
	site *siteSource
	// onProgress is set in the run of a member, whose progress the site job reports.
	onProgress func(repository.Progress)
	// finish changes the state in the same commit that records the outcome.
	finish func(*State)
}

// sessionDocuments writes configuration records only while one session lasts.
type sessionDocuments struct {
	*client.Client
	session ashlar.SessionID
}

func (d sessionDocuments) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	return d.PutDocumentsIn(ctx, d.session, docs...)
}

func (w Worker) runTask(ctx context.Context, name string, t *task, work func(*run, context.Context, State) error) error {
	r := &run{Worker: w, task: t, docs: sessionDocuments{w.Client, w.Client.Session()}, finish: func(*State) {}}
	l, err := w.Client.TryLock(ctx, t.lock+name, client.EX)
	if l == nil {
		return err
	}
	defer unlock(ctx, l)
	if r.job, err = Read(ctx, r.docs, name); err != nil {
		return err
	}
	s, err := readState(ctx, r.docs, r.job)
	now := w.Now()
	if due := t.due(r.job, &s, now); err != nil || due.IsZero() || due.After(now) || !r.job.RunsOn(w.Node) {
		return err
	}
	r.setProgress(repository.Progress{})
	if err := r.report(ctx); err != nil {
		return err
	}

	working, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for clock.SleepOr(working, clock.Real, reportEvery, l.Lost()) && !isClosed(l.Lost()) {
			_ = r.report(working) // the next report replaces it
		}
		stop()
	})
	if err = r.openStore(working); err == nil {
		err = work(r, working, s)
	}
	interrupted := working.Err()
	stop()
	wg.Wait()
	if interrupted != nil { // not a failure of the job: a node resumes it
		return interrupted
	}
	return errors.Join(err, r.update(ctx, func(s *State) {
		r.finish(s)
		r.recordOutcome(t.state(s), err)
	}))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (r *run) openStore(ctx context.Context) (err error) {
	if r.OpenStore != nil {
		r.store, err = r.OpenStore(ctx, r.job)
	} else if !r.job.IsS3() { // A run must not wait for a directory, because another disk may appear there.
		r.store, err = r.job.OpenStore(ctx, r.Client.Admin())
	} else {
		r.store, err = r.job.OpenStore(ctx, r.Client.Admin(), store.Outside(r.Client.Cluster()), store.OnRetry(func(text string) { r.retrying.Store(text) }))
	}
	if r.view = r.store; r.Cache != nil {
		r.view = r.Cache.ForBackup(r.store)
	}
	r.repo = r.job.openRepository(r.view)
	return err
}

func (r *run) setProgress(p repository.Progress) {
	if r.onProgress != nil {
		r.onProgress(p)
	} else {
		r.progress.Store(&p)
	}
}

func (r *run) report(ctx context.Context) error {
	return r.update(ctx, func(s *State) {
		t := r.task.state(s)
		t.Node, t.Updated, t.Progress = r.Node, r.Now().UTC(), r.progress.Load()
		t.Retrying, _ = r.retrying.Load().(string)
	})
}

func (r *run) recordOutcome(t *TaskState, err error) {
	before := *t
	*t = TaskState{Node: r.Node, Updated: r.Now().UTC(), Tried: r.job.version}
	if err == nil {
		return
	}
	t.Error, t.Failures, t.Failing = errorText(err), before.Failures+1, before.Failing
	if before.Error == "" {
		t.Failing = t.Updated
	}
}

func errorText(err error) string {
	text := err.Error()
	if len(text) > errorMax { // a long path: the cause is at the end
		return "..." + text[len(text)-errorMax:]
	}
	return text
}

// update edits the job's state by compare-and-swap. It may call edit more than once.
func (r *run) update(ctx context.Context, edit func(*State)) error {
	return r.replace(ctx, r.job.stateName(), func(d ashlar.Document) any {
		s := stateOf(r.job, d)
		edit(&s)
		return s
	})
}

// replace writes one of the job's records. Unlike state.Change, it also replaces a corrupt record.
func (r *run) replace(ctx context.Context, name string, value func(old ashlar.Document) any) (err error) {
	for range state.ChangeTries {
		var d ashlar.Document
		if d, err = state.Find(ctx, r.docs, name); err == nil {
			err = putJSON(ctx, r.docs, name, d.Version, value(d))
		}
		if !errors.Is(err, ashlar.Conflict) && !errors.Is(err, ashlar.Exist) {
			break
		}
	}
	return err
}
