package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// How many rows of a table are shown at first, and when more are asked for.
const (
	rowsFirst = 100
	rowsMost  = 2000
)

// tone is how a state is shown: by a colour and a shape.
type tone string

// tones has the CSS class of each severity.
var tones = map[table.Severity]tone{table.Neutral: "plain", table.Good: "good", table.Busy: "busy", table.Warning: "warn", table.Bad: "bad"}

// toneOf returns the tone of a state code.
func toneOf(code string) tone { return tones[table.SeverityOf(code)] }

// about returns the address of the page of one thing, such as a node.
func about(page table.Page, name any) string {
	return "/" + string(page) + "?name=" + url.QueryEscape(fmt.Sprint(name))
}

// grid is a table as the template shows it.
type grid struct {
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
}

type row struct {
	Cells   []cell
	Actions []link
}

type cell struct {
	Text, URL    string
	Icon         string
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

// longText is the length above which a cell may break inside a word. Such a cell is at least as wide as a date.
const longText = 18

// grid filters and sorts a table as the URL says. By default the rows in the worst state come first.
func (v *pageView) grid(p *panel, id string, t *table.Table) *grid {
	rows, order := v.filter(t.Rows), columnOrder(t)
	if i := stateColumn(t); i >= 0 {
		slices.SortStableFunc(rows, func(a, b []table.Cell) int { return cmp.Compare(b[i].Severity, a[i].Severity) })
	}
	g := &grid{Name: p.title, Total: len(rows)}
	for place, i := range order {
		key := fmt.Sprintf("%s.%d", id, place)
		c := column{Name: cmp.Or(t.Columns[i].Name, "note"), URL: v.with("sort", key), Number: place > 0 && t.Any(i, table.Cell.Numeric)}
		switch v.query.Get("sort") {
		case key:
			sortRows(rows, i)
			c.Sorted, c.URL = "ascending", v.with("sort", "-"+key)
		case "-" + key:
			sortRows(rows, i)
			slices.Reverse(rows)
			c.Sorted = "descending"
		}
		g.Columns = append(g.Columns, c)
	}
	each := slices.DeleteFunc(slices.Clone(p.each), func(a action) bool {
		return !slices.ContainsFunc(t.Columns, func(c table.Column) bool { return c.Name != "" && strings.Contains(a.command, "{"+c.Name+"}") })
	})
	shown := rowsMost
	if !v.query.Has("all") {
		shown, g.More = rowsFirst, v.with("all", "1")
	}
	for _, cells := range rows[:min(shown, len(rows))] {
		r := row{Cells: make([]cell, len(order))}
		for place, i := range order {
			r.Cells[place] = g.Columns[place].cell(cells[i])
		}
		r.Actions = v.actions(applying(each, t, cells), func(name string) string {
			if i := t.Index(name); i >= 0 && name != "" {
				return cells[i].Text
			}
			return v.subject(name)
		})
		g.Rows, g.Actions = append(g.Rows, r), g.Actions || len(r.Actions) > 0
	}
	return g
}

// applying returns the actions for one row. An action does not apply if it needs a hidden cell that is empty.
func applying(actions []action, t *table.Table, cells []table.Cell) []action {
	for i, c := range t.Columns {
		if c.Hidden && cells[i].Text == "" {
			actions = slices.DeleteFunc(slices.Clone(actions), func(a action) bool { return strings.Contains(a.command, "{"+c.Name+"}") })
		}
	}
	return actions
}

// filter returns a new slice of the rows that contain every word of the page's filter.
func (v *pageView) filter(rows [][]table.Cell) [][]table.Cell {
	rows = slices.Clone(rows)
	for word := range strings.FieldsSeq(strings.ToLower(v.query.Get("q"))) {
		rows = slices.DeleteFunc(rows, func(row []table.Cell) bool {
			return !slices.ContainsFunc(row, func(c table.Cell) bool { return strings.Contains(strings.ToLower(c.Text), word) })
		})
	}
	return rows
}

func sortRows(rows [][]table.Cell, column int) {
	slices.SortStableFunc(rows, func(a, b []table.Cell) int { return table.Compare(a[column], b[column]) })
}

func (c *column) cell(in table.Cell) cell {
	out := cell{Text: ashlar.Printable(in.Text), Label: c.Name, Number: c.Number, Long: len(in.Text) > longText}
	switch {
	case in.Text == "":
	case in.Page != "":
		out.URL = about(in.Page, in.Text)
	case in.Kind == table.KindState:
		out.Tone, out.Label = tones[in.Severity], ""
	case in.Kind == table.KindFraction:
		out.Meter = meterOf(in.Percent)
	}
	return out
}

// stateColumn returns the position of the column of states, or -1.
func stateColumn(t *table.Table) int {
	if len(t.Rows) == 0 {
		return -1
	}
	return slices.IndexFunc(t.Rows[0], func(c table.Cell) bool { return c.Kind == table.KindState })
}

// columnOrder returns the positions of the columns in display order. The state comes second, where
// a phone shows it.
func columnOrder(t *table.Table) []int {
	order := make([]int, len(t.Columns))
	for i := range order {
		order[i] = i
	}
	if i := stateColumn(t); i > 1 {
		order = slices.Insert(slices.Delete(order, i, i+1), 1, i)
	}
	return slices.DeleteFunc(order, func(i int) bool { return t.Columns[i].Hidden })
}
