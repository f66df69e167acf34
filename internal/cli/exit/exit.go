package exit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// The exit statuses. They are part of the interface: none changes meaning.
const (
	OK          = 0
	Failed      = 1
	Usage       = 2
	NotFound    = 3
	Unavailable = 4
	AtRisk      = 5
	Damaged     = 6
	LockLost    = 7
	CheckFailed = 8
	Differs     = 9
)

var statusText = map[int]string{
	OK:          "success",
	Failed:      "the command failed; the error message gives the cause",
	Usage:       "invalid usage or configuration",
	NotFound:    "the named object does not exist",
	Unavailable: "the cluster was unreachable, or the operation timed out",
	AtRisk:      "data is at risk or unavailable (\"ashlar status\" only)",
	Damaged:     "damage was found, or recovery was incomplete (\"ashlar inspect\" only)",
	LockLost:    "the lock was lost while it was held (\"ashlar lock\" only)",
	CheckFailed: "a check of this machine failed (\"ashlar doctor\" only)",
	Differs:     "the cluster differs from the file (\"ashlar config diff\" only)",
}

// Help is the help text on exit statuses.
func Help(codes ...int) string {
	var b strings.Builder
	b.WriteString("Exit statuses:\n")
	for _, c := range codes {
		fmt.Fprintf(&b, "  %d  %s\n", c, statusText[c])
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Status returns the exit status for an error.
func Status(err error) int {
	var code Error
	switch {
	case err == nil:
		return OK
	case errors.As(err, &code):
		return code.Code
	case cmderr.IsUsage(err):
		return Usage
	case errors.Is(err, context.DeadlineExceeded):
		return Unavailable
	case errors.Is(err, context.Canceled):
		return Failed
	case errors.Is(err, os.ErrNotExist):
		return NotFound
	case errors.Is(err, ashlar.Invalid): // config.Error among them
		return Usage
	}
	switch ashlar.KindOf(err) {
	case ashlar.NotExist, ashlar.NoAttr:
		return NotFound
	case ashlar.NameTooLong:
		return Usage
	case ashlar.Unreachable, ashlar.Timeout, ashlar.NotLeader, ashlar.NotReady, ashlar.NoLease, ashlar.Overloaded:
		return Unavailable
	}
	return Failed
}

// Error is an error with its own exit status.
type Error struct {
	Code int
	Err  error
}

// Error returns the message of the cause.
func (e Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e Error) Unwrap() error { return e.Err }
