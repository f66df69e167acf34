package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

type eventsOptions struct {
	admin.EventQuery
	since, user string
}

func newEventsCmd(g *global) *cobra.Command {
	var o eventsOptions
	c := &cobra.Command{
		Use: "events", Short: "show the audit log of changes and cluster events",
		Long: `Shows the event log (audit log) for up to 90 days of uptime, oldest first. The
log records cluster configuration changes with their key, host and command.
It also records failures, failovers and repairs with their causes. Reading
it needs administrator rights or a console login.

With -json, the output is a JSON array. With --follow too, it is one JSON object
per line.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar events --since 12h
  ashlar events --key laptop --since 2026-12-01
  ashlar events --kind node,disk,pool --follow`,
		Args: args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error { return runEvents(c.Context(), g, o) },
	}
	f := c.Flags()
	f.StringVar(&o.since, "since", "", `show events newer than an age (30m, 12h, 7d) or a time ("2026-12-24 18:00")`)
	f.Uint64Var(&o.After, "after", 0, "show events after this event number (-json prints the numbers)")
	f.StringVar(&o.Key, "key", "", "show changes made with this key: a key name or ID, node:NAME, or secret")
	f.StringVar(&o.user, "user", "", "show changes made by this console user")
	f.StringSliceVar(&o.Kinds, "kind", nil, "show only these kinds of event, such as volume,image,node")
	f.BoolVarP(&o.Follow, "follow", "f", false, "keep running and print new events as they occur")
	g.completeFlag(c, "kind", cobra.FixedCompletions(admin.EventKinds(), cobra.ShellCompDirectiveNoFileComp))
	g.completeFlag(c, "key", g.completeKeys)
	return c
}

func (o *eventsOptions) query() (q admin.EventQuery, err error) {
	q = o.EventQuery
	q.Kinds = nil
	for _, k := range o.Kinds {
		if k = strings.ToLower(strings.TrimSpace(k)); !slices.Contains(admin.EventKinds(), k) {
			return q, usagef("invalid --kind %q: use one of %s", k, strings.Join(admin.EventKinds(), ", "))
		}
		if !slices.Contains(q.Kinds, k) {
			q.Kinds = append(q.Kinds, k)
		}
	}
	if o.since != "" {
		q.Since, err = parseSince(o.since, time.Now())
	}
	return q, err
}

// parseSince reads a time, or how long before now it is.
func parseSince(text string, now time.Time) (time.Time, error) {
	if d, err := config.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if t, ok := parseLocalTime(text, now.Location()); ok {
		return t, nil
	}
	return time.Time{}, usagef(`invalid --since %q: use an age such as 30m, 12h or 7d, or a time such as 2026-12-24 or "2026-12-24 18:00"`, text)
}

// parseLocalTime reads a date, with or without a time of day.
func parseLocalTime(text string, zone *time.Location) (_ time.Time, ok bool) {
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

func runEvents(ctx context.Context, g *global, o eventsOptions) error {
	q, err := o.query()
	if err != nil {
		return err
	}
	return g.admin(func(a *admin.Conn) error {
		all := []admin.Event{}
		for e, err := range a.Events(ctx, q) {
			if g.hidesFileNames() {
				e = console.EventWithoutFileNames(e)
			}
			switch {
			case q.Follow && ctx.Err() != nil:
				return nil
			case err != nil:
			case o.user != "" && !console.MadeBy(&e, o.user):
			case !g.json:
				_, err = fmt.Fprintln(g.Out, eventText(&e))
			case q.Follow:
				err = json.NewEncoder(g.Out).Encode(e)
			default:
				all = append(all, e)
			}
			if err != nil {
				return err
			}
		}
		if g.json {
			return printJSON(g.Out, all)
		}
		return nil
	})
}

// eventText is an event in one line. What the masters have verified comes before any word of the client's.
func eventText(e *admin.Event) string {
	who := "-"
	if e.Key != "" {
		who = strings.TrimSuffix(e.Key+"@"+e.Addr, "@")
	}
	s := fmt.Sprintf("%s  %-20s  %s %s %s", e.Time.Local().Format(time.DateTime), who, e.Kind, e.Subject, e.What)
	if e.Cause != "" {
		s += ": " + e.Cause
	}
	switch {
	case e.Key != "":
		s += "  [" + strings.TrimSpace(e.Host+" "+e.Command) + "]"
	case e.Group != 0:
		s += fmt.Sprintf("  [term %d, pg %d epoch %d]", e.Term, e.Group, e.Epoch)
	case e.Epoch != 0:
		s += fmt.Sprintf("  [term %d, epoch %d]", e.Term, e.Epoch)
	default:
		s += fmt.Sprintf("  [term %d]", e.Term)
	}
	return ashlar.Escaped(s)
}
