package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// These are the tables that no command prints by themselves.

// SessionPrefix begins the names of the sessions that consoles open for a moment. They are no clients to show.
const SessionPrefix = "console "

func (v *visit) listMasters() (*Output, time.Time, error) {
	var rows [][]string
	if l := v.report.Leaderless; l != nil {
		for _, m := range l.Masters {
			r := []string{m.Name, m.Addr, "no answer", "", "", m.Error}
			if m.Answers {
				r[2], r[3], r[4] = "answers", cmp.Or(m.Leader, "nobody"), fmt.Sprint(m.Term)
			}
			rows = append(rows, r)
		}
		return tableOf("node,address,state,follows,term,why", rows), time.Now(), nil
	}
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
		rows = append(rows, []string{m.Name, m.Addr, role, state, fmt.Sprint(v.report.Committed - min(m.Match, v.report.Committed))})
	}
	sortRows(rows, 0, amount, natural)
	return tableOf("node,address,role,state,entries behind", rows), time.Now(), nil
}

func (v *visit) listGroups() (*Output, time.Time, error) {
	if v.known == nil {
		return nil, time.Time{}, errNoAnswer
	}
	var rows [][]string
	for _, g := range v.known.Groups {
		var members []string
		why := ""
		for _, m := range g.Members {
			s := fmt.Sprintf("%s/%d", m.Node, m.Disk)
			if m.State != ashlar.InSync.String() {
				s += " (" + m.State + ")"
			} else if !m.Alive {
				s += " (out of reach)"
			}
			members, why = append(members, s), cmp.Or(why, m.Why)
		}
		rows = append(rows, []string{fmt.Sprint(g.ID), g.Pool, g.State, fmt.Sprint(g.Epoch), strings.Join(members, ", "), why})
	}
	return tableOf("group,pool,state,epoch,copies,what is being done", rows), v.knownAt, nil
}

func sessionsOf(st *wire.Status) []wire.SessionState {
	return slices.DeleteFunc(slices.Clone(st.Sessions), func(s wire.SessionState) bool { return strings.HasPrefix(s.Name, SessionPrefix) })
}

func (v *visit) listSessions() (*Output, time.Time, error) {
	if v.known == nil {
		return nil, time.Time{}, errNoAnswer
	}
	var rows [][]string
	for _, s := range sessionsOf(v.known.Status) {
		rows = append(rows, []string{s.Name, fmt.Sprint(s.ID), fmt.Sprint(s.Opens), fmt.Sprintf("%d s", int(s.Silent))})
	}
	return tableOf("client,session,open files,silent", rows), v.knownAt, nil
}

const rateColumns = "reads,writes,requests,latency"

func rateCells(r activity.Rates) []string {
	return []string{
		quantity(r.ReadBytes, activity.BytesPerSecond), quantity(r.WriteBytes, activity.BytesPerSecond),
		quantity(r.Requests(), activity.PerSecond), quantity(r.Latency, activity.Seconds),
	}
}

// listLive makes a table of what nodes say that they do.
func (v *visit) listLive(columns string, rows func(*activity.Live) [][]string) (*Output, time.Time, error) {
	l, at, err := v.activity()
	if err != nil {
		return nil, at, err
	}
	out := tableOf(columns, rows(l))
	fmt.Fprint(out, without(l.Silent))
	return out, at, nil
}

func without(silent []string) string {
	if len(silent) == 0 {
		return ""
	}
	return "Without the part of " + strings.Join(silent, ", ") + ": no answer."
}

func (v *visit) listClients() (*Output, time.Time, error) {
	return v.listLive("client,protocol,uses,through,"+rateColumns+",has read,has written", func(l *activity.Live) (rows [][]string) {
		for _, c := range l.Clients {
			if c.Read+c.Written > 0 || c.Requests() > 0 && !strings.HasPrefix(c.Name, SessionPrefix) {
				rows = append(rows, slices.Concat([]string{c.Name, c.Protocol, c.Uses, strings.Join(c.Nodes, ", ")}, rateCells(c.Rates),
					[]string{config.FormatSize(c.Read), config.FormatSize(c.Written)}))
			}
		}
		return rows
	})
}

func (v *visit) listLoads() (*Output, time.Time, error) {
	return v.listLive("node,"+rateColumns+",repair,cores,memory", func(l *activity.Live) (rows [][]string) {
		for _, n := range l.Nodes {
			rows = append(rows, slices.Concat([]string{n.Name}, rateCells(n.Data),
				[]string{quantity(n.Repair, activity.BytesPerSecond), fmt.Sprintf("%.2f", n.CPU), config.FormatSize(n.Memory)}))
		}
		return rows
	})
}

func (v *visit) listDiskLoads() (*Output, time.Time, error) {
	return v.listLive("node,path,"+rateColumns, func(l *activity.Live) (rows [][]string) {
		for _, d := range l.Disks {
			rows = append(rows, append([]string{d.Node, d.Path}, rateCells(d.Rates)...))
		}
		return rows
	})
}

func (v *visit) listEvents() (*Output, time.Time, error) {
	events, at, err := v.latestEvents()
	var rows [][]string
	for _, e := range events {
		by, how := "the cluster", fmt.Sprint("term ", e.Term)
		if e.Key != "" {
			by, how = strings.TrimSuffix(e.Key+"@"+e.Addr, "@")+", "+e.Host, e.Command
		} else if e.Epoch != 0 {
			how += fmt.Sprint(", epoch ", e.Epoch)
		}
		rows = append(rows, []string{e.Time.Local().Format(time.DateTime), happening(&e), by, how})
	}
	return tableOf("time,what,by,how", rows), at, err
}

func happening(e *client.Event) string {
	return strings.TrimSuffix(fmt.Sprintf("%s %s %s: %s", e.Kind, e.Subject, e.What, e.Cause), ": ")
}
