package clustercmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/report"
)

// NewScrub returns `ashlar scrub`.
func NewScrub(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("scrub", "show and configure the automatic scrub",
		`By default, Ashlar verifies and repairs all stored data every 30 days. This
scrub is spread over the period, has a limited bandwidth, and continues where it
stopped after a restart.

To scrub at once and at full speed, use "ashlar disk scrub".`,
		`  ashlar scrub status
  ashlar scrub set --every 14d --bandwidth 32MiB`,
		newScrubStatusCmd(inv), newScrubSetCmd(inv), newScrubPauseCmd(inv), newScrubResumeCmd(inv))
}

func newScrubStatusCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the settings and the backlog of the automatic scrub",
		Long: `Shows whether the automatic scrub is on, its period and bandwidth, the number of
placement groups that are due or being scrubbed, and the number of disks whose
scrub is overdue. "ashlar disk list" shows the last complete scrub of each disk.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar scrub status
  ashlar scrub status -json`,
		Args: command.Args(0, 0),
		RunE: inv.RunStatus(func(st *report.Status) error {
			return printScrubStatus(inv, st)
		}),
	}
}

func printScrubStatus(inv *command.Invocation, st *report.Status) error {
	s := st.Scrub
	if s == nil {
		return command.MissingStatus("the scrub status")
	}
	overdue := 0
	for _, d := range st.Disks {
		if d.ScrubOverdue {
			overdue++
		}
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, struct {
			*report.ScrubStatus
			Overdue int `json:"disks_overdue"`
		}{s, overdue})
	}
	state, every := "on", command.SpanText(int64(s.Every))
	if s.Every == 0 {
		state, every = "off", "-"
	} else if s.Paused {
		state = "paused"
	}
	t := table.New("state", "every", "limit per disk", "groups due", "disks overdue")
	t.Add(state, table.Seconds(s.Every, every), table.Rate(s.Bandwidth), s.Due, overdue)
	inv.PrintTable(t)
	return nil
}

// lastScrub is the cell for the last complete scrub of a disk.
func lastScrub(d *report.DiskStatus) table.Cell {
	text := "never"
	if !d.LastScrub.IsZero() {
		age := time.Duration(d.ScrubAge * float64(time.Second))
		for _, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
			if age >= 2*unit || unit == time.Second {
				text = command.SpanText(int64(max(age.Truncate(unit), time.Second).Seconds())) + " ago"
				break
			}
		}
	}
	if d.ScrubOverdue {
		text += " (overdue)"
	}
	return table.Seconds(d.ScrubAge, text)
}

func newScrubSetCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set", Short: "change the period or bandwidth of the automatic scrub, or switch it off",
		Long: `Changes the settings of the automatic scrub for the whole cluster.

--every can be from 1s to 365d. With "--every off", nothing is scrubbed
automatically, and "ashlar status" no longer warns about overdue scrubs.

--bandwidth limits how fast each disk scrubs the placement groups whose primary
replica it holds. The other replicas of these groups are read at the same speed.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar scrub set --every 14d --bandwidth 32MiB
  ashlar scrub set --every off`,
		Args: command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			now := schema.Scrubs.New(given)
			s := admin.ScrubSettings{Every: now.Every, Off: given.Has("every") && now.Every == 0, Bandwidth: now.Bandwidth}
			return changeScrub(inv, "changed the automatic scrub", func(a *admin.Conn) error { return a.SetScrub(c.Context(), s) })
		},
	}
	inv.AddSetFlags(c, given, schema.Scrubs.Fields)
	return c
}

func changeScrub(inv *command.Invocation, done string, change func(*admin.Conn) error) error {
	return inv.Admin(func(a *admin.Conn) error {
		if err := change(a); err != nil {
			return err
		}
		inv.Sayf("%s", done)
		return nil
	})
}

func newScrubPauseCmd(inv *command.Invocation) *cobra.Command {
	return scrubSwitch(inv, "pause", `Pauses the automatic scrub within seconds, until you run "ashlar scrub resume".
"ashlar status" still warns if a scrub becomes overdue during the pause.`,
		"the automatic scrub is paused", (*admin.Conn).PauseScrub)
}

func newScrubResumeCmd(inv *command.Invocation) *cobra.Command {
	return scrubSwitch(inv, "resume", `Resumes the automatic scrub where "ashlar scrub pause" stopped it. If the scrub is
switched off, also set a period with "ashlar scrub set --every".`,
		"the automatic scrub is no longer paused", (*admin.Conn).ResumeScrub)
}

func scrubSwitch(inv *command.Invocation, verb, long, done string, set func(*admin.Conn, context.Context) error) *cobra.Command {
	return &cobra.Command{
		Use: verb, Short: verb + " the automatic scrub",
		Long:    long + "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: "  ashlar scrub " + verb + "\n  ashlar scrub " + verb + " && ashlar scrub status",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return changeScrub(inv, done, func(a *admin.Conn) error { return set(a, c.Context()) })
		},
	}
}
