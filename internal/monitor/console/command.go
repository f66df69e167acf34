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
	// Run runs a call without checking the user's role. If the command fails, the error is a [*Failure].
	Run(context.Context, Call, *Output) error
	// Current returns the present values of the fields of a command that has Edits, by the name of the
	// field. A list has one value on each line. It returns nil if the call names no existing object.
	Current(context.Context, Call) map[string]string
	// Tasks returns a new list of the guided tasks.
	Tasks() []*Task
}

// Effect is what a command does to a cluster.
type Effect int

// The effects.
const (
	Reads Effect = iota
	Changes
	Destroys // it takes away data or access
)

// Command describes one command.
type Command struct {
	Name        string // such as "disk drain"
	Short, Long string
	Example     string
	Role        access.Role // the least that may run it
	Effect      Effect
	// Consequence completes "this ...", which the user confirms in the form. It is empty if the command
	// takes nothing away, or describes its own effect in a [Confirmation].
	Consequence string
	Edits       bool // its form opens with the current values of the object that it changes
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
	Selects  bool // it is a flag that names the object to edit
	Choices  []string
	Suggests bool // other values than the Choices are valid too
	// Conditional is set if an edit form has the field only for objects that have such a setting.
	Conditional bool
}

// Call is one use of a command.
type Call struct {
	Name   string
	Args   []string
	Flags  map[string][]string
	Secret string
	Files  map[string][]byte // by the names that Args and Flags have
	By     string            // who wants it, for the event log; "" for what a page shows
	// SeesFiles is set if the user may see the names of files.
	SeesFiles bool
	// Asks is set if the user can be asked about an effect that a script would not have to confirm.
	Asks bool
	// Was has the result of [Commands.Current] if the call comes from a form that showed it.
	Was map[string]string
	// Each, if set, receives the files of a listing instead of the output.
	Each func(File)
	// Status, if not nil, is taken for the leader's, and Gateways for what they answer.
	Status   *wire.Status
	Gateways []admin.GatewayInfo
}

// Failure is the error of a command.
type Failure struct {
	Text    string
	Next    string        // the next step, in the words of a terminal; may be empty
	Missing bool          // an object that the call names does not exist
	Confirm *Confirmation // set if the command would run with the user's consent
}

func (f *Failure) Error() string {
	if f.Next == "" {
		return f.Text
	}
	return f.Text + "\nNext: " + f.Next
}

// Confirmation is a command's request for consent to the effect that its [Failure] describes.
type Confirmation struct {
	Advice string   // what to check or do instead; may be empty
	Flags  []string // that give the consent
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
	undo   []Call // in the order of the changes

	keyRejected bool
}

// OnUndo records the call that removes something that the command has created. A task that fails runs these calls.
func (o *Output) OnUndo(call Call) { o.undo = append(o.undo, call) }

// block is text, or a table.
type block struct {
	text  []byte
	table *table.Table
}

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

// text returns the output without its tables.
func (o *Output) text() string {
	var all []byte
	for _, b := range o.blocks {
		all = append(all, b.text...)
	}
	return string(all)
}

// choices returns two columns of the tables that have both.
func (o *Output) choices(value, note string) (all []Choice) {
	for _, b := range o.blocks {
		if t := b.table; t != nil && t.Index(value) >= 0 && t.Index(note) >= 0 {
			for _, r := range t.Rows {
				all = append(all, Choice{r[t.Index(value)].Text, r[t.Index(note)].Text})
			}
		}
	}
	return all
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
