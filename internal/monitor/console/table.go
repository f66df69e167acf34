package console

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
)

// How many rows of a table are shown at first, and when more are asked for.
const (
	rowsFirst = 100
	rowsMost  = 2000
)

// tone is how a state is shown: by a colour and a shape.
type tone string

// tones has those of states by how a state begins, the worst first.
var tones = []struct {
	tone   tone
	states []string
}{
	{"bad", []string{"at risk", "unavailable", "unknown", "down", "master down", "chunkserver down", "fail", "offline", "stalled", "read-only", "no answer"}},
	{"warn", []string{"degraded", "warning", "silent", "full", "late", "overdue", "stopped", "paused", "waits"}},
	{"busy", []string{"moving", "drain", "up, drain", "start", "syncing"}},
	{"good", []string{"ok", "up", "serves", "ready", "online", "held", "answers", "in-sync"}},
}

// rank is the place of a state in tones; after all if it has none.
func rank(state string) int {
	state = strings.ToLower(state)
	for i, t := range tones {
		if slices.ContainsFunc(t.states, func(s string) bool { return strings.HasPrefix(state, s) }) {
			return i
		}
	}
	return len(tones)
}

func toneOf(state string) tone {
	if i := rank(state); i < len(tones) {
		return tones[i].tone
	}
	return "plain"
}

// about returns the address of the page of one thing, such as a node.
func about(kind string, name any) string {
	return "/" + kind + "?name=" + url.QueryEscape(fmt.Sprint(name))
}

// linked are the columns whose values have pages, unless a panel says otherwise.
var linked = []string{"node", "disk", "group", "pool", "volume", "image", "target", "gateway"}

type table struct {
	Name    string
	Columns []column
	Rows    []row
	Actions bool
	Total   int    // of the rows that pass the filter
	More    string // where more of them are
}

type column struct {
	Name, URL string
	Sorted    string // as aria-sort has it
	Number    bool
	kind      string // of the things in it, if they have pages
}

type row struct {
	Cells   []cell
	Actions []link
}

type cell struct {
	Text, URL    string
	Label        string // where a phone has no columns; "" if it speaks for itself
	Number, Long bool
	Tone         tone
	Meter        *meter
}

// meter is a bar that is full to some part.
type meter struct {
	Percent int
	Tone    tone
}

func meterOf(percent int) *meter {
	m := &meter{min(max(percent, 0), 100), "busy"}
	if percent >= 95 {
		m.Tone = "bad"
	} else if percent >= 85 {
		m.Tone = "warn"
	}
	return m
}

func percent(part, all uint64) int {
	if all == 0 {
		return 0
	}
	return int(100 * float64(part) / float64(all))
}

// longText is from how many bytes on a cell may take several lines.
const longText = 36

var share = regexp.MustCompile(`(\d+)%\)?$`)

// table filters and sorts one as the address says. Otherwise what is not well comes first.
func (v *visit) table(p *panel, id string, b block) *table {
	b = withUse(stateSecond(b))
	rows := slices.Clone(b.rows)
	for word := range strings.FieldsSeq(strings.ToLower(v.query.Get("q"))) {
		rows = slices.DeleteFunc(rows, func(r []string) bool { return !strings.Contains(strings.ToLower(strings.Join(r, " ")), word) })
	}
	if i := slices.Index(b.columns, "state"); i >= 0 {
		sortRows(rows, i, func(s string) float64 { return float64(rank(s)) }, func(string, string) int { return 0 })
	}
	t := &table{Name: p.title, Total: len(rows)}
	for i, name := range b.columns {
		key := fmt.Sprintf("%s.%d", id, i)
		c := column{Name: cmp.Or(name, "note"), URL: v.with("sort", key), Number: i > 0 && numeric(b.rows, i)}
		switch v.query.Get("sort") {
		case key:
			sortRows(rows, i, amount, natural)
			c.Sorted, c.URL = "ascending", v.with("sort", "-"+key)
		case "-" + key:
			sortRows(rows, i, amount, natural)
			slices.Reverse(rows)
			c.Sorted = "descending"
		}
		var said bool
		if c.kind, said = p.links[name]; !said && slices.Contains(linked, name) {
			c.kind = name
		}
		t.Columns = append(t.Columns, c)
	}
	each := slices.DeleteFunc(slices.Clone(p.each), func(a action) bool {
		return !slices.ContainsFunc(b.columns, func(name string) bool { return name != "" && strings.Contains(a.command, "{"+name+"}") })
	})
	shown := rowsMost
	if !v.query.Has("all") {
		shown, t.More = rowsFirst, v.with("all", "1")
	}
	for _, values := range rows[:min(shown, len(rows))] {
		r := row{Cells: make([]cell, len(values))}
		for i, s := range values {
			r.Cells[i] = t.Columns[i].cell(s)
		}
		r.Actions = v.actions(each, func(name string) string {
			if i := slices.Index(b.columns, name); i >= 0 && name != "" {
				return values[i]
			}
			return v.subject(name)
		})
		t.Rows, t.Actions = append(t.Rows, r), t.Actions || len(r.Actions) > 0
	}
	return t
}

func (c *column) cell(s string) cell {
	out := cell{Text: ashlar.Printable(s), Label: c.Name, Number: c.Number, Long: len(s) > longText}
	switch {
	case s == "" || s == "-":
	case c.Name == "state":
		out.Tone, out.Label = toneOf(s), ""
	case c.kind != "":
		out.URL = about(c.kind, s)
	case c.Name == "used" || c.Name == "limit":
		if m := share.FindStringSubmatch(s); m != nil {
			n, _ := strconv.Atoi(m[1]) // or it is the largest
			out.Meter = meterOf(n)
		}
	}
	return out
}

// stateSecond moves the state to where a phone shows it.
func stateSecond(b block) block {
	i := slices.Index(b.columns, "state")
	if i < 2 {
		return b
	}
	move := func(r []string) []string { return slices.Concat(r[:1], r[i:i+1], r[1:i], r[i+1:]) }
	out := block{columns: move(b.columns)}
	for _, r := range b.rows {
		out.rows = append(out.rows, move(r))
	}
	return out
}

// withUse adds to a table of what is free of a total how much is used.
func withUse(b block) block {
	i := slices.Index(b.columns, "free")
	if i < 0 || slices.Index(b.columns, "total") != i+1 {
		return b
	}
	out := block{columns: slices.Insert(slices.Clone(b.columns), i, "used")}
	for _, r := range b.rows {
		used := ""
		if free, total := amount(r[i]), amount(r[i+1]); total > 0 {
			used = fmt.Sprintf("%.0f%%", 100*(total-free)/total)
		}
		out.rows = append(out.rows, slices.Insert(slices.Clone(r), i, used))
	}
	return out
}

// amount reads a number, a size, a rate or a duration; -1 if s is none.
func amount(s string) float64 {
	if s == "" || s[0] < '0' || s[0] > '9' {
		return -1
	}
	s, _, _ = strings.Cut(s, " (")
	s = strings.TrimSuffix(strings.TrimSuffix(s, "/s"), "%")
	if n, err := strconv.ParseFloat(s, 64); err == nil {
		return n
	}
	if d, err := time.ParseDuration(strings.ReplaceAll(s, " ", "")); err == nil {
		return d.Seconds()
	}
	if n, err := config.ParseSize(s); err == nil {
		return float64(n)
	}
	return -1
}

// numeric tells whether a column begins with amounts or signs that there is none, and nothing else that says much.
func numeric(rows [][]string, column int) (yes bool) {
	for _, r := range rows[:min(len(rows), rowsFirst)] {
		if s := r[column]; amount(s) >= 0 || s == "-" || s == "?" {
			yes = true
		} else if len(s) > 1 && s != "none" {
			return false
		}
	}
	return yes
}

// sortRows sorts by a key of each value in a column, then by the values, and leaves the rest in order.
func sortRows(rows [][]string, column int, key func(string) float64, compare func(a, b string) int) {
	keys := map[string]float64{}
	for _, r := range rows {
		if _, ok := keys[r[column]]; !ok {
			keys[r[column]] = key(r[column])
		}
	}
	slices.SortStableFunc(rows, func(a, b []string) int {
		return cmp.Or(cmp.Compare(keys[a[column]], keys[b[column]]), compare(a[column], b[column]))
	})
}

// natural orders n2 before n10.
func natural(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(strings.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), len(a)-len(b), strings.Compare(a, b))
}
