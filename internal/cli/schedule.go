package cli

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/schedule"
)

func newSnapshotCmd(g *global) *cobra.Command {
	const example = `  ashlar snapshot schedule add hourly main:/projects --every 1h --keep 2d
  ashlar snapshot schedule list`
	return newNoun("snapshot", "take snapshots by schedule",
		`Has the cluster take snapshots of files, trees and images by itself. Single ones are taken
by "ashlar fs snapshot" and "ashlar image snapshot create".`, example,
		newNoun("schedule", "say when snapshots are taken, and how long they are kept",
			`A schedule takes one snapshot at each of its times, whichever node fails, and removes its
own when they are old. Times at which the cluster was down are made up for by one.`, example,
			newScheduleAddCmd(g), newScheduleListCmd(g), newScheduleRemoveCmd(g)))
}

type scheduleOptions struct {
	every, keep, at, zone string
	replace               bool
}

func newScheduleAddCmd(g *global) *cobra.Command {
	var o scheduleOptions
	c := &cobra.Command{
		Use: "add NAME VOLUME:/PATH|IMAGE --every TIME --keep TIME", Short: "take snapshots of a file, tree or image from now on",
		Long: `Takes a snapshot now, and at each time of the schedule. A path that begins with / or . is
on a mounted volume. Snapshots of files and trees are VOLUME:/.snapshots/@GMT-TIME/PATH,
which Samba can show as Previous Versions; those of images are IMAGE@NAME-TIME.

A snapshot that is older than --keep is removed at the schedule's next time, but as many stay
as fit into --keep: a schedule that fails does not lose what it has. For many recent
snapshots and a few old ones, add several schedules.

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
	f.StringVar(&o.every, "every", "", "time between snapshots: a part of a day (15m, 6h), or whole days (1d, 2w)")
	f.StringVar(&o.keep, "keep", "", "how long each is kept: 36h, 30d, 8w, 1y")
	f.StringVar(&o.at, "at", "00:00", `one of the times: 22:30, or with weeks "sun 22:30" (Monday without a day)`)
	f.StringVar(&o.zone, "time-zone", "UTC", "of --at, such as Europe/Berlin")
	f.BoolVar(&o.replace, "replace", false, "give the schedule of that name these times; --keep holds for the snapshots that it has, too")
	return c
}

func (o *scheduleOptions) add(ctx context.Context, g *global, name, source string) (err error) {
	if o.every == "" || o.keep == "" {
		return usagef("say how often and for how long, as in --every 1h --keep 2d")
	}
	s := admin.Schedule{Name: name, TimeZone: o.zone}
	if s.Every, err = parseSpan("every", o.every); err != nil {
		return err
	}
	if s.Keep, err = parseSpan("keep", o.keep); err != nil {
		return err
	}
	if s.Offset, err = parseAt(o.at, s.Every); err != nil {
		return err
	}
	if path.IsAbs(source) || strings.HasPrefix(source, ".") {
		if source, err = g.locate(source, "write VOLUME:/PATH"); err != nil {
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
		switch s, err = f.c.AddSchedule(ctx, s, o.replace); {
		case errors.Is(err, ashlar.Exist):
			return hintf(err, "take another name; --replace changes the times of a schedule, but not what it is of")
		case errors.Is(err, ashlar.NotExist) && s.Image != "":
			return hintf(err, "`ashlar image list` shows the images there are; a file or tree is written VOLUME:/PATH")
		case err != nil:
			return err
		case g.json:
			return printJSON(g.Out, schedule.Describe(s, time.Now()))
		}
		g.sayf("a snapshot of %s is taken every %s and kept for %s; `ashlar snapshot schedule list %s` shows them",
			s.Source(), timesText(&s), spanText(s.Keep), s.Name)
		return nil
	})
}

func localTime(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format(time.DateTime)
}

func newScheduleListCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME]", Short: "list the schedules, or one with its snapshots",
		Long: `Lists the schedules, with times as this machine shows them. The state is "ok", "due" (a
snapshot is being taken), "late" (that takes too long) or "failed" (it is tried again).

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
	var snapshots bool
	c := &cobra.Command{
		Use: "remove NAME", Short: "take no more snapshots by a schedule",
		Long: `Removes a schedule. Its snapshots stay until they are removed by hand; a later schedule of
the same name does not take them over.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar snapshot schedule remove hourly
  ashlar snapshot schedule remove hourly --delete-snapshots`,
		Args: args(1, 1), ValidArgsFunction: g.completeSchedules,
		RunE: func(c *cobra.Command, a []string) error {
			return g.session(c.Context(), func(cl *client.Client) error {
				if err := cl.RemoveSchedule(c.Context(), a[0], snapshots); err != nil {
					return scheduleHint(err)
				}
				if snapshots {
					g.sayf("schedule %s and its snapshots are removed", a[0])
				} else {
					g.sayf("schedule %s is removed; its snapshots stay", a[0])
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&snapshots, "delete-snapshots", false, "delete the snapshots that it has taken, too")
	return c
}

func scheduleHint(err error) error {
	if errors.Is(err, ashlar.NotExist) {
		return hintf(err, "`ashlar snapshot schedule list` shows the schedules there are")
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
