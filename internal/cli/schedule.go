package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newScheduleCmd(g *global) *cobra.Command {
	return newNoun("schedule", "manage snapshot schedules and retention",
		`Manages snapshot schedules. The cluster takes one snapshot at each scheduled
time, even if a node fails. A schedule deletes its own snapshots when their
retention time has passed.

After missed times, a single snapshot catches up.`,
		`  ashlar snapshot schedule add hourly main:/ --every 1h --keep 2d
  ashlar snapshot schedule list`,
		newScheduleAddCmd(g), newScheduleListCmd(g), newScheduleRemoveCmd(g))
}

// scheduleOwners describes the owners of the snapshots that schedules have taken. It leaves them out
// if the schedules cannot be read.
func (g *global) scheduleOwners(ctx context.Context, list []listedSnapshot) map[string]string {
	owners := map[string]string{}
	_ = g.admin(func(a *admin.Conn) error {
		all, err := schedule.List(ctx, a)
		if err != nil {
			return err
		}
		for _, s := range list {
			if strings.HasPrefix(s.Owner, "schedule/") {
				owners[s.Owner] = "a removed schedule"
			}
		}
		for _, s := range all {
			owners["schedule/"+s.ID] = "schedule " + s.Name
		}
		return nil
	})
	return owners
}

type scheduleOptions struct {
	every, keep, at, zone string
	replace, force        bool
}

func newScheduleAddCmd(g *global) *cobra.Command {
	var o scheduleOptions
	c := &cobra.Command{
		Use: "add NAME VOLUME:/PATH|IMAGE --every TIME --keep TIME", Short: "add a snapshot schedule for a volume or an image",
		Long: `Adds a schedule, which takes one snapshot now and one at each scheduled time.
The source is a path in a volume (VOLUME:/PATH), a path on a mounted volume
(which must begin with / or .), or an image.

For a path, the schedule takes snapshots of the whole volume, and fails while
the path does not exist. If the volume has 900 snapshots, or during some
upgrades, it only clones the path. The files appear as
VOLUME:/.snapshots/@GMT-TIME/PATH. SMB clients see them as Previous Versions.
Snapshots of images are named IMAGE@NAME-TIME.

Snapshots older than --keep are deleted at the next scheduled time. However, the
schedule always keeps a full set of snapshots: with "--every 1h --keep 2d", it
keeps the newest 48, even after a long outage. To keep many recent snapshots and
a few old ones, add several schedules.

If --replace shortens the retention so that existing snapshots expire, the
command lists them and needs --force.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar snapshot schedule add hourly main:/projects --every 1h --keep 2d
  ashlar snapshot schedule add nightly main:/projects --every 1d --at 22:30 --time-zone Europe/Berlin --keep 30d
  ashlar snapshot schedule add db fast/db --every 1w --at "sun 03:00" --keep 1y`,
		Args: args(2, 2),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) != 1 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			images, _ := g.completeImages(c, nil, word)
			return images, cobra.ShellCompDirectiveDefault
		},
		RunE: func(c *cobra.Command, a []string) error { return o.add(c.Context(), g, a[0], a[1]) },
	}
	f := c.Flags()
	f.StringVar(&o.every, "every", "", "interval between snapshots; it must divide a day evenly (15m, 6h) or be whole days (1d, 2w)")
	f.StringVar(&o.keep, "keep", "", "how long to keep each snapshot, such as 36h, 30d, 8w or 1y")
	f.StringVar(&o.at, "at", "00:00", "time of day to align the schedule to, such as 22:30; for weekly schedules also a day, as in \"sun 22:30\" (Monday if omitted)")
	f.StringVar(&o.zone, "time-zone", "UTC", "time zone of --at, such as Europe/Berlin")
	f.BoolVar(&o.replace, "replace", false, "change an existing schedule; omitted flags return to their defaults, and --keep also applies to its snapshots")
	f.BoolVar(&o.force, "force", false, "with --replace: accept that a shorter retention deletes existing snapshots")
	return c
}

func (o *scheduleOptions) add(ctx context.Context, g *global, name, source string) (err error) {
	if o.every == "" || o.keep == "" {
		return usagef("--every and --keep are required, as in --every 1h --keep 2d")
	}
	s := admin.Schedule{Name: name, TimeZone: o.zone}
	if s.Every, err = parseSeconds(o.every); err != nil {
		return usagef("invalid --every: %v", err)
	}
	if s.Keep, err = parseSeconds(o.keep); err != nil {
		return usagef("invalid --keep: %v", err)
	}
	if s.Offset, err = parseAt(o.at, s.Every); err != nil {
		return err
	}
	if path.IsAbs(source) || strings.HasPrefix(source, ".") {
		if source, err = g.locate(source, "write the path as VOLUME:/PATH"); err != nil {
			return err
		}
	}
	return g.files(ctx, func(f *files) error {
		if r, ok := parseRemote(source); ok {
			v, err := f.volume(ctx, r)
			if err != nil {
				return err
			}
			s.Volume, s.Path = v.Name(), r.name
		} else {
			s.Image = source
		}
		if o.replace && !o.force {
			if lost, err := f.c.SnapshotsLostTo(ctx, s); err != nil || len(lost) > 0 {
				return cmp.Or(err, cmderr.NeedsForcef(failf(ashlar.Conflict, "nothing was changed: the new retention would permanently delete %s", scheduledText(lost)),
					"`ashlar snapshot schedule list %s` shows the snapshots", name))
			}
		}
		if s, err = f.c.AddSchedule(ctx, s, o.replace); errors.Is(err, ashlar.Exist) {
			all, _, _ := admin.ReadSchedules(ctx, f.c) // on failure, the refusal stands
			for _, old := range all {
				if same := s; old.ImageUUID == s.ImageUUID {
					if same.ScheduleState = old.ScheduleState; same == old {
						s, err = old, nil
					}
				}
			}
		}
		switch {
		case errors.Is(err, ashlar.Exist):
			return hintf(err, "choose another name, or use --replace to change the times of the existing schedule (its source cannot change)")
		case errors.Is(err, ashlar.NotExist) && s.Image != "":
			return hintf(err, "run `ashlar image list` to see the images; for a file or directory, write VOLUME:/PATH")
		case err != nil:
			return err
		case g.json:
			return printJSON(g.Out, schedule.Describe(s, time.Now()))
		}
		g.sayf("a snapshot of %s is taken every %s and kept for %s; run `ashlar snapshot schedule list %s` to see the snapshots",
			s.Source(), timesText(&s), spanText(s.Keep), s.Name)
		return nil
	})
}

// scheduledText names some snapshots, which are in order of time.
func scheduledText(list []client.ScheduledSnapshot) string {
	switch n := len(list); n {
	case 0:
		return "its snapshots"
	case 1:
		return "the snapshot " + list[0].Name
	default:
		return fmt.Sprintf("%d snapshots, from %s to %s", n, list[0].Name, list[n-1].Name)
	}
}

func localTime(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format(time.DateTime)
}

func newScheduleListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Short: "list the schedules, or the snapshots of one schedule",
		Long: `Lists the snapshot schedules. If you give NAME, it shows that schedule and its
snapshots. LAST and NEXT are snapshot times in this machine's time zone. STATE
is one of:

  ok      The schedule is up to date.
  due     A snapshot is waiting or being taken.
  late    A snapshot is overdue.
  failed  The last attempt failed and will be retried, or made only a clone.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar snapshot schedule list
  ashlar snapshot schedule list hourly -json`,
		Args: args(0, 1), ValidArgsFunction: g.completeSchedules,
		RunE: func(c *cobra.Command, a []string) error {
			if len(a) == 1 {
				return g.session(c.Context(), func(cl *client.Client) error { return listSchedule(c.Context(), g, cl, a[0]) })
			}
			return g.admin(func(a *admin.Conn) error {
				all, err := schedule.List(c.Context(), a)
				if err != nil {
					return err
				}
				return printSchedules(g, all)
			})
		},
	}
}

func listSchedule(ctx context.Context, g *global, c *client.Client, name string) error {
	s, err := admin.ReadSchedule(ctx, c, name)
	if err != nil {
		return scheduleHint(err)
	}
	have, err := c.ScheduledSnapshots(ctx, s)
	if err != nil && !errors.Is(err, ashlar.NotExist) { // they went with their volume or image
		return err
	}
	i := schedule.Describe(s, time.Now())
	i.Kept, i.Snapshots = len(have), append([]client.ScheduledSnapshot{}, have...)
	return printSchedules(g, []schedule.Info{i})
}

func printSchedules(g *global, all []schedule.Info) error {
	if g.json {
		return printJSON(g.Out, all)
	}
	t := table.New("name", "of", "every", "keep", "kept", "last", "next", "state")
	snapshots := table.New("snapshot", "taken")
	for _, i := range all {
		keep := table.Seconds(float64(i.Keep), spanText(i.Keep))
		t.Add(table.Ref(table.Schedule, i.Name), i.Source(), timesText(&i.Schedule), keep, i.Kept, localTime(i.Last), localTime(i.Next), table.StateOf(i.State))
		for _, s := range i.Snapshots {
			snapshots.Add(s.Name, localTime(s.Taken))
		}
	}
	g.printTable(t)
	for _, i := range all {
		if g.hidesFileNames() {
			i.Error = causeForAdmins
		}
		if what := i.Trouble(); what != "" {
			g.sayf("%s", what)
		}
	}
	if len(snapshots.Rows) > 0 {
		g.sayf("")
		g.printTable(snapshots)
	}
	return nil
}

func newScheduleRemoveCmd(g *global) *cobra.Command {
	var snapshots, force bool
	c := &cobra.Command{
		Use: "remove NAME", Short: "remove a snapshot schedule",
		Long: `Removes a snapshot schedule. Its snapshots remain until you delete them, unless
you add --delete-snapshots and --force. A new schedule with the same name does
not manage the old snapshots.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar snapshot schedule remove hourly
  ashlar snapshot schedule remove hourly --delete-snapshots --force`,
		Args: args(1, 1), ValidArgsFunction: g.completeSchedules,
		RunE: func(c *cobra.Command, a []string) error {
			return g.session(c.Context(), func(cl *client.Client) error {
				if snapshots && !force {
					return refuseSnapshotDeletion(c.Context(), cl, a[0])
				}
				if err := cl.RemoveSchedule(c.Context(), a[0], snapshots); err != nil {
					return scheduleHint(err)
				}
				if snapshots {
					g.sayf("removed schedule %s and its snapshots", a[0])
				} else {
					g.sayf("removed schedule %s; its snapshots were kept", a[0])
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&snapshots, "delete-snapshots", false, "also delete the snapshots that the schedule has taken")
	c.Flags().BoolVar(&force, "force", false, "with --delete-snapshots: confirm the permanent deletion")
	return c
}

// refuseSnapshotDeletion returns an error that names the snapshots of a schedule.
func refuseSnapshotDeletion(ctx context.Context, c *client.Client, name string) error {
	s, err := admin.ReadSchedule(ctx, c, name)
	if err != nil {
		return scheduleHint(err)
	}
	have, _ := c.ScheduledSnapshots(ctx, s) // this fails for a renamed source
	return cmderr.NeedsForcef(failf(ashlar.Conflict, "nothing was changed: removing schedule %s would permanently delete %s", name, scheduledText(have)),
		"omit --delete-snapshots to keep them")
}

func scheduleHint(err error) error {
	if errors.Is(err, ashlar.NotExist) {
		return hintf(err, "run `ashlar snapshot schedule list` to see the schedules")
	}
	return err
}

func (g *global) completeSchedules(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), completeTimeout)
	defer cancel()
	if len(a) == 0 {
		_ = g.admin(func(a *admin.Conn) error { // without an answer there is nothing to offer
			all, err := schedule.List(ctx, a)
			for _, s := range all {
				names = append(names, s.Name)
			}
			return err
		})
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}
