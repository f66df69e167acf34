package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// A tier is the set of stages that one command runs.
const (
	tierQuick = "quick" // make test
	tierCI    = "ci"    // .ci/run, which also runs the tier quick
	tierFull  = "full"  // make test-full
)

// A stage is one run of go test, of the simulation, or of another program. Its arguments are
// separated by spaces, and can refer to environment variables.
type stage struct {
	name    string
	subject string
	budget  time.Duration // the expected time of the short form on two idle cores

	// A stage with neither packages nor a program runs scripts/sim.sh.
	packages string // for go test
	program  string // a command whose exit status is the result

	flags        string
	short, long  string // further flags for the short form, and for `make test-long`
	env, longEnv string // environment variables, and further ones for `make test-long`

	areas       map[string]string // the -run pattern for each area that selects this stage; empty for all its tests
	setup       []string          // shell commands that install what the stage needs
	exclusive   bool              // no other stage runs at the same time
	noRepeat    bool              // any failure can mean wrong data, so none counts as flaky
	unavailable func() string     // returns why this machine cannot run the stage

	// The runner sets these fields.
	tier     string
	fullSize bool
	extra    []string // flags from the user, or that select a part of the stage
}

// allStages returns the stages of all tiers.
func allStages() (all []stage) {
	tiers := map[string][]stage{tierQuick: quickStages, tierCI: ciStages, tierFull: slices.Concat(fullStages, longStages, benchmarkStages)}
	for _, tier := range []string{tierQuick, tierCI, tierFull} {
		for _, s := range tiers[tier] {
			s.tier = tier
			all = append(all, s)
		}
	}
	return all
}

// sized returns the short form or the full size of a stage, with further flags.
func (s stage) sized(full bool, extra []string) stage {
	s.extra = slices.Concat(s.extra, extra)
	if full {
		s.flags, s.env, s.fullSize, s.exclusive = s.flags+" "+s.long, s.env+" "+s.longEnv, true, true
	} else {
		s.flags += " " + s.short
	}
	return s
}

// hangTimeout is the time after which a package or program counts as hung. A busy machine must not reach it.
func (s stage) hangTimeout() time.Duration {
	if s.fullSize {
		return 330 * time.Minute // GitHub ends a job after six hours.
	}
	return max(15*time.Minute, 5*s.budget)
}

// commandLine returns the command of a stage. Unless it is a program, it prints the events of go test -json.
func (s stage) commandLine() []string {
	line := s.program
	if s.packages != "" { // `make check` runs go vet.
		line = fmt.Sprintf("go test -json -count=1 -vet=off -timeout=%s %s", s.hangTimeout(), s.packages)
	} else if line == "" {
		line = "go tool test2json -p test/sim scripts/sim.sh"
	}
	args := strings.Fields(line + " " + s.flags)
	for i, arg := range args {
		args[i] = os.ExpandEnv(arg)
	}
	return append(args, s.extra...)
}

// selectStages returns the stages whose name or tier is among the names, and the tests of the areas.
// An area includes the stage of the same name.
func selectStages(stages []stage, names, areas []string) ([]stage, error) {
	names = slices.Concat(names, areas)
	if slices.Contains(names, tierCI) {
		names = append(names, tierQuick)
	}
	known := map[string]bool{}
	var selected []stage
	for _, s := range stages {
		known[s.name], known[s.tier] = true, true
		var patterns []string
		for area, pattern := range s.areas {
			if len(areas) > 0 {
				known[area] = true
			}
			if slices.Contains(areas, area) {
				patterns = append(patterns, pattern)
			}
		}
		switch {
		case slices.Contains(names, s.name) || slices.Contains(names, s.tier) || slices.Contains(patterns, ""):
			selected = append(selected, s)
		case len(patterns) > 0:
			slices.Sort(patterns)
			s.extra = []string{"-run=" + strings.Join(patterns, "|")}
			selected = append(selected, s)
		}
	}
	for _, name := range names {
		if !known[name] {
			return nil, fmt.Errorf("unknown stage or area %q; choose from %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
	}
	return selected, nil
}

func listStages(out io.Writer, stages []stage, h *history) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "stage\ttier\tbudget\tlast result\ttests (areas)")
	for _, s := range stages {
		last := "-"
		if r := h.last(s); r.Verdict != "" {
			last = fmt.Sprintf("%-7s %s %s", r.Verdict, r.Commit, r.Ended.Format("2006-01-02 15:04"))
		}
		if s.short+s.long+s.longEnv != "" {
			s.name += " *"
		}
		if len(s.areas) > 0 {
			s.subject += " (" + strings.Join(slices.Sorted(maps.Keys(s.areas)), ", ") + ")"
		}
		fmt.Fprintf(w, "%s\t%s\t%.0f min\t%s\t%s\n", s.name, s.tier, s.budget.Minutes(), last, s.subject)
	}
	w.Flush()
	fmt.Fprintln(out, "\nmake test runs the tier quick, .ci/run runs quick and ci, and make test-full runs full.")
	fmt.Fprintln(out, "* This is a short form. For the full size, run make test-long STAGE=NAME.")
}
