package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/store"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
)

const (
	// A failed task is retried after retryMin, and then after twice as long each time, up to retryMax.
	retryMin = 10 * time.Second
	retryMax = 30 * time.Minute
	// reportEvery is the interval at which a running task records its progress.
	reportEvery = 2 * time.Second
	// reportAgeMax is the age of the last report at which other nodes try to take a task over.
	reportAgeMax = 5 * reportEvery
)

// State is what the nodes record about a job.
type State struct {
	JobID  string    `json:"job_id"`
	Backup TaskState `json:"backup"`
	Verify TaskState `json:"verify"`
	Done   Requests  `json:"done"`

	StoreCheck StoreCheck `json:"store_check,omitzero"`

	// Last is the newest complete backup.
	Last Entry `json:"last,omitzero"`
	// SourceID identifies the volume or image of Last. Release 0.10.0 omits it.
	SourceID string `json:"source_id,omitempty"`
	// Foreign is the ID of a backup of another source that was the newest in the store when the last backup began.
	Foreign string `json:"foreign_backup,omitempty"`
	// Pending is the backup that has been started and is not complete.
	Pending *Pending `json:"pending,omitempty"`
	// Incomplete has the IDs of the backups that the job has partly written or partly deleted, oldest first.
	// Pruning deletes no other backup that lacks a manifest.
	Incomplete []string `json:"incomplete,omitempty"`
	// Warnings name data that the last backup does not contain, and damage that it found in earlier backups.
	Warnings []string `json:"warnings,omitempty"`
	// Cleanup is the snapshot of Last while only the deletion of old backups or snapshots has failed.
	Cleanup string `json:"cleanup,omitempty"`
	// Edited is the outcome of the last [Edit].
	Edited EditOutcome `json:"edited,omitzero"`
	// Archived is the ID of a backup that Last needs, and that has objects in an archive storage class.
	Archived string `json:"archived_backup,omitempty"`
	// Kept and Stored are the number and the total size of the backups in the store.
	Kept   int    `json:"kept"`
	Stored uint64 `json:"stored_bytes"`

	// Verified is the end of the last verification.
	Verified time.Time `json:"verified,omitzero"`
	// Unverified is set if that verification has skipped objects in an archive storage class.
	Unverified bool `json:"unverified,omitempty"`
	// PartsVerified counts the partial verifications, and thereby selects the next part.
	PartsVerified int `json:"parts_verified,omitempty"`
	// Damage has one damaged object of each damaged backup, newest first.
	Damage []repository.Damage `json:"damage,omitempty"`
	// NeedsFull is set from the discovery of new damage until a full backup is complete.
	NeedsFull bool `json:"needs_full,omitempty"`

	// Members is set for a site job. In a [Status], the fields above include it.
	Members MemberTotals `json:"members,omitzero"`
}

// incompleteMax limits [State.Incomplete]. The objects of a forgotten backup stay in the store.
const incompleteMax = 256

func (s *State) addIncomplete(id string) {
	s.removeIncomplete(id)
	s.Incomplete = append(s.Incomplete[max(0, len(s.Incomplete)+1-incompleteMax):], id)
}

func (s *State) removeIncomplete(id string) {
	s.Incomplete = slices.DeleteFunc(s.Incomplete, func(other string) bool { return other == id })
}

// TaskState is the state of one of the two tasks of a job, which run independently: backup and verification.
type TaskState struct {
	// Node runs the task, or ran it last. Updated is the time of its last report.
	Node    string    `json:"node,omitempty"`
	Updated time.Time `json:"updated,omitzero"`
	// Progress is set while the task runs.
	Progress *repository.Progress `json:"progress,omitempty"`
	// Retrying describes a request to the store that the running task is retrying.
	Retrying string `json:"retrying,omitempty"`

	Error    string    `json:"error,omitempty"`
	Failures int       `json:"failures,omitempty"` // in a row
	Failing  time.Time `json:"failing_since,omitzero"`
	// Tried is the version of the job's record with which the task last ended.
	Tried uint64 `json:"tried,omitempty"`
}

// Running reports whether a node has recently reported progress.
func (t *TaskState) Running(now time.Time) bool {
	return t.Progress != nil && now.Sub(t.Updated).Abs() < reportAgeMax
}

// retryAt returns the end of the pause after a failure.
func (t *TaskState) retryAt() time.Time {
	b, pause := backoff.Backoff{Min: retryMin, Max: retryMax}, time.Duration(0)
	for range min(t.Failures, 16) {
		pause = b.Next()
	}
	return t.Updated.Add(pause)
}

// Pending records a backup before its snapshot is taken, so that any node can resume it.
type Pending struct {
	Snapshot string `json:"snapshot"`
	Full     bool   `json:"full,omitempty"`
	// Requests are those that were made before the snapshot, and that the backup therefore satisfies.
	Requests Requests `json:"requests"`
	// Warning describes damage that the backup has found in earlier backups. It is stored so that a retry reports it too.
	Warning string `json:"warning,omitempty"`
}

// Entry describes a complete backup.
type Entry struct {
	ID       string    `json:"id"`
	Full     bool      `json:"full"`
	Taken    time.Time `json:"taken"` // time of the snapshot
	Finished time.Time `json:"finished"`
	// KeptAs says why a backup is kept, unless it is just recent. It is one of the Kept constants.
	KeptAs   string `json:"kept_as,omitempty"`
	Archived bool   `json:"archived,omitempty"`
	// LacksData is set if the cluster could not read some of the data.
	LacksData bool `json:"lacks_data,omitempty"`
	repository.Progress
}

// isSelected reports whether a backup is kept for its own sake, whatever its age.
func (e *Entry) isSelected() bool { return e.KeptAs != "" && e.KeptAs != KeptNeeded }

func entryOf(b repository.Backup) Entry {
	e := Entry{ID: b.ID, Full: b.Parent == "", Taken: b.Snapshot.Created, Finished: b.Finished, Archived: b.Archived, LacksData: b.LacksData(), Progress: b.Progress}
	for _, m := range b.Members {
		e.Full, e.Files, e.Bytes, e.Stored = e.Full && m.Full, e.Files+m.Files, e.Bytes+m.Bytes, e.Stored+m.Stored
	}
	return e
}

// stateOf decodes the state of a job. A damaged record counts as empty, because the next backup restores it.
func stateOf(j *Job, d ashlar.Document) (s State) {
	if d.Version == 0 || state.Decode(d, &s) != nil || s.JobID != j.ID {
		return State{JobID: j.ID}
	}
	return s
}

func readState(ctx context.Context, docs ashlar.DocumentReader, j *Job) (State, error) {
	d, err := state.Find(ctx, docs, j.stateName())
	return stateOf(j, d), err
}

func readHistory(ctx context.Context, docs ashlar.DocumentReader, j *Job) ([]Entry, error) {
	backups := []Entry{}
	d, err := state.Find(ctx, docs, j.historyName())
	if err == nil && d.Version != 0 {
		err = state.Decode(d, &backups)
	}
	return backups, err
}

// lastSource returns the identity of the source that the job has last backed up, or "" if it is unknown.
func (s *State) lastSource(backups []repository.Backup) string {
	if i := slices.IndexFunc(backups, func(b repository.Backup) bool { return b.ID == s.Last.ID }); i >= 0 {
		return backups[i].Source
	}
	return s.SourceID
}

// foreign returns the ID of the newest backup, unless it belongs to the job's present or last source.
func (s *State) foreign(backups []repository.Backup, source string) string {
	if n := len(backups); n > 0 && backups[n-1].Source != source && backups[n-1].Source != s.lastSource(backups) {
		return backups[n-1].ID
	}
	return ""
}

// Repository returns the job's backups in its store. The repository knows the job's source, and the
// backups that the store must have.
func (j *Job) Repository(ctx context.Context, docs ashlar.DocumentReader, in store.Store, now time.Time) (*repository.Repository, error) {
	history, err := readHistory(ctx, docs, j)
	if errors.Is(err, ashlar.Corrupt) { // the next backup replaces the record
		history = nil
	} else if err != nil {
		return nil, err
	}
	s, err := readState(ctx, docs, j)
	return j.openRepository(in).Of(s.SourceID).Expecting(j.expected(history, s.Last, now)), err
}

// expected returns the backups that the store must have. It omits expired backups, because a stored
// history can list backups that were already pruned.
func (s *Settings) expected(history []Entry, last Entry, now time.Time) (ids []string) {
	for _, e := range history {
		recent := !e.Taken.After(now) && now.Unix()-e.Taken.Unix() < s.Keep
		if e.ID != last.ID && (recent || e.isSelected()) {
			ids = append(ids, e.ID)
		}
	}
	if last.ID != "" {
		ids = append(ids, last.ID)
	}
	return ids
}

// Schedule returns the times of a job's backups.
func (s *Settings) Schedule() *admin.Schedule {
	return &admin.Schedule{Every: s.Every, Offset: s.Offset, TimeZone: s.TimeZone}
}

// scheduled returns when the schedule wants the next backup, which may be before now.
func (j *Job) scheduled(s *State, now time.Time) time.Time {
	times := j.Schedule()
	times.Last, times.Changed = s.Last.Taken, j.Created
	return times.Due(now)
}

func (j *Job) backupRequested(s *State) bool {
	return s.Pending != nil || j.Requests.Backup != s.Done.Backup
}

func (j *Job) backupDue(s *State, now time.Time) bool {
	return j.backupRequested(s) || !j.scheduled(s, now).After(now)
}

// task is one of the two kinds of work on a job.
type task struct {
	name  string
	lock  string // prefix of the lock that a node holds while it runs the task
	state func(*State) *TaskState
	// requested reports whether a user has asked for the task, or an earlier run is unfinished.
	requested func(*Job, *State) bool
	// scheduled returns the next scheduled time, or zero.
	scheduled func(j *Job, s *State, now time.Time) time.Time
}

var (
	backupTask = &task{
		name: "backup", lock: jobDocuments, state: func(s *State) *TaskState { return &s.Backup },
		requested: func(j *Job, s *State) bool {
			return j.backupRequested(s) || j.editPending(s) || s.StoreCheck.Route != j.route()
		},
		scheduled: (*Job).scheduled,
	}
	verifyTask = &task{
		name: "verification", lock: "backup-verify/", state: func(s *State) *TaskState { return &s.Verify },
		requested: func(j *Job, s *State) bool { return j.Requests.Verify != s.Done.Verify },
		scheduled: func(j *Job, s *State, now time.Time) time.Time {
			if j.VerifyEvery <= 0 {
				return time.Time{}
			}
			last := s.Verified
			if last.IsZero() || last.Sub(now) > state.ScheduleClockSkew {
				last = j.Created
			}
			return last.Add(time.Duration(j.VerifyEvery) * time.Second)
		},
	}
)

// due returns when a task should run next, or zero for never. A change of the job ends the pause after a failure.
func (t *task) due(j *Job, s *State, now time.Time) time.Time {
	ts := t.state(s)
	switch {
	case j.Removing:
		return time.Time{}
	case ts == &s.Verify && j.editPending(s): // the edit needs the lock of the verification
		return now.Add(reportEvery)
	case ts.Error != "" && ts.Tried == j.version && !ts.Updated.After(now.Add(retryMax)):
		if next := j.Schedule().After(ts.Updated); ts == &s.Backup && next.Before(ts.retryAt()) {
			return next
		}
		return ts.retryAt()
	case ts.Error != "" || t.requested(j, s):
		return now
	}
	return t.scheduled(j, s, now)
}
