package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
)

// Widths of columns, with what separates them. Those of figures are fixed, so that they stand still.
const (
	figureWidth = 9
	nameMin     = 8
)

// table has columns of names, then those of rates, then more figures.
type table struct {
	view        string
	names, more []string // headings
	rows        []row
}

type row struct {
	names []string
	rates *activity.Rates // nil if its node has told nothing
	more  []string
}

// weight is what rows are sorted by, the heaviest first.
func (r row) weight(order string) float64 {
	switch {
	case order == "name":
		return 0
	case r.rates == nil:
		return math.Inf(1)
	case order == "requests":
		return r.rates.Requests()
	case order == "latency":
		return r.rates.Latency
	}
	return r.rates.Bytes() + r.rates.Requests() // who moves no data is above who does nothing
}

// section lays a table out. Where it is too wide the longest names give way.
func (t *table) section(order string, width int) section {
	slices.SortFunc(t.rows, func(a, b row) int {
		return cmp.Or(cmp.Compare(b.weight(order), a.weight(order)), slices.Compare(a.names, b.names))
	})
	figures := append([]string{"READ/S", "WRITE/S", "REQ/S", "LATENCY"}, t.more...)
	widths, total := make([]int, len(t.names)), len(figures)*figureWidth
	for i, heading := range t.names {
		widths[i] = len(heading) + 2
		for _, r := range t.rows {
			widths[i] = max(widths[i], runewidth.StringWidth(ashlar.Printable(r.names[i]))+2)
		}
		total += widths[i]
	}
	for ; total > width && slices.Max(widths) > nameMin; total-- {
		widths[slices.Index(widths, slices.Max(widths))]--
	}
	lay := func(style string, names, figures []string) line {
		var b strings.Builder
		for i, name := range names {
			b.WriteString(runewidth.FillRight(shorten(ashlar.Printable(name), widths[i]-2), widths[i]))
		}
		for _, f := range figures {
			fmt.Fprintf(&b, "%*s", figureWidth, f)
		}
		return line{style, b.String()}
	}
	out := section{view: t.view, heading: lay(inverse, t.names, figures)}
	for _, r := range t.rows {
		if v := r.rates; v != nil {
			out.rows = append(out.rows, lay("", r.names, append([]string{size(v.ReadBytes), size(v.WriteBytes), number(v.Requests()), duration(v.Latency)}, r.more...)))
		} else {
			out.rows = append(out.rows, lay(red, r.names, nil))
		}
	}
	return out
}

// cut returns as much of the beginning of s as fits in so many columns.
func cut(s string, width int) string {
	for i, r := range s {
		if width -= runewidth.RuneWidth(r); width < 0 {
			return s[:i]
		}
	}
	return s
}

// shorten takes the middle out of a name that is too wide: paths and iSCSI names differ at their ends.
func shorten(s string, width int) string {
	over := runewidth.StringWidth(s) - width
	if over <= 0 {
		return s
	}
	head := cut(s, width/3)
	for i, r := range s[len(head):] {
		if over < 0 {
			return head + "~" + s[len(head)+i:]
		}
		over -= runewidth.RuneWidth(r)
	}
	return head + "~"
}

func size(bytes float64) string { return config.FormatSize(uint64(bytes)) }

func number(n float64) string {
	if n >= 1e5 {
		return fmt.Sprintf("%.0fk", n/1e3)
	}
	return fmt.Sprintf("%.0f", n)
}

func duration(seconds float64) string {
	switch {
	case seconds == 0:
		return "-"
	case seconds < 1e-3:
		return fmt.Sprintf("%.0f µs", seconds*1e6)
	case seconds < 1:
		return fmt.Sprintf("%.1f ms", seconds*1e3)
	}
	return fmt.Sprintf("%.1f s", seconds)
}
