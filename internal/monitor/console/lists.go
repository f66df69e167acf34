package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These are the tables that no command prints by themselves.

// SessionPrefix begins the names of the sessions that consoles open for a moment. They are no clients to show.
const SessionPrefix = "console "

func (v *pageView) listMasters() (*Output, time.Time, error) {
	if l := v.report.Leaderless; l != nil {
		t := table.New("node", "address", "state", "follows", "term", "why")
		for _, m := range l.Masters {
			if m.Answers {
				t.Add(table.Ref(table.Node, m.Name), m.Addr, table.State(table.Good, "answers"), cmp.Or(m.Leader, "nobody"), m.Term, m.Error)
			} else {
				t.Add(table.Ref(table.Node, m.Name), m.Addr, table.State(table.Bad, "no answer"), "", "", m.Error)
			}
		}
		return outputOf(t), time.Now(), nil
	}
	t := table.New("node", "address", "role", "state", "entries behind")
	for _, m := range v.report.Masters {
		role, state := "follower", "down"
		if m.Leader {
			role = "leader"
		} else if m.Learner {
			role = "learner"
		}
		if m.Alive {
			state = "up"
		}
		t.Add(table.Ref(table.Node, m.Name), m.Addr, role, table.StateOf(state), v.report.Committed-min(m.Match, v.report.Committed))
	}
	sortRows(t.Rows, 0)
	return outputOf(t), time.Now(), nil
}

func (v *pageView) listGroups() (*Output, time.Time, error) {
	if v.known == nil {
		return nil, time.Time{}, errNoAnswer
	}
	t := table.New("group", "pool", "state", "epoch", "copies", "what is being done")
	for _, g := range v.known.Groups {
		var members []string
		why := ""
		for _, m := range g.Members {
			s := fmt.Sprintf("%s/%d", m.Node, m.Disk)
			if m.State != ashlar.InSync.String() {
				s += " (" + m.State + ")"
			} else if !m.Alive {
				s += " (unreachable)"
			}
			members, why = append(members, s), cmp.Or(why, m.Why)
		}
		t.Add(table.Ref(table.Group, g.ID), table.Ref(table.Pool, g.Pool), table.StateOf(g.State), g.Epoch, strings.Join(members, ", "), why)
	}
	return outputOf(t), v.knownAt, nil
}

func sessionsOf(st *wire.Status) []wire.SessionState {
	return slices.DeleteFunc(slices.Clone(st.Sessions), func(s wire.SessionState) bool { return strings.HasPrefix(s.Name, SessionPrefix) })
}

func (v *pageView) listSessions() (*Output, time.Time, error) {
	if v.known == nil {
		return nil, time.Time{}, errNoAnswer
	}
	t := table.New("client", "session", "open files", "silent")
	for _, s := range sessionsOf(v.known.Status) {
		t.Add(s.Name, s.ID, s.Opens, table.Seconds(s.Silent, fmt.Sprintf("%d s", int(s.Silent))))
	}
	return outputOf(t), v.knownAt, nil
}

const rateColumns = "reads,writes,requests,latency"

// rateCells returns the cells of rateColumns.
func rateCells(r activity.Rates) []any {
	return []any{
		table.Rate(uint64(r.ReadBytes)), table.Rate(uint64(r.WriteBytes)),
		table.Number(r.Requests(), quantity(r.Requests(), activity.PerSecond)), table.Seconds(r.Latency, quantity(r.Latency, activity.Seconds)),
	}
}

// listLive makes a table of the activity that nodes report. Commas separate the columns.
func (v *pageView) listLive(columns string, fill func(*table.Table, *activity.Live)) (*Output, time.Time, error) {
	l, at, err := v.activity()
	if err != nil {
		return nil, at, err
	}
	t := table.New(strings.Split(columns, ",")...)
	fill(t, l)
	out := outputOf(t)
	fmt.Fprint(out, without(l.Silent))
	return out, at, nil
}

func without(silent []string) string {
	if len(silent) == 0 {
		return ""
	}
	return "These figures omit nodes that do not respond: " + strings.Join(silent, ", ") + "."
}

func (v *pageView) listClients() (*Output, time.Time, error) {
	return v.listLive("client,protocol,uses,through,"+rateColumns+",has read,has written", func(t *table.Table, l *activity.Live) {
		for _, c := range l.Clients {
			if c.Read+c.Written > 0 || c.Requests() > 0 && !strings.HasPrefix(c.Name, SessionPrefix) {
				t.Add(slices.Concat([]any{c.Name, c.Protocol, c.Uses, strings.Join(c.Nodes, ", ")}, rateCells(c.Rates),
					[]any{table.Size(c.Read), table.Size(c.Written)})...)
			}
		}
	})
}

func (v *pageView) listLoads() (*Output, time.Time, error) {
	return v.listLive("node,"+rateColumns+",repair,cores,memory", func(t *table.Table, l *activity.Live) {
		for _, n := range l.Nodes {
			t.Add(slices.Concat([]any{table.Ref(table.Node, n.Name)}, rateCells(n.Data),
				[]any{table.Rate(uint64(n.Repair)), table.Number(n.CPU, fmt.Sprintf("%.2f", n.CPU)), table.Size(n.Memory)})...)
		}
	})
}

func (v *pageView) listDiskLoads() (*Output, time.Time, error) {
	return v.listLive("node,path,"+rateColumns, func(t *table.Table, l *activity.Live) {
		for _, d := range l.Disks {
			t.Add(append([]any{table.Ref(table.Node, d.Node), d.Path}, rateCells(d.Rates)...)...)
		}
	})
}

func (v *pageView) listEvents() (*Output, time.Time, error) {
	events, at, err := v.latestEvents()
	t := table.New("time", "what", "by", "how")
	for _, e := range events {
		by, how := "the cluster", fmt.Sprint("term ", e.Term)
		if e.Key != "" {
			by, how = strings.TrimSuffix(e.Key+"@"+e.Addr, "@")+", "+e.Host, e.Command
		} else if e.Epoch != 0 {
			how += fmt.Sprint(", epoch ", e.Epoch)
		}
		t.Add(e.Time.Local().Format(time.DateTime), happening(&e), by, how)
	}
	return outputOf(t), at, err
}

func happening(e *admin.Event) string {
	return strings.TrimSuffix(fmt.Sprintf("%s %s %s: %s", e.Kind, e.Subject, e.What, e.Cause), ": ")
}
