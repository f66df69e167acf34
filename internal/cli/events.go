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
)

type eventsOptions struct {
	admin.EventQuery
	since string
}

func newEventsCmd(g *global) *cobra.Command {
	var o eventsOptions
	c := &cobra.Command{
		Use: "events", Short: "who changed what, and what happened to the cluster",
		Long: `Shows the event log of the last 90 days, oldest first: every change of
configuration with key, host and command, and what failed, moved and was
repaired with its cause. It takes the right to administer.

With -json it prints a list; with --follow too, one event a line.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar events --since 12h
  ashlar events --key laptop --since 2026-12-01
  ashlar events --kind node,disk,pool --follow`,
		Args: args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error { return runEvents(c.Context(), g, o) },
	}
	f := c.Flags()
	f.StringVar(&o.since, "since", "", `only those of the last 30m, 12h, 7d, or since "2026-12-24 18:00"`)
	f.Uint64Var(&o.After, "after", 0, "only those of a higher number, which -json shows")
	f.StringVar(&o.Key, "key", "", "only what was done by a key: its name or id, node:NAME, or secret")
	f.StringSliceVar(&o.Kinds, "kind", nil, "only of these kinds, such as volume,image,node")
	f.BoolVarP(&o.Follow, "follow", "f", false, "go on with events as they come")
	g.completeFlag(c, "kind", cobra.FixedCompletions(admin.EventKinds(), cobra.ShellCompDirectiveNoFileComp))
	g.completeFlag(c, "key", g.completeKeys)
	return c
}

func (o *eventsOptions) query() (q admin.EventQuery, err error) {
	q = o.EventQuery
	q.Kinds = nil
	for _, k := range o.Kinds {
		if k = strings.ToLower(strings.TrimSpace(k)); !slices.Contains(admin.EventKinds(), k) {
			return q, usagef("--kind %q: want one of %s", k, strings.Join(admin.EventKinds(), ", "))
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
	if seconds, err := parseSpan("since", text); err == nil {
		return time.Unix(now.Unix()-seconds, 0), nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, usagef(`--since %q: want such as 30m, 12h, 7d, 2026-12-24 or "2026-12-24 18:00"`, text)
}

func runEvents(ctx context.Context, g *global, o eventsOptions) error {
	q, err := o.query()
	if err != nil {
		return err
	}
	return g.admin(func(a *admin.Conn) error {
		all := []admin.Event{}
		for e, err := range a.Events(ctx, q) {
			switch {
			case q.Follow && ctx.Err() != nil:
				return nil
			case err != nil:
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
