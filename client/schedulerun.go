package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// scheduleErrorMax is how many bytes of an error's text a schedule keeps.
const scheduleErrorMax = 1024

// ScheduledSnapshot is a snapshot that a schedule has taken.
type ScheduledSnapshot struct {
	Name  string    `json:"name"`  // VOLUME:/path or POOL/NAME@SNAPSHOT
	Taken time.Time `json:"taken"` // when it was taken

	top string // the name of a cloned tree in SnapshotsDir
	id  uint64 // of a volume snapshot
}

// series is the snapshots of one schedule. Each is marked as the schedule's before it can be seen, so
// they themselves tell who comes after a failure what was done.
type series interface {
	// usable says why no snapshot could be taken.
	usable(ctx context.Context) error
	// cleanUp removes what is half done. The previous holder of the lock adds no snapshot afterwards.
	cleanUp(ctx context.Context) error
	list(ctx context.Context) ([]ScheduledSnapshot, error)
	// take adds one. It calls held, which fails if the lock is lost, when the next cleanUp would stop it.
	take(ctx context.Context, now time.Time, held func() error) error
	remove(ctx context.Context, s ScheduledSnapshot) error
}

func (c *Client) series(ctx context.Context, s *admin.Schedule) (series, error) {
	if s.Image != "" {
		return imageSeries{c, s}, nil
	}
	v, err := c.Volume(ctx, s.Volume)
	if err != nil {
		return nil, err
	}
	return volumeSeries{treeSeries{v.WithCred(ashlar.Cred{}), s}}, nil
}

// ScheduledSnapshots lists the existing snapshots of a schedule, oldest first.
func (c *Client) ScheduledSnapshots(ctx context.Context, s admin.Schedule) ([]ScheduledSnapshot, error) {
	of, err := c.series(ctx, &s)
	if err != nil {
		return nil, err
	}
	return oldestFirst(ctx, of)
}

func oldestFirst(ctx context.Context, of series) ([]ScheduledSnapshot, error) {
	have, err := of.list(ctx)
	slices.SortStableFunc(have, func(a, b ScheduledSnapshot) int { return a.Taken.Compare(b.Taken) })
	return have, err
}

// takeOver cleans up after the previous holder of a schedule's lock, and lists its snapshots.
func (c *Client) takeOver(ctx context.Context, s *admin.Schedule) (of series, have []ScheduledSnapshot, err error) {
	if of, err = c.series(ctx, s); err == nil {
		err = of.cleanUp(ctx)
	}
	if err == nil {
		have, err = oldestFirst(ctx, of)
	}
	return of, have, err
}

// RunSchedule takes a schedule's snapshot if one is due, deletes expired snapshots, and records the
// result. The cluster calls it automatically. Concurrent and interrupted calls are safe: they leave
// at most one snapshot for each scheduled time, and never an incomplete one.
func (c *Client) RunSchedule(ctx context.Context, name string) error {
	return c.withExclusiveLock(ctx, admin.ScheduleDocuments+name, func(ctx context.Context, l *Lock) error {
		s, err := admin.ReadSchedule(ctx, c, name)
		if err != nil {
			return err
		}
		s.Error = ""
		of, have, err := c.takeOver(ctx, &s)
		if err == nil {
			err = runDue(ctx, &s, c.now(), of, have, func() error {
				if l.LeaseLeft() <= 0 {
					return l.wasLost()
				}
				return nil
			})
		}
		if ctx.Err() != nil { // no failure of the schedule: another goes on
			return ctx.Err()
		}
		if err != nil {
			s.Error = err.Error()
		}
		return cmp.Or(err, state.Change(ctx, c, admin.ScheduleDocuments+name, func(d *admin.Schedule) {
			if d.ID == s.ID {
				d.Last, d.Kept, d.ImageUUID = s.Last, s.Kept, cmp.Or(d.ImageUUID, s.ImageUUID)
				noteError(&d.ScheduleState, c.now(), s.Error)
			}
		}))
	})
}

// now returns the time of day. A node gives its schedules a clock that shows the cluster time.
func (c *Client) now() time.Time {
	return time.Unix(0, cmp.Or(c.conf.internal.Clock, clock.Real).Wall()).UTC()
}

// noteError records the outcome of a run. text is empty after a success.
func noteError(s *admin.ScheduleState, now time.Time, text string) {
	if text == "" {
		s.Error, s.Failing = "", time.Time{}
		return
	}
	if s.Error == "" {
		s.Failing = now
	}
	if s.Error = text; len(s.Error) > scheduleErrorMax { // a long path: the reason is at the end
		s.Error = "..." + s.Error[len(s.Error)-scheduleErrorMax:]
	}
}

// runDue takes and removes the snapshots that are due, and sets s.Last and s.Kept.
func runDue(ctx context.Context, s *admin.Schedule, now time.Time, of series, have []ScheduledSnapshot, held func() error) (err error) {
	if s.Last.Sub(now) > state.ScheduleClockSkew {
		s.Last = time.Time{}
	}
	for _, h := range have {
		if h.Taken.After(s.Last) && h.Taken.Sub(now) <= state.ScheduleClockSkew {
			s.Last = h.Taken
		}
	}
	if !s.Due(now).After(now) {
		if err = of.take(ctx, now, held); err == nil {
			s.Last, have = now, append(have, ScheduledSnapshot{Taken: now})
		}
	}
	removed, rerr := removeEach(ctx, of, expired(s, have, now))
	s.Kept = len(have) - removed
	return cmp.Or(err, rerr)
}

// removeEach removes the snapshots that it can, and returns the first reason why not all.
func removeEach(ctx context.Context, of series, all []ScheduledSnapshot) (removed int, first error) {
	for _, s := range all {
		if err := of.remove(ctx, s); err == nil || errors.Is(err, ashlar.NotExist) {
			removed++
		} else if first == nil {
			first = err
		}
	}
	return removed, first
}

// imageSeries is snapshots of an image, IMAGE@SCHEDULE-TIME. Each comes and goes by one commit.
type imageSeries struct {
	c *Client
	s *admin.Schedule
}

// usable also binds a schedule to its image, unless it is bound already.
func (i imageSeries) usable(ctx context.Context) error {
	info, err := i.c.Image(ctx, i.s.Image)
	if err != nil {
		return err
	}
	if i.s.ImageUUID = cmp.Or(i.s.ImageUUID, info.UUID); i.s.ImageUUID != info.UUID {
		return ashlar.E("snapshot", ashlar.Conflict, i.s.Image, errors.New(
			"the schedule's image was renamed or deleted, and another image has its name; to take snapshots of the new image, add the schedule again with --replace"))
	}
	return nil
}

func (i imageSeries) cleanUp(ctx context.Context) error {
	n, err := parseWhole(i.s.Image)
	if err != nil {
		return err
	}
	return i.c.discardFromImage(ctx, n, func(context.Context, *imageRecord) error { return nil })
}

func (i imageSeries) list(ctx context.Context) (out []ScheduledSnapshot, err error) {
	info, err := i.c.Image(ctx, i.s.Image)
	if err != nil {
		return nil, err
	}
	for _, s := range info.Snapshots {
		if s.Schedule == i.s.ID {
			out = append(out, ScheduledSnapshot{Name: info.Path() + "@" + s.Name, Taken: s.Created})
		}
	}
	return out, nil
}

func (i imageSeries) take(ctx context.Context, now time.Time, held func() error) error {
	if err := i.usable(ctx); err != nil {
		return err
	}
	return i.c.snapshotImage(ctx, i.s.Image+"@"+i.s.Name+"-"+now.Format("20060102T150405Z"), i.s.ID, held)
}

func (i imageSeries) remove(ctx context.Context, s ScheduledSnapshot) error {
	return i.c.deleteImageSnapshot(ctx, s.Name, i.s.ID)
}

// expired returns the snapshots whose retention has ended, oldest first. It always leaves Keep/Every
// snapshots, so that neither an outage nor a wrong clock deletes the history.
func expired(s *admin.Schedule, have []ScheduledSnapshot, now time.Time) []ScheduledSnapshot {
	n := 0
	for int64(len(have)-n) > s.Keep/s.Every && now.Unix()-have[n].Taken.Unix() >= s.Keep {
		n++
	}
	return have[:n]
}
