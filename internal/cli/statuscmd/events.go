package statuscmd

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
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/keycmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

type eventsOptions struct {
	admin.EventQuery
	since, user string
}

// NewEvents returns `ashlar events`.
func NewEvents(inv *command.Invocation) *cobra.Command {
	var o eventsOptions
	c := &cobra.Command{
		Use: "events", Short: "show the audit log of changes and cluster events",
		Long: `Shows the event log (audit log) for up to 90 days of uptime, oldest first. The
log records cluster configuration changes with their key, host and command.
It also records failures, failovers and repairs with their causes. Reading
it needs administrator rights or a console login.

With -json, the output is a JSON array. With --follow too, it is one JSON object
per line.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.Unavailable),
		Example: `  ashlar events --since 12h
  ashlar events --key laptop --since 2026-12-01
  ashlar events --kind node,disk,pool --follow`,
		Args: command.Args(0, 0), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error { return runEvents(c.Context(), inv, o) },
	}
	f := c.Flags()
	f.StringVar(&o.since, "since", "", `show events newer than an age (30m, 12h, 7d) or a time ("2026-12-24 18:00")`)
	f.Uint64Var(&o.After, "after", 0, "show events after this event number (-json prints the numbers)")
	f.StringVar(&o.Key, "key", "", "show changes made with this key: a key name or ID, node:NAME, or secret")
	f.StringVar(&o.user, "user", "", "show changes made by this console user")
	f.StringSliceVar(&o.Kinds, "kind", nil, "show only these kinds of event, such as volume,image,node")
	f.BoolVarP(&o.Follow, "follow", "f", false, "keep running and print new events as they occur")
	inv.CompleteFlag(c, "kind", cobra.FixedCompletions(admin.EventKinds(), cobra.ShellCompDirectiveNoFileComp))
	inv.CompleteFlag(c, "key", keycmd.CompleteKeys(inv))
	return c
}

func (o *eventsOptions) query() (q admin.EventQuery, err error) {
	q = o.EventQuery
	q.Kinds = nil
	for _, k := range o.Kinds {
		if k = strings.ToLower(strings.TrimSpace(k)); !slices.Contains(admin.EventKinds(), k) {
			return q, cmderr.Usagef("invalid --kind %q: use one of %s", k, strings.Join(admin.EventKinds(), ", "))
		}
		if !slices.Contains(q.Kinds, k) {
			q.Kinds = append(q.Kinds, k)
		}
	}
	if o.since != "" {
		q.Since, err = command.ParseSince(o.since, time.Now())
	}
	return q, err
}

func runEvents(ctx context.Context, inv *command.Invocation, o eventsOptions) error {
	q, err := o.query()
	if err != nil {
		return err
	}
	return inv.Admin(func(a *admin.Conn) error {
		all := []admin.Event{}
		for e, err := range a.Events(ctx, q) {
			if inv.HidesFileNames() {
				e = console.EventWithoutFileNames(e)
			}
			switch {
			case q.Follow && ctx.Err() != nil:
				return nil
			case err != nil:
			case o.user != "" && !console.MadeBy(&e, o.user):
			case !inv.JSON:
				_, err = fmt.Fprintln(inv.Out, eventText(&e))
			case q.Follow:
				err = json.NewEncoder(inv.Out).Encode(e)
			default:
				all = append(all, e)
			}
			if err != nil {
				return err
			}
		}
		if inv.JSON {
			return command.PrintJSON(inv.Out, all)
		}
		return nil
	})
}

// eventText formats an event as one line. The facts that the masters have verified come before the client's own text.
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
