package cli

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/forms"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
)

// eachFlag visits every flag of every command in a new command tree.
func eachFlag(visit func(command string, f *pflag.Flag)) {
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		_, command, _ := strings.Cut(c.CommandPath(), " ")
		c.LocalFlags().VisitAll(func(f *pflag.Flag) { visit(command, f) })
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(NewRoot(command.NewInvocation(command.Stdio{})))
}

func TestEveryFlagRefusesAnEmptyValueUnlessListed(t *testing.T) {
	restricting := strings.Fields("allow cluster images listen option param portal role sec socket squash tls tls-cert tls-clients to users xprtsec")
	var accepted []string
	eachFlag(func(name string, f *pflag.Flag) {
		accepts := slices.ContainsFunc([]string{"", " ", "\t", "\n", "\r\n"}, func(s string) bool { return f.Value.Set(s) == nil })
		if accepts != command.MayBeEmpty(name, f) {
			t.Errorf("%s --%s accepts an empty value: %t", name, f.Name, accepts)
		}
		if accepts && (slices.Contains(restricting, f.Name) || name == "key create" && f.Name != "output") {
			t.Errorf("%s --%s restricts access and must not accept an empty value", name, f.Name)
		}
		if accepts {
			accepted = append(accepted, name+" --"+f.Name)
		}
	})
	for name, flags := range command.EmptyAllowed {
		for flag := range strings.FieldsSeq(flags) {
			if !slices.Contains(accepted, name+" --"+flag) {
				t.Errorf("EmptyAllowed lists the unknown flag %s --%s", name, flag)
			}
		}
	}
}

func TestNoFlagDropsWhatFollowsALineBreak(t *testing.T) {
	for _, value := range []string{"first\nlast", "first\r\nlast\r\n", "\nfirst\rlast"} {
		eachFlag(func(commandName string, f *pflag.Flag) {
			err := f.Value.Set(value)
			if command.VolumePathFlags[commandName] == f.Name && strings.HasSuffix(value, "last") {
				if err != nil || f.Value.String() != value {
					t.Errorf("%s --%s reads %q as %q: %v", commandName, f.Name, value, f.Value, err)
				}
			} else if f.Value.Type() != "stringSlice" {
				if err == nil {
					t.Errorf("%s --%s accepts %q", commandName, f.Name, value)
				}
			} else if got := f.Value.(pflag.SliceValue).GetSlice(); !slices.Equal(got, []string{"first", "last"}) {
				t.Errorf("%s --%s reads %q as %q: %v", commandName, f.Name, value, got, err)
			}
		})
	}
}

func TestAPathFlagRefusesALineBreakOnlyAtTheEnd(t *testing.T) {
	var accepting []string
	eachFlag(func(command string, f *pflag.Flag) {
		if f.Value.Type() != "string" || f.Value.Set("/two\nlines") != nil {
			return
		}
		accepting = append(accepting, command+" --"+f.Name)
		for _, value := range []string{"/file\r", "/file\r\n", "/file\n", "/two\nlines\r"} {
			if f.Value.Set(value) == nil {
				t.Errorf("%s --%s accepts %q", command, f.Name, value)
			}
		}
	})
	slices.Sort(accepting)
	if want := []string{"backup ls --path", "backup restore --path", "snapshot restore --to", "trash restore --to"}; !slices.Equal(accepting, want) {
		t.Errorf("%q accept a line break, want %q", accepting, want)
	}
}

func TestAnEmptyRestrictionIsAUsageError(t *testing.T) {
	for _, line := range [][]string{
		{"share", "add", "s", "main:/", "--users", ""},
		{"share", "add", "s", "main:/", "--users", "alice", "--users="},
		{"share", "add", "s", "main:/", "--to", ","},
		{"share", "add", "s", "main:/", "--option", "hosts allow="},
		{"share", "add", "s", "main:/", "--option", `invalid users = "", `},
		{"export", "remove", "main:/", "--to", ""},
		{"target", "lun", "set", "1", "1", "--allow", ""},
		{"nbd", "serve", "disk", "--tls-clients", ""},
		{"--cluster", "", "volume", "list"},
		{"--cluster", "", "tgtadm", "--mode", "target", "--op", "show"},
	} {
		var said strings.Builder
		if line[0] != "--cluster" {
			line = append(line, "--cluster", t.TempDir()+"/absent.toml")
		}
		code := Main(t.Context(), append([]string{"ashlar"}, line...), command.Stdio{Out: io.Discard, Err: &said})
		if code != exit.Usage || !strings.Contains(said.String(), "shell variable") {
			t.Errorf("%q exits with %d: %s", line, code, &said)
		}
	}
	for _, typed := range []string{`""`, " "} {
		call := console.Call{Name: "share add", Args: []string{"s", "main:/"}, Flags: map[string][]string{"users": {typed}}}
		if _, err := forms.NewCommands(nil, NewRoot).Text(call); err == nil || !strings.Contains(err.Error(), "is empty") {
			t.Errorf("the console takes --users %s: %v", typed, err)
		}
	}
}

func TestARepeatedShareOptionIsRefused(t *testing.T) {
	var said strings.Builder
	line := []string{"ashlar", "share", "add", "s", "main:/", "--option", "invalid users=bob", "--option", "InvalidUsers=eve",
		"--cluster", t.TempDir() + "/absent.toml"}
	if code := Main(t.Context(), line, command.Stdio{Out: io.Discard, Err: &said}); code != exit.Usage || !strings.Contains(said.String(), "given twice") {
		t.Errorf("it exits with %d: %s", code, &said)
	}
}
