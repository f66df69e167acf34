package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// ErrReported is for a failure whose message was already printed. It prints nothing.
var ErrReported = errors.New("")

// kindError is an error of a kind, with a message that does not name the kind.
type kindError struct {
	kind    ashlar.Kind
	message string
}

func (e kindError) Error() string { return e.message }

func (e kindError) Unwrap() error { return e.kind }

// Failf returns an error with a complete message. The kind selects the exit status, and appears in JSON output.
func Failf(kind ashlar.Kind, format string, a ...any) error {
	return kindError{kind, fmt.Sprintf(format, ashlar.PrintableArgs(a)...)}
}

// Advice returns the user's next step after an error, or "".
func Advice(err error) string {
	if hint := cmderr.Hint(err); hint != "" {
		return hint
	}
	switch ashlar.KindOf(err) {
	case ashlar.Unreachable, ashlar.Timeout, ashlar.NotLeader, ashlar.NotReady:
		return "check that a majority of the masters is running: `ashlar status` shows which masters respond. Run `systemctl status" +
			" ashlar` on each master, or `ashlar dev status --dir DIR` for a local cluster"
	case ashlar.Auth:
		if e, ok := errors.AsType[*ashlar.Error](err); ok && e.Op == "read backup" {
			return "give --key-file the file that `ashlar backup keygen` wrote for this job; a key file may hold several keys, one on each line"
		}
		if said := err.Error(); strings.Contains(said, "key ") || strings.Contains(said, "certificate") { // a refusal comes as text
			return "on a node, run `ashlar key list` to see the rights of each key, or `ashlar key create` to write a client file with a new key"
		}
		return "the secret does not match this cluster: run `ashlar key create` on one of its nodes to get a client file"
	case ashlar.WrongCluster:
		return "these addresses belong to a different cluster: check masters in the client file"
	case ashlar.Quota:
		return "`ashlar quota get PATH` shows the quotas that apply, and `ashlar quota set` raises a limit"
	case ashlar.NoSpace:
		return "run `ashlar status` to see which pool or disk is full, then add a disk or delete data"
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "run `ashlar status` to check for problems, or allow more time with --timeout"
	}
	return ""
}

// PrintableError returns the message of an error that is safe for a terminal. It quotes file names with
// ashlar.Printable, and escapes any remaining control characters.
func PrintableError(err error) string {
	said := err.Error()
	var file *fs.PathError
	if errors.As(err, &file) {
		said = strings.ReplaceAll(said, file.Path, ashlar.Printable(file.Path))
	}
	var files *os.LinkError
	if errors.As(err, &files) {
		said = strings.NewReplacer(files.Old, ashlar.Printable(files.Old), files.New, ashlar.Printable(files.New)).Replace(said)
	}
	lines := strings.Split(said, "\n")
	for i, l := range lines {
		lines[i] = ashlar.Escaped(l)
	}
	return strings.Join(lines, "\n")
}

// ReportError prints the error of a command and returns the exit status.
func ReportError(inv *Invocation, err error) int {
	code := exit.Status(err)
	if err == nil || err.Error() == "" {
		return code
	}
	said := PrintableError(err)
	if inv.JSON {
		b, jerr := json.Marshal(map[string]any{"error": said, "kind": ashlar.KindOf(err).String(), "exit": code, "next": Advice(err)})
		if jerr == nil {
			fmt.Fprintf(inv.Err, "%s\n", b)
			return code
		}
	}
	fmt.Fprintf(inv.Err, "ashlar: %s\n", said)
	if n := Advice(err); n != "" {
		fmt.Fprintf(inv.Err, "  next: %s\n", n)
	}
	return code
}
