package snapshotcmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/schedule"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

func newScheduleCmd(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("schedule", "manage snapshot schedules and retention",
		`Manages snapshot schedules. The cluster takes one snapshot at each scheduled
time, even if a node fails. A schedule deletes its own snapshots when their
retention time has passed.

After missed times, a single snapshot catches up.`,
		`  ashlar snapshot schedule add hourly main:/ --every 1h --keep 2d
  ashlar snapshot schedule list`,
		newScheduleAddCmd(inv), newScheduleListCmd(inv), newScheduleRemoveCmd(inv))
}

// scheduleOwners describes the owners of the snapshots that schedules have taken. It leaves them out
// if the schedules cannot be read.
func scheduleOwners(ctx context.Context, inv *command.Invocation, list []listedSnapshot) map[string]string {
	owners := map[string]string{}
	_ = inv.Admin(func(a *admin.Conn) error {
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
	given          field.Changes
	replace, force bool
}

func newScheduleAddCmd(inv *command.Invocation) *cobra.Command {
	o := scheduleOptions{given: field.Changes{}}
	c := &cobra.Command{
		Use: "add NAME VOLUME:/PATH|IMAGE --every TIME --keep TIME", Short: "add a snapshot schedule for a volume or an image",
		Long: `Adds a schedule, which takes one snapshot now and one at each scheduled time.
The source is a path in a volume (VOLUME:/PATH), a path on a mounted volume
(which must begin with / or .), or an image.

For a path, the schedule takes snapshots of the whole volume, and fails while
the path does not exist or the volume has 900 snapshots. The files appear as
VOLUME:/.snapshots/@GMT-TIME/PATH. SMB clients see them as Previous Versions.
Snapshots of images are named IMAGE@NAME-TIME.

Snapshots older than --keep are deleted at the next scheduled time. However, the
schedule always keeps a full set of snapshots: with "--every 1h --keep 2d", it
keeps the newest 48, even after a long outage. To keep many recent snapshots and
a few old ones, add several schedules.

If --replace shortens the retention so that existing snapshots expire, the
command lists them and needs --force.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot schedule add hourly main:/projects --every 1h --keep 2d
  ashlar snapshot schedule add nightly main:/projects --every 1d --at 22:30 --time-zone Europe/Berlin --keep 30d
  ashlar snapshot schedule add db fast/db --every 1w --at "sun 03:00" --keep 1y`,
		Args: command.Args(2, 2),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			if len(a) != 1 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			images, _ := imagecmd.CompleteImages(inv)(c, nil, word)
			return images, cobra.ShellCompDirectiveDefault
		},
		RunE: func(c *cobra.Command, a []string) error { return o.add(c.Context(), inv, a[0], a[1]) },
	}
	inv.AddCreateFlags(c, o.given, schema.Schedules.Fields)
	f := c.Flags()
	f.BoolVar(&o.replace, "replace", false, "change an existing schedule; omitted flags return to their defaults, and --keep also applies to its snapshots")
	f.BoolVar(&o.force, "force", false, "with --replace: accept that a shorter retention deletes existing snapshots")
	return c
}

func (o *scheduleOptions) add(ctx context.Context, inv *command.Invocation, name, source string) (err error) {
	if !o.given.Has("every") || !o.given.Has("keep") {
		return cmderr.Usagef("--every and --keep are required, as in --every 1h --keep 2d")
	}
	settings := schema.Schedules.New(o.given)
	s := settings.Schedule
	s.Name = name
	if s.Offset, err = ParseAt(settings.At, s.Every); err != nil {
		return err
	}
	if path.IsAbs(source) || strings.HasPrefix(source, ".") {
		if source, err = inv.Locate(source, "write the path as VOLUME:/PATH"); err != nil {
			return err
		}
	}
	return inv.WithFiles(ctx, func(f *command.Files) error {
		if r, ok := command.ParseVolumePath(source); ok {
			v, err := f.Volume(ctx, r)
			if err != nil {
				return err
			}
			s.Volume, s.Path = v.Name(), r.Name
		} else {
			s.Image = source
		}
		if o.replace && !o.force {
			if lost, err := f.Client.SnapshotsLostTo(ctx, s); err != nil || len(lost) > 0 {
				return cmp.Or(err, cmderr.NeedsForcef(command.Failf(ashlar.Conflict, "nothing was changed: the new retention would permanently delete %s", scheduledText(lost)),
					"`ashlar snapshot schedule list %s` shows the snapshots", name))
			}
		}
		if s, err = f.Client.AddSchedule(ctx, s, o.replace); errors.Is(err, ashlar.Exist) {
			all, _, _ := admin.ReadSchedules(ctx, f.Client) // on failure, the refusal stands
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
			return cmderr.Hintf(err, "choose another name, or use --replace to change the times of the existing schedule (its source cannot change)")
		case errors.Is(err, ashlar.NotExist) && s.Image != "":
			return cmderr.Hintf(err, "run `ashlar image list` to see the images; for a file or directory, write VOLUME:/PATH")
		case err != nil:
			return err
		case inv.JSON:
			return command.PrintJSON(inv.Out, schedule.Describe(s, time.Now()))
		}
		inv.Sayf("a snapshot of %s is taken every %s and kept for %s; run `ashlar snapshot schedule list %s` to see the snapshots",
			s.Source(), TimesText(&s), command.SpanText(s.Keep), s.Name)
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

func newScheduleListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Short: "list the schedules, or the snapshots of one schedule",
		Long: `Lists the snapshot schedules. If you give NAME, it shows that schedule and its
snapshots. LAST and NEXT are snapshot times in this machine's time zone. STATE
is one of:

  ok      The schedule is up to date.
  due     A snapshot is waiting or being taken.
  late    A snapshot is overdue.
  failed  The last attempt failed and will be retried.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot schedule list
  ashlar snapshot schedule list hourly -json`,
		Args: command.Args(0, 1), ValidArgsFunction: CompleteSchedules(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if len(a) == 1 {
				return inv.Session(c.Context(), func(cl *client.Client) error { return listSchedule(c.Context(), inv, cl, a[0]) })
			}
			return inv.Admin(func(a *admin.Conn) error {
				all, err := schedule.List(c.Context(), a)
				if err != nil {
					return err
				}
				return printSchedules(inv, all)
			})
		},
	}
}

func listSchedule(ctx context.Context, inv *command.Invocation, c *client.Client, name string) error {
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
	return printSchedules(inv, []schedule.Info{i})
}

func printSchedules(inv *command.Invocation, all []schedule.Info) error {
	if inv.JSON {
		return command.PrintJSON(inv.Out, all)
	}
	t := table.New("name", "of", "every", "keep", "kept", "last", "next", "state")
	snapshots := table.New("snapshot", "taken")
	for _, i := range all {
		keep := table.Seconds(float64(i.Keep), command.SpanText(i.Keep))
		t.Add(table.Ref(table.Schedule, i.Name), i.Source(), TimesText(&i.Schedule), keep, i.Kept, field.FormatTime(i.Last), field.FormatTime(i.Next), table.StateOf(i.State))
		for _, s := range i.Snapshots {
			snapshots.Add(s.Name, field.FormatTime(s.Taken))
		}
	}
	inv.PrintTable(t)
	for _, i := range all {
		if inv.HidesFileNames() {
			i.Error = command.CauseForAdmins
		}
		if what := i.Problem(); what != "" {
			inv.Sayf("%s", what)
		}
	}
	if len(snapshots.Rows) > 0 {
		inv.Sayf("")
		inv.PrintTable(snapshots)
	}
	return nil
}

func newScheduleRemoveCmd(inv *command.Invocation) *cobra.Command {
	var snapshots, force bool
	c := &cobra.Command{
		Use: "remove NAME", Short: "remove a snapshot schedule",
		Long: `Removes a snapshot schedule. Its snapshots remain until you delete them, unless
you add --delete-snapshots and --force. A new schedule with the same name does
not manage the old snapshots.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar snapshot schedule remove hourly
  ashlar snapshot schedule remove hourly --delete-snapshots --force`,
		Args: command.Args(1, 1), ValidArgsFunction: CompleteSchedules(inv),
		RunE: func(c *cobra.Command, a []string) error {
			return inv.Session(c.Context(), func(cl *client.Client) error {
				if snapshots && !force {
					return refuseSnapshotDeletion(c.Context(), cl, a[0])
				}
				if err := cl.RemoveSchedule(c.Context(), a[0], snapshots); err != nil {
					return scheduleHint(err)
				}
				if snapshots {
					inv.Sayf("removed schedule %s and its snapshots", a[0])
				} else {
					inv.Sayf("removed schedule %s; its snapshots were kept", a[0])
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
	return cmderr.NeedsForcef(command.Failf(ashlar.Conflict, "nothing was changed: removing schedule %s would permanently delete %s", name, scheduledText(have)),
		"omit --delete-snapshots to keep them")
}

func scheduleHint(err error) error {
	if errors.Is(err, ashlar.NotExist) {
		return cmderr.Hintf(err, "run `ashlar snapshot schedule list` to see the schedules")
	}
	return err
}

// CompleteSchedules offers the names of the snapshot schedules.
func CompleteSchedules(inv *command.Invocation) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		if len(a) == 0 {
			_ = inv.Admin(func(a *admin.Conn) error { // without an answer there is nothing to offer
				all, err := schedule.List(ctx, a)
				for _, s := range all {
					names = append(names, s.Name)
				}
				return err
			})
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
