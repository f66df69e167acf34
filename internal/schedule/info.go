package schedule

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Info is what is shown of a schedule.
type Info struct {
	admin.Schedule
	Next  time.Time `json:"next"`
	State string    `json:"state"`
	// Warning is set if the retention of the schedule does not fit in the limit of snapshots.
	Warning   string                     `json:"warning,omitempty"`
	Snapshots []client.ScheduledSnapshot `json:"snapshots,omitzero"`
}

// Describe finds the state of a schedule. It is late when a snapshot has been due for as long as
// its times are apart, but for a minute at least and six hours at most.
func Describe(s admin.Schedule, now time.Time) Info {
	i := Info{Schedule: s, Next: s.Due(now).UTC(), State: "ok"}
	grace := min(max(time.Duration(s.Every)*time.Second, time.Minute), 6*time.Hour)
	switch {
	case s.Error != "":
		i.State = "failed"
	case now.Sub(i.Next) > grace && now.Sub(s.Changed) > grace:
		i.State = "late"
	case !i.Next.After(now):
		i.State = "due"
	}
	return i
}

// Problem says what is wrong with a schedule, "" if nothing is.
func (i *Info) Problem() string {
	switch i.State {
	case "failed":
		return fmt.Sprintf("snapshot schedule %s has been failing since %s: %s", i.Name, i.Failing.Local().Format(time.DateTime), ashlar.Printable(i.Error))
	case "late":
		return fmt.Sprintf("snapshot schedule %s is late: the snapshot that was due at %s is not finished", i.Name, i.Next.Local().Format(time.DateTime))
	}
	return i.Warning
}

// List describes all schedules.
func List(ctx context.Context, docs ashlar.DocumentReader) ([]Info, error) {
	all, _, err := admin.ReadSchedules(ctx, docs)
	out := []Info{}
	for _, s := range all {
		i := Describe(s, time.Now())
		if err := client.CheckRetention(&s, all); err != nil {
			i.Warning = err.Error()
		}
		out = append(out, i)
	}
	return out, err
}

// Corrupt returns the names of the schedules whose records cannot be decoded. While there is one,
// List fails and no schedule runs.
func Corrupt(ctx context.Context, docs ashlar.DocumentReader) (names []string, err error) {
	records, err := state.TakeSnapshot(ctx, docs, admin.ScheduleDocuments)
	if err != nil {
		return nil, err
	}
	all, _, err := records.Documents(ctx, admin.ScheduleDocuments)
	for _, d := range all {
		name := strings.TrimPrefix(d.Name, admin.ScheduleDocuments)
		if _, err := admin.ReadSchedule(ctx, records, name); errors.Is(err, ashlar.Corrupt) {
			names = append(names, name)
		}
	}
	return names, err
}
