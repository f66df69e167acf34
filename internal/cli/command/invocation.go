package command

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"

	"github.com/ashlarfs/ashlar"
)

// Stdio is the standard input, output and error of a command.
type Stdio struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// IsTerminal reports whether standard error, on which progress is drawn, is a terminal.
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
	Logged  string   // the command line for the event log
}

// Sayf prints one line, and escapes its arguments with ashlar.Printable. It prints nothing with --json.
func (inv *Invocation) Sayf(format string, a ...any) {
	if !inv.JSON {
		fmt.Fprintf(inv.Out, format+"\n", ashlar.PrintableArgs(a)...)
	}
}

// PrintResult prints result with --json, and otherwise one line as Sayf does.
func (inv *Invocation) PrintResult(result any, format string, a ...any) error {
	if inv.JSON {
		return PrintJSON(inv.Out, result)
	}
	inv.Sayf(format, a...)
	return nil
}
