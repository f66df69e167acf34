package alertcmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

var alertExits = "\n\n" + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable)

// NewAlert returns `ashlar alert`.
func NewAlert(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("alert", "send alerts by mail, webhook or program",
		`Alerts notify you of the problems that "ashlar status" reports. Alerts go to
receivers: mail addresses, webhooks and programs.

An incident is reported when it outlasts its delay, and again when it is
resolved. Related problems, such as a failed node and its missing replicas,
count as one incident.`,
		`  ashlar alert add mail ops@example.com --smtp smtp.example.com:587 --user ashlar --from ashlar@example.com
  ashlar alert test
  ashlar alert silence n2 2h`,
		newAlertAddCmd(inv), newAlertEditCmd(inv), newAlertImportCmd(inv), newAlertListCmd(inv), newAlertRemoveCmd(inv), newAlertTestCmd(inv),
		newAlertSilenceCmd(inv), newAlertUnsilenceCmd(inv), newAlertSetCmd(inv))
}

// changeAlerts makes a change. With -json it prints what list then does.
func changeAlerts(ctx context.Context, inv *command.Invocation, change func(context.Context, *admin.Conn, *alert.Config) error) error {
	return inv.Admin(func(s *admin.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
		defer cancel()
		conf, err := alert.ReadConfig(ctx, s)
		if err != nil {
			return err
		}
		if err := change(ctx, s, conf); err != nil || !inv.JSON {
			return alertHint(err)
		}
		return listAlerts(ctx, inv, s)
	})
}

func alertHint(err error) error {
	switch ashlar.KindOf(err) {
	case ashlar.NotExist:
		return cmderr.Hintf(err, "`ashlar alert list` lists the receivers and silences")
	case ashlar.Conflict:
		return cmderr.Hintf(err, "another command changed the alert configuration at the same time: check `ashlar alert list` and try again")
	}
	return err
}

func newAlertListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "show receivers, alerts, silences and settings",
		Long: `Shows the alert receivers, current alerts, silences and settings. Passwords are never shown,
and URLs are shortened to their host. An alert is in one of these states:

  pending    no message has been sent yet
  told       a message has been sent
  silenced   a silence suppresses the alert
  flapping   the problem keeps appearing and disappearing
  ending     the problem has just disappeared, and the alert will be resolved` + alertExits,
		Example: "  ashlar alert list\n  ashlar alert list -json",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			return inv.Admin(func(a *admin.Conn) error { return listAlerts(c.Context(), inv, a) })
		},
	}
}

func listAlerts(ctx context.Context, inv *command.Invocation, from *admin.Conn) error {
	o, err := alert.Describe(ctx, from)
	if err != nil {
		return err
	}
	if len(o.Alerts) > 0 {
		if st, err := from.Status(ctx); err == nil { // or the stored words do
			o.Freshen(st.Problems)
		}
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, o)
	}
	receivers := table.New("receiver", "kind", "to", "gets", "waiting", "problem")
	for _, r := range o.Receivers {
		receivers.Add(r.Name, r.Kind, r.Where(), receiverGets(&r.Receiver), r.Waiting, r.Problem)
	}
	alerts := table.New("alert", "kind", "state", "told", "what")
	for _, a := range o.Alerts {
		if inv.HidesFileNames() {
			a.What = console.ProblemWithoutFileNames(a.Kind, a.What)
		}
		alerts.Add(a.Key, a.Kind, table.State(table.Neutral, a.State), strings.Join(a.Told, ","), a.What)
	}
	silences := table.New("silenced", "for about")
	for _, s := range o.Silences {
		silences.Add(s.What, s.For.Duration())
	}
	if len(o.Receivers) == 0 {
		inv.Sayf("no alert receivers are configured: see `ashlar alert add --help`")
	}
	for _, t := range []*table.Table{receivers, alerts, silences} {
		if len(t.Rows) > 0 {
			inv.PrintTable(t)
			inv.Sayf("")
		}
	}
	sayAlertSettings(inv, o.Settings)
	return nil
}

func receiverGets(r *alert.Receiver) string {
	gets := "all"
	if r.Kind == alert.Heartbeat {
		gets = "every " + command.SpanText(int64(r.Every))
	} else if r.Critical {
		gets = "critical"
	}
	if r.Moves {
		gets += ", moves"
	}
	return gets
}

func sayAlertSettings(inv *command.Invocation, s alert.Settings) {
	text := func(t alert.Seconds) string { return command.ExactSpan(int64(t), "never") }
	inv.Sayf("critical after %s, warnings after %s, no leader after %s; repeat: %s", text(s.After), text(s.WarnAfter), text(s.LeaderlessAfter), text(s.Repeat))
	inv.Sayf("flapping: %d changes in an hour; messages call the cluster %s", s.Flapping, command.OrWord(s.Name, "by its UUID"))
}

func newAlertRemoveCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "remove an alert receiver",
		Long:    "Removes an alert receiver and discards its undelivered messages." + alertExits,
		Example: "  ashlar alert remove mail\n  ashlar alert remove pager -json",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteAlerts(inv, ReceiverNames),
		RunE: func(c *cobra.Command, a []string) error {
			err := changeAlerts(c.Context(), inv, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error {
				return conf.Remove(ctx, s, a[0])
			})
			if err == nil {
				inv.Sayf("receiver %s is removed", a[0])
			}
			return err
		},
	}
}

func newAlertTestCmd(inv *command.Invocation) *cobra.Command {
	every := false
	c := &cobra.Command{
		Use: "test [NAME]", Short: "send a test message to one or all receivers",
		Long: `Sends a test message to the receiver NAME, or to all receivers. Up to eight
nodes try in turn, until the receiver accepts, rejects or defers it.

Use --every-node to check that alerts still arrive whichever nodes fail.` + alertExits,
		Example: "  ashlar alert test\n  ashlar alert test mail --every-node",
		Args:    command.Args(0, 1), ValidArgsFunction: CompleteAlerts(inv, ReceiverNames),
		RunE: func(c *cobra.Command, names []string) error {
			return inv.Admin(func(a *admin.Conn) error { return runAlertTest(c.Context(), inv, a, names, every) })
		},
	}
	c.Flags().BoolVar(&every, "every-node", false, "send a test message from each node")
	return c
}

// couriers lists all nodes and returns the ID of their cluster.
func couriers(ctx context.Context, a *admin.Conn) (all []alert.Relay, cluster string, err error) {
	st, err := a.Status(ctx)
	if err != nil {
		return nil, "", err
	}
	return (&health.Report{Status: st, Gateways: health.Gateways(ctx, a)}).Relays(), st.Cluster, nil
}

func runAlertTest(ctx context.Context, inv *command.Invocation, a *admin.Conn, names []string, every bool) error {
	conf, err := alert.ReadConfig(ctx, a)
	if err == nil {
		err = conf.LoadBundles(ctx, a)
	}
	if err != nil {
		return err
	}
	receivers := conf.Receivers
	if len(names) > 0 {
		r, err := conf.Receiver(names[0])
		if err != nil {
			return alertHint(err)
		}
		receivers = []alert.Receiver{*r}
	} else if len(receivers) == 0 {
		return cmderr.Hintf(exit.Error{Code: exit.NotFound, Err: errors.New("no alert receivers are configured")}, "see `ashlar alert add --help`")
	}
	nodes, cluster, err := couriers(ctx, a)
	if err != nil {
		return err
	}
	ways := [][]alert.Relay{nodes[:min(len(nodes), alert.RelaysMax)]}
	if every {
		ways = slices.Collect(slices.Chunk(nodes, 1))
	}
	results := make([]alert.Result, len(receivers)*len(ways))
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() {
			results[i] = conf.Test(ctx, plumbing.Wire(a), ways[i%len(ways)], &receivers[i/len(ways)], cluster, command.CommandName())
		})
	}
	wg.Wait()
	for _, r := range results {
		if r.Delivered {
			inv.Sayf("%s: delivered by %s", r.Receiver, r.Node)
		}
		if r.Problem != "" {
			inv.Sayf("%s: from %s: %s", r.Receiver, r.Node, r.Problem)
			err = cmderr.Hintf(errors.New("some test messages were not delivered to their alert receivers"), "fix the receiver, or change its settings with `ashlar alert edit %s`", r.Receiver)
		}
	}
	if inv.JSON {
		return errors.Join(command.PrintJSON(inv.Out, results), err)
	}
	return err
}

func newAlertSilenceCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "silence NODE|KIND|all TIME", Short: "suppress alerts for a limited time",
		Long: `Suppresses the alerts for one node, for one kind of problem, or all alerts.
"ashlar alert list" shows the kind of each alert. TIME is a number followed by
s, m, h, d, w or y, and at most one year.

A silence also suppresses alerts for problems that the silenced problem causes,
such as the missing replicas of a silenced node. You still get an alert if data
or a floating address becomes unavailable, unless you silence that problem or
"all". When the silence ends, any remaining problems are reported.` + alertExits,
		Example: "  ashlar alert silence n2 2h\n  ashlar alert silence repair_paused 3d",
		Args:    command.Args(2, 2), ValidArgsFunction: CompleteAlerts(inv, Silenceable),
		RunE: func(c *cobra.Command, a []string) error {
			seconds, err := command.ParseSeconds(a[1])
			if err != nil {
				return cmderr.Usagef("invalid time %q: %v", a[1], err)
			}
			q := alert.Silence{What: a[0], For: alert.Seconds(seconds)}
			err = inv.Admin(func(a *admin.Conn) error {
				known, err := Silenceable(c.Context(), a)
				if err == nil && !slices.Contains(known, q.What) {
					return cmderr.Hintf(ashlar.E("silence", ashlar.NotExist, q.What, errors.New("this is neither a node name nor a kind of problem")),
						"`ashlar node list` shows the nodes; the kinds are %s", strings.Join(health.Kinds(), ", "))
				}
				return err
			})
			if err == nil {
				err = changeAlerts(c.Context(), inv, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error { return conf.Silence(ctx, s, q) })
			}
			if err == nil {
				inv.Sayf("%s is silenced for %s; `ashlar alert unsilence %[1]s` ends the silence", a[0], a[1])
			}
			return err
		},
	}
}

func newAlertUnsilenceCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "unsilence NODE|KIND|all", Short: "end a silence",
		Long:    "Ends a silence early. Give the same node, kind or \"all\" that you gave to\n\"ashlar alert silence\"." + alertExits,
		Example: "  ashlar alert unsilence n2\n  ashlar alert unsilence all",
		Args:    command.Args(1, 1), ValidArgsFunction: CompleteAlerts(inv, Silenceable),
		RunE: func(c *cobra.Command, a []string) error {
			err := changeAlerts(c.Context(), inv, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error {
				return conf.Unsilence(ctx, s, a[0])
			})
			if err == nil {
				inv.Sayf("%s is no longer silenced", a[0])
			}
			return err
		},
	}
}

func newAlertSetCmd(inv *command.Invocation) *cobra.Command {
	given := field.Changes{}
	c := &cobra.Command{
		Use: "set", Short: "change alert delays and other settings",
		Long:    "Changes only the given alert settings, for all receivers.\nA time is a number followed by s, m, h, d, w or y." + alertExits,
		Example: "  ashlar alert set --name berlin\n  ashlar alert set --after 10s --repeat never",
		Args:    command.Args(0, 0),
		RunE: func(c *cobra.Command, _ []string) error {
			if len(given) == 0 {
				return command.NothingToSet(c)
			}
			return changeAlerts(c.Context(), inv, func(ctx context.Context, s *admin.Conn, conf *alert.Config) error {
				set := conf.Settings
				schema.Alerts.Apply(&set, given)
				err := conf.Set(ctx, s, set)
				if err == nil {
					sayAlertSettings(inv, set)
				}
				return err
			})
		},
	}
	inv.AddCreateFlags(c, given, schema.Alerts.Fields) // no other command shows the defaults
	return c
}

// ReceiverNames returns the names of the alert receivers.
func ReceiverNames(ctx context.Context, a *admin.Conn) (names []string, err error) {
	conf, err := alert.ReadConfig(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, r := range conf.Receivers {
		names = append(names, r.Name)
	}
	return names, nil
}

// Silenceable returns the problem kinds and nodes that can be silenced.
func Silenceable(ctx context.Context, a *admin.Conn) ([]string, error) {
	names := append(health.Kinds(), alert.All)
	nodes, _, err := couriers(ctx, a)
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names, err
}

// CompleteAlerts offers the result of list for the first argument.
func CompleteAlerts(inv *command.Invocation, list func(context.Context, *admin.Conn) ([]string, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		if len(a) == 0 {
			_ = inv.Admin(func(a *admin.Conn) (err error) { // without an answer there is nothing to offer
				names, err = list(ctx, a)
				return err
			})
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
