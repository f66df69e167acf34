package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// The exit statuses. They are part of the interface: none changes meaning.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitUnavailable = 4
	exitAtRisk      = 5
	exitDamaged     = 6
	exitLockLost    = 7
	exitCheckFailed = 8
	exitDiffers     = 9
)

var exitText = map[int]string{
	exitOK:          "success",
	exitFailed:      "the command failed; the error message gives the cause",
	exitUsage:       "invalid usage or configuration",
	exitNotFound:    "the named object does not exist",
	exitUnavailable: "the cluster was unreachable, or the operation timed out",
	exitAtRisk:      "data is at risk or unavailable (\"ashlar status\" only)",
	exitDamaged:     "damage was found, or recovery was incomplete (\"ashlar inspect\" only)",
	exitLockLost:    "the lock was lost while it was held (\"ashlar lock\" only)",
	exitCheckFailed: "a check of this machine failed (\"ashlar doctor\" only)",
	exitDiffers:     "the cluster differs from the file (\"ashlar config diff\" only)",
}

// exits is the help text on exit statuses.
func exits(codes ...int) string {
	var b strings.Builder
	b.WriteString("Exit statuses:\n")
	for _, c := range codes {
		fmt.Fprintf(&b, "  %d  %s\n", c, exitText[c])
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// exitOf is the one table from kinds of error to exit statuses.
func exitOf(err error) int {
	var code exitError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &code):
		return code.code
	case cmderr.IsUsage(err):
		return exitUsage
	case errors.Is(err, context.DeadlineExceeded):
		return exitUnavailable
	case errors.Is(err, context.Canceled):
		return exitFailed
	case errors.Is(err, os.ErrNotExist):
		return exitNotFound
	case errors.Is(err, ashlar.Invalid): // config.Error among them
		return exitUsage
	}
	switch ashlar.KindOf(err) {
	case ashlar.NotExist, ashlar.NoAttr:
		return exitNotFound
	case ashlar.NameTooLong:
		return exitUsage
	case ashlar.Unreachable, ashlar.Timeout, ashlar.NotLeader, ashlar.NotReady, ashlar.NoLease, ashlar.Overloaded:
		return exitUnavailable
	}
	return exitFailed
}

// exitError is an error with its own exit status.
type exitError struct {
	code int
	err  error
}

func (e exitError) Error() string { return e.err.Error() }
func (e exitError) Unwrap() error { return e.err }

// errSaid is for a failure whose message was already printed. It prints nothing.
var errSaid = errors.New("")

// usagef is an error of the command line.
func usagef(format string, a ...any) error { return cmderr.Usagef(format, a...) }

// kindError is an error of a kind, with a message that does not name the kind.
type kindError struct {
	kind    ashlar.Kind
	message string
}

func (e kindError) Error() string { return e.message }
func (e kindError) Unwrap() error { return e.kind }

// failf returns an error with a complete message. The kind selects the exit status, and appears in JSON output.
func failf(kind ashlar.Kind, format string, a ...any) error {
	return kindError{kind, fmt.Sprintf(format, ashlar.PrintableArgs(a)...)}
}

// hintf adds what to do next to an error; nil stays nil.
func hintf(err error, format string, a ...any) error { return cmderr.Hintf(err, format, a...) }

// next says what to do about an error.
func next(err error) string {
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

// printableError is what an error says, with the names in it as ashlar.Printable has them. What
// is left then of a name that nobody took for one does nothing to a terminal, either.
func printableError(err error) string {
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

// report prints the error of a command and returns the exit status.
func report(g *global, err error) int {
	code := exitOf(err)
	if err == nil || err.Error() == "" {
		return code
	}
	said := printableError(err)
	if g.json {
		b, jerr := json.Marshal(map[string]any{"error": said, "kind": ashlar.KindOf(err).String(), "exit": code, "next": next(err)})
		if jerr == nil {
			fmt.Fprintf(g.Err, "%s\n", b)
			return code
		}
	}
	fmt.Fprintf(g.Err, "ashlar: %s\n", said)
	if n := next(err); n != "" {
		fmt.Fprintf(g.Err, "  next: %s\n", n)
	}
	return code
}
