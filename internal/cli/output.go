package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/progress"
	pretty "github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// printJSON prints v for scripts.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// writeTable renders a table for a terminal, as aligned columns without borders.
func writeTable(w io.Writer, t *table.Table) {
	var header pretty.Row
	var configs []pretty.ColumnConfig
	rows := make([]pretty.Row, len(t.Rows))
	for i, c := range t.Columns {
		if c.ConsoleOnly {
			continue
		}
		header = append(header, c.Name)
		if !t.Any(i, func(c table.Cell) bool { return !c.AlignRight }) {
			configs = append(configs, pretty.ColumnConfig{Number: len(header), Align: text.AlignRight, AlignHeader: text.AlignRight})
		}
		for k, row := range t.Rows {
			rows[k] = append(rows[k], ashlar.Printable(row[i].Text))
		}
	}
	style := pretty.StyleLight
	style.Options = pretty.OptionsNoBordersAndSeparators
	style.Box.PaddingLeft = ""
	style.Box.PaddingRight = "  "
	style.Format.Header = text.FormatUpper
	out := pretty.NewWriter()
	out.SetStyle(style)
	out.SetColumnConfigs(configs)
	out.AppendHeader(header)
	out.AppendRows(rows)
	for line := range strings.Lines(out.Render() + "\n") {
		fmt.Fprintln(w, strings.TrimRight(line, " \n")) // the last column is padded too
	}
}

func size(n uint64) string { return config.FormatSize(n) }

// progressEvery is how often a bar is drawn.
const progressEvery = 100 * time.Millisecond

// bar draws how far one thing is, on a terminal only. The zero bar draws
// nothing.
type bar struct {
	w progress.Writer
	t *progress.Tracker
}

// newBar starts a bar. units are bytes or plain numbers.
func newBar(g *global, what string, total uint64, bytes bool) *bar {
	if !g.terminal() || g.json {
		return &bar{}
	}
	w := progress.NewWriter()
	w.SetOutputWriter(g.Err)
	w.SetAutoStop(false)
	w.SetUpdateFrequency(progressEvery)
	w.SetTrackerLength(30)
	w.Style().Visibility.ETA = true
	w.Style().Visibility.Speed = bytes
	t := &progress.Tracker{Message: what, Total: int64(total)}
	if bytes {
		t.Units = progress.UnitsBytes
	}
	w.AppendTracker(t)
	go w.Render()
	return &bar{w: w, t: t}
}

// drawn reports whether the bar is on the screen.
func (b *bar) drawn() bool { return b.t != nil }

// set moves the bar.
func (b *bar) set(done, total uint64) {
	if b.t != nil {
		b.t.UpdateTotal(int64(total))
		b.t.SetValue(int64(done))
	}
}

// add moves the bar by n.
func (b *bar) add(n int) {
	if b.t != nil {
		b.t.Increment(int64(n))
	}
}

// say changes the words before the bar.
func (b *bar) say(what string) {
	if b.t != nil {
		b.t.UpdateMessage(what)
	}
}

// warn prints a warning to standard error, above the bar if there is one.
func (b *bar) warn(g *global, text string) {
	text = "ashlar: warning: " + ashlar.Escaped(text)
	if b.t != nil {
		b.w.Log("%s", text)
		return
	}
	fmt.Fprintln(g.Err, text)
}

// done ends the bar, leaving its last state on the screen.
func (b *bar) done(err error) {
	if b.t == nil {
		return
	}
	if err != nil {
		b.t.MarkAsErrored()
	} else {
		b.t.MarkAsDone()
	}
	b.w.Stop()
	for b.w.IsRenderInProgress() {
		<-time.After(time.Millisecond)
	}
}

// ago writes a silence for people.
func ago(seconds float64) string {
	return fmt.Sprint(time.Duration(seconds * float64(time.Second)).Round(100 * time.Millisecond))
}
