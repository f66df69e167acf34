package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// How many of each the overview has room for.
const (
	problemsShown = 8
	eventsShown   = 6
)

// verdicts says what each health means; "warning" is "ok" with problems.
var verdicts = map[string][2]string{
	"ok":          {"The cluster is healthy", "All data has all its replicas, and the masters have a leader."},
	"warning":     {"Something needs attention", "No replicas are known to be missing. See the warnings below."},
	"degraded":    {"The cluster is degraded", "All data is available, but redundancy is reduced or a disk needs attention."},
	"at risk":     {"The cluster is at risk", "One more failure can make data unavailable."},
	"unavailable": {"Some data is unavailable", "Clients that need this data wait until it is available again."},
	"unknown":     {"No leader responds", "Clients wait until the masters elect a leader. This page shows only this node's view."},
}

type overview struct {
	State          string
	Verdict        [2]string
	Problems, More []problem
	Repairs        []repair
	Masters        *section // if there is no leader
	Figures        []figure
	Nodes          []*tile
	Events         []event
}

type problem struct {
	wire.Problem
	URL    string // of what it is about, or ""
	Advice []phrase
	// Consequences end with the problem, so they need no advice of their own.
	Consequences []wire.Problem
}

type repair struct {
	Reason, Title, Text, Until string
	Meter                      meter
	Actions                    []link
}

// figure is a number that matters, perhaps with a bar of its parts.
type figure struct {
	Title, URL       string
	Value, Of, Below string
	Parts            []stretch
}

// stretch is a part of a bar, in percent.
type stretch struct {
	From, Width float64
	Tone        tone
}

// tile is a node with its disks.
type tile struct {
	Name, State, URL string
	Roles            []string
	Disks            []slot
	Free             uint64
	Unwell, Draining int // of its disks; drained disks count as draining
	severity         table.Severity
}

// Tone returns the tone of the tile's state.
func (t *tile) Tone() tone { return tones[t.severity] }

type slot struct {
	Text string
	meter
}

type event struct{ Time, Text string }

func (v *pageView) overview() any {
	state := v.report.Health
	if state == "ok" && len(v.report.Problems) > 0 {
		state = "warning"
	}
	o := &overview{State: state, Verdict: verdicts[state]}
	if _, causes, found := strings.Cut(v.report.Headline(), ": "); found {
		o.State, o.Verdict = "warning", [2]string{"The cluster works, but has no redundancy", "One failure can lose data: " + causes + "."}
	}
	for _, p := range health.Incidents(v.report.Problems) {
		o.Problems = append(o.Problems, problem{p.Problem, pageOf(p.Problem), v.advice(p.Next), p.Consequences})
	}
	if len(o.Problems) > problemsShown {
		o.Problems, o.More = o.Problems[:problemsShown], o.Problems[problemsShown:]
	}
	if !v.hasLeader() {
		o.Masters = v.section(&panel{title: "Masters", make: (*pageView).listMasters})
		return o
	}
	for _, p := range v.report.Pools {
		if p.Repair.Active() || p.Repair.Paused {
			o.Repairs = append(o.Repairs, v.repair(p))
		}
	}
	o.Figures = append([]figure{capacity(v.report.Status), redundancy(v.report.Groups)}, v.traffic()...)
	o.Nodes = tiles(v.report)
	events, _, _ := v.latestEvents() // their page says why not
	for _, e := range events[:min(len(events), eventsShown)] {
		o.Events = append(o.Events, event{e.Time.Local().Format("Jan 2 15:04:05"), happening(&e)})
	}
	return o
}

// pagesOf has where more is said of a problem, by the first word of its kind.
var pagesOf = map[string]string{
	"node": "/nodes", "master": "/nodes", "masters": "/nodes", "gateway": "/nodes", "gateways": "/nodes", "disk": "/disks", "blocks": "/disks",
	"groups": "/pools", "pool": "/pools", "repair": "/pools", "tier": "/pools", "shards": "/pools", "client": "/clients", "schedule": "/volumes",
	"address": "/addresses", "smb": "/shares", "alert": "/alerts", "metadata": "/metadata", "backup": "/backups",
}

func pageOf(p wire.Problem) string {
	kind, _, _ := strings.Cut(p.Kind, "_")
	if (kind == "node" || kind == "disk") && p.Subject != "" {
		return about(table.Page(kind), p.Subject)
	}
	return pagesOf[kind]
}

// repairTitles has the heading for each value of report.Repair.Reason.
var repairTitles = map[string]string{
	report.RepairRestore: "Repairing pool ", report.RepairDrain: "Draining disks of pool ", report.RepairRebalance: "Rebalancing pool ",
}

func (v *pageView) repair(p wire.PoolStatus) repair {
	r, act := p.Repair, action{"Pause", "repair pause: {}"}
	reason := cmp.Or(r.Reason, report.RepairRestore)
	out := repair{
		Reason: reason, Title: repairTitles[reason] + p.Name, Meter: meter{table.Percent(r.Done, r.Done+r.Left), "busy"}, Until: "no estimate yet",
		Text: fmt.Sprintf("%s, %s copied, about %s to go at %s/s", r.Subject(), config.FormatSize(r.Done), config.FormatSize(r.Left), config.FormatSize(r.Rate)),
	}
	if left := time.Duration(r.Time) * time.Second; r.Paused {
		out.Until, out.Meter.Tone, act = "paused", "warn", action{"Resume", "repair resume: {}"}
	} else if r.Time > 0 {
		out.Until = fmt.Sprintf("done in about %v, at %s", left, time.Now().Add(left).Format("15:04"))
	}
	out.Actions = v.actions([]action{act}, func(string) string { return p.Name })
	return out
}

func redundancy(groups []wire.GroupStatus) figure {
	count := map[string]int{}
	for _, g := range groups {
		count[g.State]++
	}
	f := figure{Title: "Placement groups", URL: "/pools", Value: fmt.Sprint(count["ok"] + count["moving"]), Of: fmt.Sprintf("of %d fully replicated", len(groups))}
	var words []string
	from := 0.0
	for _, state := range slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(table.SeverityOf(a), table.SeverityOf(b)), cmp.Compare(a, b))
	}) {
		width := 100 * float64(count[state]) / float64(len(groups))
		f.Parts, from = append(f.Parts, stretch{from, width, toneOf(state)}), from+width
		words = append(words, fmt.Sprint(count[state], " ", state))
	}
	f.Below = strings.Join(words, ", ")
	return f
}

func (v *pageView) traffic() []figure {
	bytes, requests := figure{Title: "Throughput", URL: "/charts", Value: "-"}, figure{Title: "Requests", URL: "/clients", Value: "-"}
	if l, at, err := v.activity(); err == nil && time.Since(at) < staleAfter {
		d, m := l.Total.Data, l.Total.Metadata
		bytes.Value, bytes.Parts = quantity(d.Bytes(), activity.BytesPerSecond), halves(d.ReadBytes, d.WriteBytes)
		bytes.Below = quantity(d.ReadBytes, activity.BytesPerSecond) + " read, " + quantity(d.WriteBytes, activity.BytesPerSecond) + " written"
		requests.Value, requests.Parts = quantity(d.Requests()+m.Requests(), activity.PerSecond), halves(d.Requests(), m.Requests())
		requests.Below = rounded(d.Requests()) + " for data, " + rounded(m.Requests()) + " for metadata"
	}
	return []figure{bytes, requests}
}

// halves is a bar of two parts, in the colours of a chart's lines.
func halves(a, b float64) []stretch {
	if a+b == 0 {
		return nil
	}
	first := 100 * a / (a + b)
	return []stretch{{0, first, "line0"}, {first, 100 - first, "line1"}}
}

// tiles has each node in the state of its worst role, the worst first.
func tiles(r *health.Report) []*tile {
	byName := map[string]*tile{}
	role := func(name, role string, state table.Cell, page table.Page) {
		t := byName[name]
		if t == nil {
			t = &tile{Name: name, State: "up", severity: table.Good, URL: about(page, name)}
			byName[name] = t
		}
		if state.Severity > t.severity {
			t.State, t.severity = state.Text, state.Severity
		}
		if role != "" {
			t.Roles = append(t.Roles, role)
		}
	}
	for _, n := range r.Nodes {
		if role(n.Name, "", table.StateOf(n.State), table.Node); n.Drain {
			role(n.Name, "", table.State(table.Busy, "drain"), table.Node)
		}
	}
	for _, m := range r.Masters {
		switch {
		case m.Leader:
			role(m.Name, "leader", table.StateOf("up"), table.Node)
		case m.Alive:
			role(m.Name, "master", table.StateOf("up"), table.Node)
		default:
			role(m.Name, "master", table.State(table.Bad, "master down"), table.Node)
		}
	}
	for _, g := range r.Gateways {
		role(g.Name, "gateway", table.StateOf(g.State()), table.Gateway)
	}
	for _, d := range r.Disks {
		t := byName[d.Node]
		if t == nil {
			continue
		}
		s := slot{fmt.Sprintf("disk %d, %s: %s", d.ID, d.Path, d.State), meter{100, toneOf(d.State)}}
		switch table.SeverityOf(d.State) {
		case table.Good:
			s.meter = *meterOf(table.Percent(d.Total-min(d.Free, d.Total), d.Total))
			s.Text += fmt.Sprintf(", %d%% used", s.Percent)
			t.Free += d.Free
		case table.Busy:
			t.Draining++
		default:
			t.Unwell++
		}
		t.Disks = append(t.Disks, s)
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *tile) int {
		return cmp.Or(cmp.Compare(b.severity, a.severity), b.Unwell-a.Unwell, config.CompareNames(a.Name, b.Name))
	})
}
