package command

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// WithForceFlag gives --force to a command that can weaken a restriction or take something away. The command passes the effects to confirm.
func (inv *Invocation) WithForceFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&inv.Force, "force", false, "allow a change that weakens a restriction or takes something away")
	return c
}

// Confirm refuses a change with effects, unless the command has --force. Only the console asks about notices.
func (inv *Invocation) Confirm(e weakening.Effects) error {
	if !inv.Asks() {
		e = e.WithoutNotices()
	}
	return e.Confirm(inv.Force)
}

// Noticef lets the console ask about one effect. It does nothing in a terminal.
func (inv *Invocation) Noticef(format string, a ...any) error {
	var e weakening.Effects
	e.Noticef(format, a...)
	return inv.Confirm(e)
}

// ExistsError is the error of an add command for an object that exists with other settings. setCommand changes the object.
func ExistsError(object string, changes []SettingChange, setCommand string) error {
	var names []string
	for _, c := range changes {
		names = append(names, c.Setting)
	}
	differences := ""
	if len(names) > 0 {
		differences = " (" + strings.Join(names, ", ") + ")"
	}
	return cmderr.Hintf(Failf(ashlar.Exist, "cannot add %s: it already exists with other settings%s", object, differences), "to change it, use `ashlar %s`", setCommand)
}

// CheckedStore returns a store that lets check refuse each write. check gets the records that read finds before and
// after the write.
func CheckedStore[T any](docs ashlar.DocumentStore, read func(context.Context, ashlar.DocumentReader) (T, error), check func(was, now T) error) ashlar.DocumentStore {
	return state.Guard(docs, func(ctx context.Context, before, after ashlar.DocumentReader) error {
		was, err := read(ctx, before)
		if err != nil {
			return err
		}
		now, err := read(ctx, after)
		if err != nil {
			return err
		}
		return check(was, now)
	})
}
