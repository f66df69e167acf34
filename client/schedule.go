package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
)

const daySeconds = 24 * 60 * 60

// checkSchedule validates a schedule and normalizes it.
func checkSchedule(s *admin.Schedule) error {
	fail := func(format string, a ...any) error {
		return ashlar.E("schedule", ashlar.Invalid, s.Name, fmt.Errorf(format, a...))
	}
	s.TimeZone = cmp.Or(s.TimeZone, "UTC")
	switch _, err := time.LoadLocation(s.TimeZone); {
	case !imageWord(s.Name) || len(s.Name) > admin.ScheduleNameMax:
		return fail("the schedule name must consist of letters, digits, '.', '_' and '-', and have at most %d characters", admin.ScheduleNameMax)
	case err != nil || strings.HasPrefix(strings.ToLower(s.TimeZone), "local"): // that is not the same on all nodes
		return fail("invalid time zone %q: expected a name such as UTC or Europe/Berlin", s.TimeZone)
	case s.Every <= 0 || daySeconds%s.Every != 0 && s.Every%daySeconds != 0:
		return fail("the snapshot interval must divide a day evenly (for example, 15m or 6h) or be a whole number of days")
	case s.Keep < s.Every || s.Keep > state.ScheduleKeepMax:
		return fail("the retention time of snapshots must be at least one schedule interval and at most 100 years")
	case s.Offset < 0 || s.Offset >= s.Every:
		return fail("the schedule's time offset must be at least 0 and less than its interval")
	case (s.Image == "") == (s.Volume == ""):
		return fail("a snapshot schedule needs either a path in a volume or an image, but not both")
	case s.Image != "":
		n, err := parseWhole(s.Image)
		s.Image, s.Path = n.String(), ""
		return err
	}
	if s.Path = path.Join("/", s.Path); within(s.Path, "/"+SnapshotsDir) {
		return fail("cannot schedule snapshots of %s because scheduled snapshots are stored there", s.Source())
	}
	return nil
}

// CheckSchedule validates a schedule and normalizes it, as [Client.AddSchedule] does in a cluster that has
// the given schedules. It does not check that the source exists.
func CheckSchedule(s *admin.Schedule, existing []admin.Schedule) error {
	if err := checkSchedule(s); err != nil {
		return err
	}
	all := slices.DeleteFunc(slices.Clone(existing), func(o admin.Schedule) bool { return o.Name == s.Name })
	if all = append(all, *s); len(all) > admin.SchedulesMax {
		return ashlar.E("schedule", ashlar.TooBig, "", fmt.Errorf("the cluster can have at most %d snapshot schedules", admin.SchedulesMax))
	}
	if retained(s, all) <= retained(s, existing) { // schedules that exceed the limit can be shortened one by one
		return nil
	}
	return CheckRetention(s, all)
}

// within reports whether an absolute path is dir or below it.
func within(p, dir string) bool { return dir == "/" || strings.HasPrefix(p+"/", dir+"/") }

// CheckRetention fails with [ashlar.TooBig] if the schedules of the volume or image of s together need
// more snapshots than schedules may take. The list must include s.
func CheckRetention(s *admin.Schedule, all []admin.Schedule) error {
	source, limit := "volume "+s.Volume, int64(admin.ScheduledVolumeMax)
	if s.Image != "" {
		source, limit = "image "+s.Image, admin.ScheduledImageMax
	}
	if n := retained(s, all); n > limit {
		return ashlar.E("schedule", ashlar.TooBig, s.Name, fmt.Errorf("the schedules of %s would keep %d snapshots, but the limit is %d; "+
			"shorten the retention of frequent snapshots, and add a less frequent schedule with a longer retention", source, n, limit))
	}
	return nil
}

// retained returns how many snapshots the schedules of the volume or image of s can have at one time.
func retained(s *admin.Schedule, all []admin.Schedule) (n int64) {
	for _, o := range all {
		if o.Image != s.Image || o.Volume != s.Volume {
			continue
		}
		if n += o.Keep / o.Every; o.Volume != "" {
			n += 2 // a snapshot that is about to expire, and the new one, which is taken first
		}
	}
	return n
}

// AddSchedule adds a snapshot schedule and returns it as stored. The cluster takes the first
// snapshot immediately. If the name is in use, AddSchedule fails with [ashlar.Exist], unless
// replace is set and both schedules have the same source. The new schedule then takes over the
// existing snapshots, after a run in progress has ended.
func (c *Client) AddSchedule(ctx context.Context, s admin.Schedule, replace bool) (admin.Schedule, error) {
	all, _, err := admin.ReadSchedules(ctx, c)
	if err != nil {
		return s, err
	}
	if err := CheckSchedule(&s, all); err != nil {
		return s, err
	}
	s.ImageUUID = "" // the name means today's image
	of, err := c.series(ctx, &s)
	if err == nil {
		err = of.usable(ctx)
	}
	if err != nil {
		return s, err
	}
	store := func(ctx context.Context, _ *Lock) error {
		return state.Edit(ctx, c, admin.ScheduleDocuments+s.Name, func(old *admin.Schedule, _ bool) error {
			if old.ID != "" && (!replace || old.Source() != s.Source()) {
				return ashlar.E("schedule", ashlar.Exist, s.Name, errors.New("a schedule with this name already takes snapshots of "+old.Source()))
			}
			old.ID, old.Changed, old.ImageUUID = cmp.Or(old.ID, newTag()), time.Now().UTC(), s.ImageUUID
			s.ScheduleState = old.ScheduleState
			*old = s
			return nil
		})
	}
	if replace { // the lock keeps a run from deleting snapshots by the old retention
		err = c.withExclusiveLock(ctx, admin.ScheduleDocuments+s.Name, store)
	} else {
		err = store(ctx, nil)
	}
	return s, err
}

// SnapshotsLostTo returns the snapshots that the next run would delete only because s has replaced the
// schedule of its name, oldest first.
func (c *Client) SnapshotsLostTo(ctx context.Context, s admin.Schedule) ([]ScheduledSnapshot, error) {
	if err := checkSchedule(&s); err != nil {
		return nil, err
	}
	old, err := admin.ReadSchedule(ctx, c, s.Name)
	if err != nil || old.Source() != s.Source() {
		return nil, unlessGone(err)
	}
	have, err := c.ScheduledSnapshots(ctx, old)
	if err != nil {
		return nil, unlessGone(err)
	}
	next := time.Now().Add(time.Duration(s.Every) * time.Second)
	have = append(have, ScheduledSnapshot{Taken: next})
	lost := expired(&s, have, next)
	return lost[min(len(lost), len(expired(&old, have, next))):], nil
}

// RemoveSchedule removes a schedule. If snapshots is set, it first waits for a snapshot in progress
// and deletes all snapshots of the schedule. Otherwise they are kept until you delete them. It
// fails with [ashlar.NotExist] if there is no such schedule. A schedule whose record is corrupt
// can only be removed without its snapshots.
func (c *Client) RemoveSchedule(ctx context.Context, name string, snapshots bool) error {
	s, err := admin.ReadSchedule(ctx, c, name)
	if errors.Is(err, ashlar.Corrupt) && !snapshots {
		return state.Remove(ctx, c, "remove schedule", admin.ScheduleDocuments, name)
	}
	if err != nil {
		return err
	}
	if snapshots {
		err = renamedSources{c, s}.deleteSnapshots(ctx)
	} else {
		err = c.forgetSchedule(ctx, &s) // a run in progress stops when it sees this
	}
	if err != nil {
		return err
	}
	return c.withExclusiveLock(ctx, admin.ScheduleDocuments+name, func(ctx context.Context, _ *Lock) error {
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
func (c *Client) forgetSchedule(ctx context.Context, s *admin.Schedule) error {
	for {
		d, err := c.Document(ctx, admin.ScheduleDocuments+s.Name)
		if err != nil || d.Version == 0 {
			return err
		}
		var now admin.Schedule
		if err := state.Decode(d, &now); err != nil || now.ID != s.ID {
			return err
		}
		if err := c.PutDocuments(ctx, ashlar.Document{Name: d.Name, Version: d.Version}); !errors.Is(err, ashlar.Conflict) {
			return err
		}
	}
}
