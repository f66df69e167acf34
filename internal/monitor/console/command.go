package console

import (
	"context"
	"errors"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Commands is the command line, as far as it is for people in a browser.
type Commands interface {
	// List returns them by name.
	List() map[string]*Command
	// Text returns a call as one would type it, without its secrets.
	Text(Call) (string, error)
	// Offers returns the known values for the fields of a command, by the name of the field. The call
	// has a Status, and at most the first argument.
	Offers(context.Context, Call) map[string]Offer
	// Run runs a call, whoever may. What it fails with is for people.
	Run(context.Context, Call, *Output) error
}

// Effect is what a command does to a cluster.
type Effect int

// The effects.
const (
	Reads Effect = iota
	Changes
	Destroys // it needs a confirmation, and cannot be undone unless Command.Undoable is set
)

// Command describes one command.
type Command struct {
	Name        string // such as "disk drain"
	Short, Long string
	Example     string
	Role        access.Role // the least that may run it
	Effect      Effect
	Undoable    bool // the effect is Destroys, but the command first saves the data that it replaces
	Args, Flags []Field
	Secret      string // what it reads from its input, such as "password"; "" if nothing
	ShownBy     string // the command that shows what it changes; "" if none does
}

// Field is an argument or a flag.
type Field struct {
	Name     string
	Help     string
	Default  string
	Required bool
	List     bool // it may be repeated
	Switch   bool
	File     bool // it names one, which the browser sends
	Choices  []string
}

// Call is one use of a command.
type Call struct {
	Name   string
	Args   []string
	Flags  map[string][]string
	Secret string
	Files  map[string][]byte // by the names that Args and Flags have
	By     string            // who wants it, for the event log; "" for what a page shows
	// Status, if not nil, is taken for the leader's, and Gateways for what they answer.
	Status   *wire.Status
	Gateways []admin.GatewayInfo
}

// What is kept of the output of a command.
const (
	outputTextMax = 1 << 20
	outputRowsMax = 100_000
)

// Output is what a command prints: text and tables.
type Output struct {
	blocks []block
	size   int
	cut    bool
}

// block is text, or a table.
type block struct {
	text  []byte
	table *table.Table
}

// Write implements io.Writer.
func (o *Output) Write(b []byte) (int, error) {
	if o.size += len(b); o.size > outputTextMax {
		o.cut = true
		return 0, errors.New("the output is too large for the console: narrow the request, or use the command line")
	}
	if n := len(o.blocks); n == 0 || o.blocks[n-1].table != nil {
		o.blocks = append(o.blocks, block{})
	}
	last := &o.blocks[len(o.blocks)-1]
	last.text = append(last.text, b...)
	return len(b), nil
}

// Table adds a table, which the caller must not change afterwards.
func (o *Output) Table(t *table.Table) {
	if len(t.Rows) > outputRowsMax {
		t, o.cut = &table.Table{Columns: t.Columns, Rows: t.Rows[:outputRowsMax]}, true
	}
	o.blocks = append(o.blocks, block{table: t})
}

// outputOf returns an Output of one table.
func outputOf(t *table.Table) *Output {
	o := &Output{}
	o.Table(t)
	return o
}

// parseCall reads a command line of pages.go: "export remove: {directory} --to={to}". What is in
// braces is replaced after the words were told apart.
func parseCall(line string, value func(name string) string) Call {
	name, words, _ := strings.Cut(line, ":")
	c := Call{Name: name, Flags: map[string][]string{}}
	fill := func(word string) string {
		if before, rest, ok := strings.Cut(word, "{"); ok {
			name, after, _ := strings.Cut(rest, "}")
			return before + value(name) + after
		}
		return word
	}
	for word := range strings.FieldsSeq(words) {
		if flag, ok := strings.CutPrefix(word, "--"); ok {
			flag, v, _ := strings.Cut(flag, "=")
			c.Flags[flag] = []string{fill(v)}
		} else {
			c.Args = append(c.Args, fill(word))
		}
	}
	return c
}
