package command

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar"
)

// SettingValues has the settings of a share, export or key by name, as text.
type SettingValues map[string]string

// SettingChange is an entry in the result of a set command.
type SettingChange struct {
	Setting string `json:"setting"`
	Old     string `json:"old"`
	New     string `json:"new"`
}

// String formats the change as one line.
func (c SettingChange) String() string {
	return fmt.Sprintf("%s: %s (was %s)", c.Setting, ashlar.Printable(cmp.Or(c.New, "not set")), ashlar.Printable(cmp.Or(c.Old, "not set")))
}

// ChangedSettings returns the settings that differ, sorted by name.
func ChangedSettings(was, now SettingValues) []SettingChange {
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(now))
	slices.Sort(names)
	changes := []SettingChange{}
	for _, name := range slices.Compact(names) {
		if was[name] != now[name] {
			changes = append(changes, SettingChange{name, was[name], now[name]})
		}
	}
	return changes
}

// PrintChangedSettings prints the result of a set command.
func (inv *Invocation) PrintChangedSettings(noun, name string, was, now SettingValues) error {
	changes := ChangedSettings(was, now)
	switch {
	case inv.JSON:
		return PrintJSON(inv.Out, map[string]any{"name": name, "changes": changes})
	case len(changes) == 0:
		inv.Sayf("%s %s already has these settings", noun, name)
		return nil
	}
	inv.Sayf("changed %s %s", noun, name)
	for _, c := range changes {
		fmt.Fprintln(inv.Out, " ", c)
	}
	return nil
}

// GivesFlag reports whether the command line has one of the command's own flags, apart from --force and some others.
func GivesFlag(c *cobra.Command, except ...string) (given bool) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		given = given || f.Changed && f.Name != "force" && !slices.Contains(except, f.Name)
	})
	return given
}
