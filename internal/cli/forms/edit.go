package forms

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// editor says how the form of a command shows and changes the settings of an existing object.
type editor struct {
	// current returns the settings by the names of the fields, or nil if it does not find the object.
	current func(*choiceLookup) command.SettingValues
	names   int    // the number of arguments that name the object
	selects string // flags that name the object too
	// replaces is set if the command needs all fields, and not only those that have changed.
	replaces bool
	hasKinds bool              // only the flags that current returns apply to the object
	together []string          // flags that the command needs if one of them has changed
	emptied  map[string]string // by flag, the FLAG=VALUE that an emptied field stands for, unless its row has a Zero
	// adjust, if set, completes the flags that the command gets.
	adjust func(call console.Call, flags map[string][]string)
}

// Current returns the present settings of the object that a call would change.
func (cc Commands) Current(ctx context.Context, call console.Call) map[string]string {
	e, ok := editors[call.Name]
	if !ok || len(call.Args) < e.names {
		return nil
	}
	l := &choiceLookup{Call: call, inv: newInvocation(cc.n, call, &console.Output{}), c: &cobra.Command{}}
	l.c.SetContext(ctx)
	return e.current(l)
}

// editedFlags returns the flags that a call gives its command. Of a form with current values, these
// are the fields that the user has changed.
func editedFlags(call console.Call, c *cobra.Command) (map[string][]string, error) {
	e := editors[call.Name]
	if call.Was == nil || e.replaces {
		return call.Flags, nil
	}
	flags := map[string][]string{}
	maps.Copy(flags, call.Flags)
	for _, name := range offers[call.Name].formFlags(c) {
		was, shown := call.Was[name]
		row := command.RowOf(c.Flag(name))
		switch instead, value, _ := strings.Cut(e.emptied[name], "="); {
		case !shown:
		case sameLines(strings.Join(call.Flags[name], "\n"), was):
			delete(flags, name)
		case len(call.Flags[name]) > 0:
		case slices.Contains(e.together, name) && slices.ContainsFunc(e.together, func(n string) bool { return len(call.Flags[n]) > 0 }):
			return nil, cmderr.Usagef("fill in or empty all of these fields: %s", strings.Join(e.together, ", "))
		case instead != "":
			flags[instead] = slices.Compact(append(slices.Clone(flags[instead]), value))
		case row != nil && row.Zero != "" && !row.Has(field.Kept): // like an omitted setting in a configuration file
			flags[name] = []string{row.Zero}
		case row != nil && row.Has(field.Clearable):
			flags[name] = []string{""}
		default:
			return nil, cmderr.Usagef("the field %s cannot be empty: enter a value, such as the current %q", name, was)
		}
	}
	if slices.ContainsFunc(e.together, func(name string) bool { return flags[name] != nil }) {
		for _, name := range e.together {
			if call.Flags[name] != nil {
				flags[name] = call.Flags[name]
			}
		}
	}
	if e.adjust != nil {
		e.adjust(call, flags)
	}
	return flags, nil
}

// sameLines ignores the order, because a form lists checkboxes in its own order.
func sameLines(a, b string) bool {
	return slices.Equal(slices.Sorted(strings.SplitSeq(a, "\n")), slices.Sorted(strings.SplitSeq(b, "\n")))
}

// checkEdited refuses a form with current values in which the user has changed nothing.
func checkEdited(call console.Call, c *cobra.Command) error {
	if e := editors[call.Name]; call.Was != nil && !e.replaces && call.Secret == "" && !command.GivesFlag(c, strings.Fields(e.selects)...) {
		return errors.New("nothing was saved, because no field was changed")
	}
	return nil
}
