package command

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
)

// Stdio is where a command reads and prints.
type Stdio struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// IsTerminal tells whether progress can be drawn: on standard error, so that
// standard output stays what was asked for.
func (s Stdio) IsTerminal() bool {
	f, ok := s.Err.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Invocation is one run of a command: its environment, its input and output, and the global flags.
type Invocation struct {
	Environment
	Stdio
	Cluster string   // --cluster
	JSON    bool     // --json
	Force   bool     // --force of a command that can weaken a restriction
	Args    []string // the command line
	Logged  string   // as the event log is to have it
}

// Sayf prints a line for people, who are shown what it is made of as ashlar.Printable has it: nothing with
// --json, whose output is data.
func (inv *Invocation) Sayf(format string, a ...any) {
	if !inv.JSON {
		fmt.Fprintf(inv.Out, format+"\n", ashlar.PrintableArgs(a)...)
	}
}
