package job

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// The values of Status.Health. If several apply, the first counts.
const (
	Failed  = "failed"
	Damaged = "damaged"
	Overdue = "overdue"
	Running = "running"
	Due     = "due"
	OK      = "ok"
)

// Status describes a job for users. It contains no secret.
type Status struct {
	Settings
	State
	Health string `json:"state"`
	// Next is when the next scheduled backup is or was due.
	Next time.Time `json:"next"`
	// Overdue is set if that backup has been due for longer than the grace time.
	Overdue bool `json:"overdue"`
	// Corrupt is set if the job's record cannot be decoded. Only Name and Health are then valid.
	Corrupt bool `json:"corrupt,omitempty"`
}

// grace is the interval of the job by default, but at least ten minutes and at most one day.
func (s *Settings) grace() time.Duration {
	if s.Grace > 0 {
		return time.Duration(s.Grace) * time.Second
	}
	return time.Duration(min(max(s.Every, 600), daySeconds)) * time.Second
}

func statusOf(j *Job, s State, now time.Time) Status {
	s = s.withMembers()
	st := Status{Settings: j.Settings, State: s, Next: j.scheduled(&s, now).UTC(), Health: OK}
	st.Overdue = now.Sub(st.Next) > j.grace()
	switch {
	case s.Backup.Error != "" || s.Verify.Error != "":
		st.Health = Failed
	case s.NeedsFull || s.Archived != "" || s.Last.LacksData:
		st.Health = Damaged
	case st.Overdue:
		st.Health = Overdue
	case s.Backup.Running(now):
		st.Health = Running
	case !st.Next.After(now) || j.backupRequested(&s):
		st.Health = Due
	}
	return st
}

// Failure describes why the job fails, or returns "".
func (s *Status) Failure() string {
	describe := func(what string, t *TaskState) string {
		return fmt.Sprintf("%s %s has been failing since %s, last on node %s: %s", what, s.Name, t.Failing.Local().Format(time.DateTime), t.Node, ashlar.Printable(t.Error))
	}
	switch {
	case s.Corrupt:
		return fmt.Sprintf("backup job %s cannot run: its configuration record is corrupt", ashlar.Printable(s.Name))
	case s.Backup.Error != "":
		return describe("backup job", &s.Backup)
	case s.Verify.Error != "":
		return describe("the verification of backup job", &s.Verify)
	}
	return ""
}

// List returns the status of all jobs, by name.
func List(ctx context.Context, docs ashlar.DocumentReader, now time.Time) ([]Status, error) {
	all := []Status{}
	jobs, _, err := docs.Documents(ctx, jobDocuments)
	if err != nil || len(jobs) == 0 {
		return all, err
	}
	states, err := byJob(ctx, docs, stateDocuments)
	if err != nil {
		return all, err
	}
	policies, err := byJob(ctx, docs, policyDocuments)
	if err != nil {
		return all, err
	}
	for _, d := range jobs {
		if j, err := decodeJob(d); err == nil && j.decodePolicy(policies[j.Name]) == nil {
			all = append(all, statusOf(j, stateOf(j, states[j.Name]), now))
		} else {
			all = append(all, Status{Settings: Settings{Name: strings.TrimPrefix(d.Name, jobDocuments)}, Health: Failed, Corrupt: true})
		}
	}
	return all, nil
}

// byJob returns the records with a prefix, by the name of their job.
func byJob(ctx context.Context, docs ashlar.DocumentReader, prefix string) (map[string]ashlar.Document, error) {
	list, _, err := docs.Documents(ctx, prefix)
	byName := map[string]ashlar.Document{}
	for _, d := range list {
		byName[strings.TrimPrefix(d.Name, prefix)] = d
	}
	return byName, err
}

// Describe returns the status of one job, and its newest backups as a node last saw them in the store.
func Describe(ctx context.Context, docs ashlar.DocumentReader, name string, now time.Time) (Status, []Entry, error) {
	j, err := Read(ctx, docs, name)
	if err != nil {
		return Status{}, nil, err
	}
	s, err := readState(ctx, docs, j)
	if err != nil {
		return Status{}, nil, err
	}
	backups, err := readHistory(ctx, docs, j)
	return statusOf(j, s, now), backups, err
}
