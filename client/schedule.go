package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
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

// check brings a schedule into its one form.
func (s *Schedule) check() error {
	fail := func(format string, a ...any) error {
		return ashlar.E("schedule", ashlar.Invalid, s.Name, fmt.Errorf(format, a...))
	}
	s.TimeZone = cmp.Or(s.TimeZone, "UTC")
	switch _, err := time.LoadLocation(s.TimeZone); {
	case !imageWord(s.Name) || len(s.Name) > ScheduleNameMax:
		return fail("want a name of letters, digits, '.', '_' and '-', at most %d", ScheduleNameMax)
	case err != nil || strings.HasPrefix(strings.ToLower(s.TimeZone), "local"): // that is not the same on all nodes
		return fail("time zone %q: want one such as UTC or Europe/Berlin", s.TimeZone)
	case s.Every <= 0 || daySeconds%s.Every != 0 && s.Every%daySeconds != 0:
		return fail("the time between snapshots has to divide a day, as 15m and 6h do, or be whole days")
	case s.Keep < s.Every || s.Keep > keepMax:
		return fail("snapshots are kept at least until the next one, and for 100 years at most")
	case s.Offset < 0 || s.Offset >= s.Every:
		return fail("the offset is not within the time between snapshots")
	case (s.Image == "") == (s.Volume == ""):
		return fail("name either a path in a volume or an image")
	case s.Image != "":
		n, err := parseWhole(s.Image)
		s.Image, s.Path = n.String(), ""
		return err
	}
	if s.Path = rooted(s.Path); within(s.Path, "/"+SnapshotsDir) {
		return fail("%s is where snapshots go", s.Source())
	}
	return nil
}

// within tells whether a rooted path is dir, or below it.
func within(p, dir string) bool { return dir == "/" || strings.HasPrefix(p+"/", dir+"/") }

// checkCounts refuses schedules that together keep too many snapshots of something.
func checkCounts(all []Schedule) error {
	if len(all) > SchedulesMax {
		return ashlar.E("schedule", ashlar.TooBig, "", fmt.Errorf("at most %d schedules", SchedulesMax))
	}
	for _, s := range all {
		var n, most int64 = 0, ScheduledFileMax
		if s.Image != "" {
			most = ScheduledImageMax
		}
		for _, o := range all {
			if o.Image == s.Image && o.Volume == s.Volume && within(s.Path, o.Path) {
				n += o.Keep / o.Every
			}
		}
		if n > most {
			return ashlar.E("schedule", ashlar.TooBig, s.Source(),
				fmt.Errorf("%d snapshots of it would be kept, at most %d: keep frequent ones for less long, and add a schedule of rarer ones", n, most))
		}
	}
	return nil
}

// ReadSchedules lists the schedules by name, with a revision to watch ScheduleDocuments from.
func ReadSchedules(ctx context.Context, docs DocumentReader) ([]Schedule, uint64, error) {
	list, revision, err := docs.Documents(ctx, ScheduleDocuments)
	out := make([]Schedule, len(list))
	for i, d := range list {
		if out[i], err = decodeSchedule(d); err != nil {
			return nil, 0, err
		}
	}
	return out, revision, err
}

func decodeSchedule(d Document) (s Schedule, err error) {
	if d.Version == 0 {
		return s, ashlar.E("schedule", ashlar.NotExist, strings.TrimPrefix(d.Name, ScheduleDocuments), nil)
	}
	if err = json.Unmarshal(d.Value, &s); err == nil && (s.ID == "" || s.Every <= 0 || s.Keep < s.Every || s.Keep > keepMax) {
		err = errors.New("it has no ID, or no times")
	}
	if err != nil {
		return s, ashlar.E("read", ashlar.Corrupt, "document "+d.Name, err)
	}
	return s, nil
}

// Schedule returns the schedule of a name. It fails with ashlar.NotExist.
func (c *Client) Schedule(ctx context.Context, name string) (Schedule, error) {
	d, err := c.Document(ctx, ScheduleDocuments+name)
	if err != nil {
		return Schedule{}, err
	}
	return decodeSchedule(d)
}

// AddSchedule has the cluster take a snapshot now, and at each time of a schedule. It returns that as
// it is kept. If there is one of its name it fails with ashlar.Exist, unless replace is set and both
// have the same Source: then it takes over the other's snapshots.
func (c *Client) AddSchedule(ctx context.Context, s Schedule, replace bool) (Schedule, error) {
	if err := s.check(); err != nil {
		return s, err
	}
	all, _, err := ReadSchedules(ctx, c)
	if err != nil {
		return s, err
	}
	all = slices.DeleteFunc(all, func(o Schedule) bool { return o.Name == s.Name })
	if err := checkCounts(append(all, s)); err != nil {
		return s, err
	}
	of, err := c.series(ctx, &s)
	if err == nil {
		err = of.usable(ctx)
	}
	if err != nil {
		return s, err
	}
	var refusal error
	err = changeDocument(ctx, c, ScheduleDocuments+s.Name, func(old *Schedule) {
		if old.ID != "" && (!replace || old.Source() != s.Source()) {
			refusal = ashlar.E("schedule", ashlar.Exist, s.Name, errors.New("it is of "+old.Source()))
			return
		}
		s.ScheduleState = old.ScheduleState
		s.ID, s.Changed = cmp.Or(s.ID, newTag()), time.Now().UTC()
		*old = s
	})
	return s, cmp.Or(err, refusal)
}

// RemoveSchedule has no more snapshots be taken by a schedule. Those that it has stay for good, or with
// snapshots are removed first, after one that is being taken. It fails with ashlar.NotExist.
func (c *Client) RemoveSchedule(ctx context.Context, name string, snapshots bool) error {
	s, err := c.Schedule(ctx, name)
	if err != nil {
		return err
	}
	if !snapshots { // who has the turn breaks off when it sees this
		if err := c.forgetSchedule(ctx, &s); err != nil {
			return err
		}
	}
	return c.inTurn(ctx, ScheduleDocuments+name, func(ctx context.Context, _ *Lock) error {
		of, have, err := c.takeOver(ctx, &s)
		if err == nil && snapshots {
			_, err = removeEach(ctx, of, have)
		}
		// Without its volume or image, or a SnapshotsDir that it may use, it has left nothing half done.
		if err != nil && !errors.Is(err, ashlar.NotExist) && (snapshots || !errors.Is(err, ashlar.NotOwner)) {
			return err
		}
		return c.forgetSchedule(ctx, &s)
	})
}

// forgetSchedule deletes the document of a schedule, if it is still there.
func (c *Client) forgetSchedule(ctx context.Context, s *Schedule) error {
	for {
		d, err := c.Document(ctx, ScheduleDocuments+s.Name)
		if err != nil || d.Version == 0 {
			return err
		}
		if now, err := decodeSchedule(d); err != nil || now.ID != s.ID {
			return err
		}
		if err := c.PutDocuments(ctx, Document{Name: d.Name, Version: d.Version}); !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
}
