package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar"
)

// settingValues has the settings of a share, export or key by name, as text.
type settingValues map[string]string

// settingChange is an entry in the result of a set command.
type settingChange struct {
	Setting string `json:"setting"`
	Old     string `json:"old"`
	New     string `json:"new"`
}

func (c settingChange) String() string {
	return fmt.Sprintf("%s: %s (was %s)", c.Setting, ashlar.Printable(cmp.Or(c.New, "not set")), ashlar.Printable(cmp.Or(c.Old, "not set")))
}

func changedSettings(was, now settingValues) []settingChange {
	names := slices.AppendSeq(slices.Collect(maps.Keys(was)), maps.Keys(now))
	slices.Sort(names)
	changes := []settingChange{}
	for _, name := range slices.Compact(names) {
		if was[name] != now[name] {
			changes = append(changes, settingChange{name, was[name], now[name]})
		}
	}
	return changes
}

// printChangedSettings prints the result of a set command.
func (g *global) printChangedSettings(noun, name string, was, now settingValues) error {
	changes := changedSettings(was, now)
	switch {
	case g.json:
		return printJSON(g.Out, map[string]any{"name": name, "changes": changes})
	case len(changes) == 0:
		g.sayf("%s %s already has these settings", noun, name)
		return nil
	}
	g.sayf("changed %s %s", noun, name)
	for _, c := range changes {
		fmt.Fprintln(g.Out, " ", c)
	}
	return nil
}

// setIfGiven assigns the value of a flag if the command line has that flag.
func setIfGiven[T any](c *cobra.Command, flag string, setting *T, value T) {
	if c.Flags().Changed(flag) {
		*setting = value
	}
}

// givesFlag reports whether the command line has one of the command's own flags, apart from --force and some others.
func givesFlag(c *cobra.Command, except ...string) (given bool) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		given = given || f.Changed && f.Name != "force" && !slices.Contains(except, f.Name)
	})
	return given
}

// hideDefaults removes the defaults from the help of flags that a set command shares with an add command.
func hideDefaults(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		f.Usage, _, _ = strings.Cut(f.Usage, " (default")
		switch f.Value.Type() {
		case "string":
			f.DefValue = ""
		case "uint32":
			f.DefValue = "0"
		}
	})
}
