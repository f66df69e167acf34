package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
)

// ScheduleDocuments begins the names of the documents of schedules: schedule/NAME, each a Schedule.
// Whoever takes or removes its snapshots holds the lock of the same name.
const ScheduleDocuments = "schedule/"

// Limits of schedules.
const (
	// SchedulesMax is how many there may be.
	SchedulesMax = 256
	// ScheduleNameMax is the longest name of one, in bytes.
	ScheduleNameMax = 32
	// ScheduledFileMax and ScheduledImageMax are how many snapshots all schedules together may keep
	// of a file and of an image. There is room for some more, which are taken by hand.
	ScheduledFileMax  = 1000
	ScheduledImageMax = 240
)

// Schedule has the cluster take snapshots of a file, a tree or an image, and remove them again.
type Schedule struct {
	Name string `json:"name"`
	// Either Volume and Path, which is rooted, or Image, as POOL/NAME.
	Volume string `json:"volume,omitempty"`
	Path   string `json:"path,omitempty"`
	Image  string `json:"image,omitempty"`
	// Its times are Every seconds apart on the clocks of TimeZone, and one of them is Offset seconds
	// after Monday, 5 January 1970 began there. Every divides a day, or is whole days.
	Every    int64  `json:"every_seconds"`
	Offset   int64  `json:"offset_seconds"`
	TimeZone string `json:"time_zone"` // such as Europe/Berlin; UTC by default
	// Keep is after how many seconds a snapshot is removed, unless it is one of the newest Keep/Every.
	Keep int64 `json:"keep_seconds"`

	ScheduleState
}

// ScheduleState is what the cluster notes of a schedule.
type ScheduleState struct {
	// ID marks its snapshots. A later schedule of the same name has another.
	ID      string    `json:"id"`
	Changed time.Time `json:"changed"`       // when it was added or replaced
	Last    time.Time `json:"last,omitzero"` // of its newest snapshot
	Kept    int       `json:"kept"`          // how many it had when it ran last
	// Error is why it failed when it ran last, as it has since Failing.
	Error   string    `json:"error,omitempty"`
	Failing time.Time `json:"failing_since,omitzero"`
}

// Source is what snapshots are taken of: VOLUME:/path, or POOL/NAME.
func (s *Schedule) Source() string { return cmp.Or(s.Image, s.Volume+":"+s.Path) }

// ReadSchedules lists the schedules by name, with a revision to watch ScheduleDocuments from.
func ReadSchedules(ctx context.Context, docs ashlar.DocumentReader) ([]Schedule, uint64, error) {
	list, revision, err := docs.Documents(ctx, ScheduleDocuments)
	out := make([]Schedule, len(list))
	for i, d := range list {
		if out[i], err = decodeSchedule(d); err != nil {
			return nil, 0, err
		}
	}
	return out, revision, err
}

// ReadSchedule returns one schedule. It fails with ashlar.NotExist.
func ReadSchedule(ctx context.Context, docs ashlar.DocumentReader, name string) (Schedule, error) {
	d, err := state.Find(ctx, docs, ScheduleDocuments+name)
	if err != nil {
		return Schedule{}, err
	}
	return decodeSchedule(d)
}

func decodeSchedule(d ashlar.Document) (s Schedule, err error) {
	if d.Version == 0 {
		return s, ashlar.E("schedule", ashlar.NotExist, strings.TrimPrefix(d.Name, ScheduleDocuments), nil)
	}
	if err = json.Unmarshal(d.Value, &s); err == nil && (s.ID == "" || s.Every <= 0 || s.Keep < s.Every || s.Keep > state.ScheduleKeepMax) {
		err = errors.New("it has no ID, or no times")
	}
	if err != nil {
		return s, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
	}
	return s, nil
}
