package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mattn/go-runewidth"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/report"
)

// What a Screen can show, each by the key of its first letter, and how it can sort.
var (
	Views  = []string{"all", "problems", "nodes", "disks", "clients", "events"}
	Orders = []string{"bytes", "requests", "latency", "name"}
)

func after(all []string, s string) string { return all[(slices.Index(all, s)+1)%len(all)] }

// Screen is how frames are shown.
type Screen struct {
	View, Order string
	Colour      bool

	paused   bool
	scrolled int // rows
}

// line is text that may be written to a terminal as it is.
type line struct{ style, text string }

func linef(style, format string, args ...any) line {
	return line{style, fmt.Sprintf(format, ashlar.PrintableArgs(args)...)}
}

// section is rows under a heading.
type section struct {
	view    string
	heading line
	rows    []line
}

// Text returns all of a frame, for what is no terminal.
func (s *Screen) Text(f *Frame) string {
	lines := summary(f)
	for _, p := range s.sections(f, math.MaxInt32) {
		lines = append(append(lines, line{}, p.heading), p.rows...)
	}
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(strings.TrimRight(l.text, " ") + "\n")
	}
	return b.String()
}

// fit returns exactly height lines, none of them wider than width.
func (s *Screen) fit(f *Frame, width, height int) []line {
	lines, parts := summary(f), s.sections(f, width)
	for i, n := range share(parts, height-len(lines)-len(parts)-1) {
		rows, hint := parts[i].rows, parts[i].view[:1]
		if s.View != "all" {
			s.scrolled = min(s.scrolled, len(rows)-n)
			rows, hint = rows[s.scrolled:], "j"
		}
		if 1 < n && n < len(rows) {
			rows[n-1] = linef("", "%d more lines: press %s", len(rows)-n+1, hint)
		}
		lines = append(append(lines, parts[i].heading), rows[:n]...)
	}
	lines = append(lines, make([]line, height)...)[:height]
	lines[height-1] = linef(bold, "q quit  a all  p problems  n nodes  d disks  c clients  e events  s sort: %s", s.Order)
	if s.paused {
		lines[height-1] = line{inverse, "PAUSED: press space to resume"}
	}
	for i := range lines {
		if lines[i].text = cut(lines[i].text, width); lines[i].style == inverse {
			lines[i].text = runewidth.FillRight(lines[i].text, width)
		}
	}
	return lines
}

// share deals lines out to sections, in turn, as long as they have rows.
func share(parts []section, rows int) []int {
	out := make([]int, len(parts))
	for range rows {
		for i, p := range parts {
			if rows > 0 && out[i] < len(p.rows) {
				out[i]++
				rows--
			}
		}
	}
	return out
}

func styleOf(severity string) string {
	switch severity {
	case "ok":
		return green
	case "degraded", "warning":
		return yellow
	}
	return red
}

func summary(f *Frame) []line {
	st, t := f.status, f.Total
	first := linef(styleOf(f.Health), "%s  health: %s", f.Time.Format(time.TimeOnly), f.status.Headline())
	if f.Leader != "" {
		first.text += linef("", "  leader: %s", f.Leader).text
	}
	if p := st.FullestPool(); p != nil {
		first.text += linef("", "  free: %s of %s usable in pool %s", config.FormatSize(p.Capacity.Free), config.FormatSize(p.Capacity.Total), p.Name).text
	} else if st.Total > 0 {
		first.text += "  free: " + config.FormatSize(st.Free) + " of " + config.FormatSize(st.Total)
	}
	past := f.past.Charts[slices.IndexFunc(f.past.Charts, func(c activity.Chart) bool { return c.Name == "throughput" })]
	out := []line{
		first,
		linef("", "read    %9s/s %6s requests/s  %s", size(t.Data.ReadBytes), number(t.Data.Reads), spark(past.Lines[0].Values)),
		linef("", "written %9s/s %6s requests/s  %s", size(t.Data.WriteBytes), number(t.Data.Writes), spark(past.Lines[1].Values)),
		linef("", "metadata %17s requests/s  iSCSI %s/s  NFS %s/s  S3 %s/s", number(t.Metadata.Requests()), size(t.ISCSI.Bytes()), size(t.NFS.Bytes()), size(t.S3.Bytes())),
	}
	for _, p := range st.Pools {
		if r := p.Repair; r.Groups > 0 {
			l := linef(yellow, "repair of %s: %s left, %s/s", p.Name, config.FormatSize(r.Left), config.FormatSize(r.Rate))
			if r.Time > 0 {
				l.text += fmt.Sprintf(", about %v", time.Duration(math.Ceil(r.Time))*time.Second)
			}
			out = append(out, l)
		}
	}
	for _, tier := range st.Tiers {
		out = append(out, tierLine(tier))
	}
	return out
}

func tierLine(t report.TierStatus) line {
	l := linef("", "tier of %s: %s replicated, %s encoded, %s saved, backlog %s", t.Pool,
		config.FormatSize(t.HotBytes), config.FormatSize(t.ColdBytes), config.FormatSize(t.SavedBytes), config.FormatSize(t.BacklogBytes))
	if t.Paused != "" {
		return line{yellow, l.text + ", paused"}
	}
	return l
}

func (s *Screen) sections(f *Frame, width int) []section {
	all := []section{problems(f, width), nodes(f).section(s.Order, width), clients(f).section(s.Order, width), disks(f).section(s.Order, width), events(f)}
	return slices.DeleteFunc(all, func(p section) bool { return p.view != s.View && (s.View != "all" || len(p.rows) == 0) })
}

func problems(f *Frame, width int) section {
	out := section{view: "problems", heading: line{inverse, "PROBLEMS"}}
	add := func(style, indent, words string) {
		for rest := ashlar.Printable(words); rest != ""; indent = "  " {
			l := cut(rest, max(width-len(indent), 2)) // the widest character fits
			if i := strings.LastIndex(l, " "); i > 0 && l != rest {
				l = l[:i]
			}
			out.rows, rest = append(out.rows, line{style, indent + l}), strings.TrimLeft(rest[len(l):], " ")
		}
	}
	for _, p := range health.CausesFirst(f.Problems) {
		add(styleOf(p.Severity), "", p.Severity+": "+p.What)
		if p.Next != "" {
			add("", "  ", p.Next)
		}
	}
	return out
}

func events(f *Frame) section {
	out := section{view: "events", heading: line{inverse, "EVENTS"}}
	for _, e := range slices.Backward(f.Events) {
		what := strings.TrimSuffix(e.What+": "+e.Cause, ": ")
		out.rows = append(out.rows, linef("", "%s  %s %s %s", e.Time.Local().Format(time.TimeOnly), e.Kind, e.Subject, what))
	}
	return out
}

func nodes(f *Frame) *table {
	t := &table{view: "nodes", names: []string{"NODE", "STATE"}, more: []string{"CPU", "MEMORY"}}
	states := map[string]string{}
	for _, n := range f.status.Nodes {
		if n.State != "up" {
			states[n.Name] = n.State
		}
	}
	for _, name := range f.Silent {
		t.rows = append(t.rows, row{names: []string{name, cmp.Or(states[name], "no answer")}})
	}
	for _, n := range f.Nodes {
		t.rows = append(t.rows, row{[]string{n.Name, cmp.Or(states[n.Name], "up")}, &n.Data, []string{fmt.Sprintf("%.0f%%", 100*n.CPU), config.FormatSize(n.Memory)}})
	}
	return t
}

func disks(f *Frame) *table {
	t := &table{view: "disks", names: []string{"DISK", "STATE"}, more: []string{"FREE"}}
	rates := map[string]*activity.Rates{}
	for _, d := range f.Disks {
		rates[d.Node+":"+d.Path] = &d.Rates
	}
	for _, d := range f.status.Disks {
		name, free := d.Node+":"+d.Path, "?"
		if d.Total > 0 {
			free = config.FormatSize(d.Free)
		}
		t.rows = append(t.rows, row{[]string{name, d.State}, rates[name], []string{free}})
	}
	return t
}

func clients(f *Frame) *table {
	t := &table{view: "clients", names: []string{"CLIENT", "BY", "USES"}}
	for _, c := range f.Clients {
		if !c.Idle() {
			t.rows = append(t.rows, row{names: []string{c.Name, c.Protocol, c.Uses}, rates: &c.Rates})
		}
	}
	return t
}

// spark draws values as bars, the highest of them whole.
func spark(values []float64) string {
	bars, most := []rune("▁▂▃▄▅▆▇█"), 1.0
	for _, v := range values {
		if v > most { // max would be NaN
			most = v
		}
	}
	out := make([]rune, len(values))
	for i, v := range values {
		if out[i] = ' '; !math.IsNaN(v) {
			out[i] = bars[int(math.Ceil(v/most*float64(len(bars)-1)))]
		}
	}
	return string(out)
}
