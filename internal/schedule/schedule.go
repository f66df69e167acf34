// Package schedule runs the snapshot schedules on the node of the leading master. Two nodes may
// briefly run the same schedule, which client.RunSchedule tolerates.
package schedule

import (
	"context"
	"log/slog"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/schedule/jobloop"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
)

const (
	// runsAtOnce is how many schedules run at a time.
	runsAtOnce = 8
	// A schedule that failed runs again after retryMin, then after twice as long each time up to
	// retryMax, and at its next time in any case.
	retryMin = 5 * time.Second
	retryMax = time.Hour
	// clockLook is how long it may take to notice that the time of day was set.
	clockLook = time.Minute
)

// Master is the master of this node. Its calls fail when it does not lead.
type Master interface {
	Leads() bool
	ashlar.DocumentReader
	WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error)
}

// Config is what Run needs.
type Config struct {
	Master Master
	// Now returns the cluster time, which Run must use too.
	Now func() time.Time
	// Run is client.RunSchedule in a session of its own.
	Run    func(ctx context.Context, name string) error
	Logger *slog.Logger
}

// Run runs schedules until ctx ends. While none is due it has no session and sends nothing to other nodes.
func Run(ctx context.Context, c Config) {
	slots := make(chan struct{}, runsAtOnce)
	jobloop.Run(ctx, jobloop.Config{
		Enabled: c.Master.Leads,
		List: func(ctx context.Context) (jobs []jobloop.Job, revision uint64, err error) {
			all, revision, err := admin.ReadSchedules(ctx, c.Master)
			for _, s := range all {
				t := newTimer(c, s)
				task := jobloop.Task{UntilDue: t.untilDue, Slots: slots, Run: t.run}
				jobs = append(jobs, jobloop.Job{ID: s.ID, Version: uint64(s.Changed.UnixNano()), Tasks: []jobloop.Task{task}})
			}
			return jobs, revision, err
		},
		Watch: func(ctx context.Context, revision uint64) error {
			_, err := c.Master.WatchDocuments(ctx, admin.ScheduleDocuments, revision)
			return err
		},
	})
}

// timer tracks when one schedule runs next.
type timer struct {
	Config
	schedule admin.Schedule
	next     time.Time
	retry    backoff.Backoff
}

// newTimer returns a timer that is due immediately if the schedule has missed a run or has failed.
func newTimer(c Config, s admin.Schedule) *timer {
	t := &timer{Config: c, schedule: s, next: s.Due(c.Now()), retry: backoff.Backoff{Min: retryMin, Max: retryMax}}
	if s.Error != "" {
		t.next = c.Now()
	}
	return t
}

func (t *timer) untilDue(context.Context) time.Duration {
	now := t.Now()
	if next := t.schedule.After(now); next.Before(t.next) { // the clock was set back
		t.next = next
	}
	return min(t.next.Sub(now), clockLook)
}

func (t *timer) run(ctx context.Context) {
	t.next = t.schedule.After(t.Now())
	err := t.Run(ctx, t.schedule.Name)
	if err == nil || ctx.Err() != nil {
		t.retry.Reset()
		return
	}
	t.Logger.Warn("a snapshot schedule failed", "schedule", t.schedule.Name, "err", err)
	if again := t.Now().Add(t.retry.Next()); again.Before(t.next) {
		t.next = again
	}
}
