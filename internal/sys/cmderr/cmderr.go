// Package cmderr lets the code behind a command say how an error is reported to the user: with a
// hint at what to do next, or as wrong usage. Neither changes the text or the kind of the error.
package cmderr

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

type hinted struct {
	err  error
	hint string
}

func (h hinted) Error() string { return h.err.Error() }
func (h hinted) Unwrap() error { return h.err }

// Hintf adds to err what the user should do next. It returns nil if err is nil.
func Hintf(err error, format string, a ...any) error {
	if err == nil {
		return nil
	}
	return hinted{err, fmt.Sprintf(format, ashlar.PrintableArgs(a)...)}
}

// Hint returns the outermost hint of err, or "" if it has none.
func Hint(err error) string {
	var h hinted
	if errors.As(err, &h) {
		return h.hint
	}
	return ""
}

type usage struct{ err error }

func (u usage) Error() string { return u.err.Error() }
func (u usage) Unwrap() error { return u.err }

// Usagef returns an error in the arguments or flags of a command.
func Usagef(format string, a ...any) error {
	return usage{fmt.Errorf(format, ashlar.PrintableArgs(a)...)}
}

// IsUsage reports whether err wraps an error of Usagef.
func IsUsage(err error) bool { return errors.As(err, new(usage)) }
