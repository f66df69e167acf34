package command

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
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
)

// PrintJSON prints v for scripts.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// WriteTable renders a table for a terminal, as aligned columns without borders.
func WriteTable(w io.Writer, t *table.Table) {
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

// progressEvery is how often a bar is drawn.
const progressEvery = 100 * time.Millisecond

// Bar is a progress bar on a terminal. The zero value draws nothing.
type Bar struct {
	w progress.Writer
	t *progress.Tracker
}

// NewBar starts a progress bar that counts bytes or items.
func NewBar(inv *Invocation, what string, total uint64, bytes bool) *Bar {
	if !inv.IsTerminal() || inv.JSON {
		return &Bar{}
	}
	w := progress.NewWriter()
	w.SetOutputWriter(inv.Err)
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
	return &Bar{w: w, t: t}
}

// Drawn reports whether the bar is on the screen.
func (b *Bar) Drawn() bool { return b.t != nil }

// Set moves the bar.
func (b *Bar) Set(done, total uint64) {
	if b.t != nil {
		b.t.UpdateTotal(int64(total))
		b.t.SetValue(int64(done))
	}
}

// Add moves the bar by n.
func (b *Bar) Add(n int) {
	if b.t != nil {
		b.t.Increment(int64(n))
	}
}

// SetTitle changes the text before the bar.
func (b *Bar) SetTitle(what string) {
	if b.t != nil {
		b.t.UpdateMessage(what)
	}
}

// Warn prints a warning to standard error, above the bar if there is one.
func (b *Bar) Warn(inv *Invocation, text string) {
	text = "ashlar: warning: " + ashlar.Escaped(text)
	if b.t != nil {
		b.w.Log("%s", text)
		return
	}
	fmt.Fprintln(inv.Err, text)
}

// Done ends the bar, leaving its last state on the screen.
func (b *Bar) Done(err error) {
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

// Elapsed formats a duration in seconds, rounded to a tenth.
func Elapsed(seconds float64) string {
	return fmt.Sprint(time.Duration(seconds * float64(time.Second)).Round(100 * time.Millisecond))
}

// WithSteps runs work with a progress bar for each of its steps.
func WithSteps(inv *Invocation, work func(admin.StepProgress) error) error {
	b, current := &Bar{}, ""
	err := work(func(step string, done, total uint64) {
		if step != current {
			b.Done(nil)
			b, current = NewBar(inv, ashlar.Printable(step), total, false), step
		}
		b.Set(done, total)
	})
	b.Done(err)
	return err
}
