package cmderr

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// Unconfirmed is the refusal of a command whose effect the user must confirm. A terminal names the flags that
// confirm it. The console shows the refusal as a question, and adds the flags if the user agrees.
type Unconfirmed struct {
	Err    error    // says what the command would take away
	Advice string   // what to check or do instead; may be empty
	Flags  []string // without dashes
}

func (u *Unconfirmed) Error() string { return u.Err.Error() }

// Unwrap adds the hint for a terminal to the refusal.
func (u *Unconfirmed) Unwrap() error {
	if len(u.Flags) == 0 {
		return u.Err
	}
	flags := "add --" + strings.Join(u.Flags, " --")
	if u.Advice == "" {
		return hinted{u.Err, "to allow that, " + flags}
	}
	return hinted{u.Err, u.Advice + "; to continue anyway, " + flags}
}

// NeedsForce returns a refusal that --force overrides. It returns nil if err is nil.
func NeedsForce(err error) error { return NeedsForcef(err, "") }

// NeedsForcef is NeedsForce with advice on what to check or do instead.
func NeedsForcef(err error, format string, a ...any) error {
	if err == nil {
		return nil
	}
	return &Unconfirmed{err, fmt.Sprintf(format, ashlar.PrintableArgs(a)...), []string{"force"}}
}
