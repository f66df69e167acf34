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

// ScheduleDocuments is the name prefix of the documents schedule/NAME. Each of them holds a
// [Schedule]. The process that runs a schedule holds a named lock with the name of its document.
const ScheduleDocuments = "schedule/"

// Limits of snapshot schedules.
const (
	SchedulesMax    = 256 // schedules in a cluster
	ScheduleNameMax = 32  // bytes of a name
	// ScheduledVolumeMax and ScheduledImageMax limit the snapshots that all schedules together retain
	// of one volume or image. They leave capacity for manual snapshots, backups and rollbacks.
	ScheduledVolumeMax = 900
	ScheduledImageMax  = 240
)

// Schedule makes the cluster take periodic snapshots of a file, a directory tree or an image, and
// delete them after a retention time. Package client adds and removes schedules, because that needs
// access to the data.
type Schedule struct {
	Name string `json:"name"` // unique in the cluster

	// Volume is the volume that contains Path. Set either Volume and Path, or Image.
	Volume string `json:"volume,omitempty"`
	Path   string `json:"path,omitempty"`  // absolute path in Volume
	Image  string `json:"image,omitempty"` // POOL/NAME

	// Every is the interval in seconds. It must divide a day or be a whole number of days.
	Every int64 `json:"every_seconds"`
	// Offset shifts the snapshot times, in seconds. Snapshots are due at multiples of Every after a
	// reference time, which is Offset seconds after the start of Monday, 5 January 1970.
	Offset int64 `json:"offset_seconds"`
	// TimeZone is the zone of these times, such as Europe/Berlin. The default is UTC.
	TimeZone string `json:"time_zone"`
	// Keep is the retention in seconds. The newest Keep/Every snapshots are always retained.
	Keep int64 `json:"keep_seconds"`

	// ScheduleState is maintained by the cluster.
	ScheduleState
}

// ScheduleState is the part of a schedule that the cluster maintains.
type ScheduleState struct {
	// ID marks the schedule's snapshots. A later schedule with the same name has another ID.
	ID      string    `json:"id"`
	Changed time.Time `json:"changed"`                // when the schedule was added or replaced
	Last    time.Time `json:"last,omitzero"`          // time of the newest snapshot
	Kept    int       `json:"kept"`                   // number of snapshots after the last run
	Error   string    `json:"error,omitempty"`        // why the last run failed
	Failing time.Time `json:"failing_since,omitzero"` // start of the current series of failures
	// ImageUUID identifies the image. The schedule fails while another image has its name.
	ImageUUID string `json:"image_uuid,omitempty"`
}

// Source returns the file, directory or image of which the schedule takes snapshots, as
// VOLUME:/path or POOL/NAME.
func (s *Schedule) Source() string { return cmp.Or(s.Image, s.Volume+":"+s.Path) }

// ReadSchedules lists the schedules by name. It also returns the revision from which to watch
// ScheduleDocuments.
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

// ReadSchedule returns the schedule with the given name. It fails with [ashlar.NotExist] if there
// is none.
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
		err = errors.New("the snapshot schedule has no ID, or its interval or retention time is invalid")
	}
	if err != nil {
		return s, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
	}
	return s, nil
}
