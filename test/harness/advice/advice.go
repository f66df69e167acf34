// Package advice lets a test act as an administrator who does what Ashlar's messages say.
//
// A test causes a problem, waits until the status reports it, follows the advice as it is printed,
// and waits until the cluster is healthy:
//
//	problem := admin.Problem(wire.ProblemRepairPaused, "pool default")
//	admin.Follow(problem.Next)
//	admin.Healthy()
//
// Command scripts do the same with the commands problem, follow and healthy. A rule in test/tidy
// requires such a test for every kind of problem.
package advice

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/report"
)

const (
	// hangTimeout limits every wait. It is long enough for an overloaded machine.
	hangTimeout  = 3 * time.Minute
	pollInterval = 200 * time.Millisecond
)

// Reporter is the part of a test or a command script that an Administrator needs.
type Reporter interface {
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Administrator reads the status of a cluster and runs commands. Its methods fail the test on an
// error.
type Administrator struct {
	T Reporter
	// Run runs ashlar with arguments. It returns the standard output, even if the command fails.
	Run func(args ...string) (string, error)
	// Status replaces `ashlar status -json` if it is not nil. A cluster inside the test's process
	// needs it.
	Status func() (*report.Status, error)

	awaited []string // the kinds of problems that Problem has waited for
}

// spaceWarnings are the kinds of problems that other data on the test machine's file system can cause.
var spaceWarnings = []string{"pool_filling", "disk_filling"}

// Problem waits until the status has a problem of a kind, and returns it. The regular expression
// pattern must match the problem's summary and advice, which are joined by a newline.
func (a *Administrator) Problem(kind, pattern string) (found report.Problem) {
	re := regexp.MustCompile(pattern)
	a.awaited = append(a.awaited, kind)
	a.await(fmt.Sprintf("a problem %s that matches %q", kind, pattern), func(s *report.Status) bool {
		i := slices.IndexFunc(s.Problems, func(p report.Problem) bool { return p.Kind == kind && re.MatchString(p.What+"\n"+p.Next) })
		if i >= 0 {
			found = s.Problems[i]
		}
		return i >= 0
	})
	a.T.Logf("%s: %s\n  %s", found.Kind, found.What, found.Next)
	return found
}

// Follow runs the commands of a message, and returns their output. They must succeed. See Choose
// for the choices.
func (a *Administrator) Follow(message string, choices ...string) (output string) {
	commands, err := Choose(message, choices...)
	if err != nil {
		a.T.Fatalf("%v", err)
	}
	for _, command := range commands {
		out, err := a.Run(Arguments(command)...)
		a.T.Logf("$ %s\n%s", command, out)
		if err != nil {
			a.T.Fatalf("the advised command `%s` failed: %v", command, err)
		}
		output += out
	}
	return output
}

// Healthy waits until the health is ok, all data has all its replicas, and the status has no
// problem, not even a warning. Problems of the tolerated kinds may remain. So may a warning of low
// free space, unless the test has waited for one.
func (a *Administrator) Healthy(tolerated ...string) {
	if !slices.ContainsFunc(a.awaited, func(kind string) bool { return slices.Contains(spaceWarnings, kind) }) {
		tolerated = slices.Concat(tolerated, spaceWarnings)
	}
	a.await("a healthy cluster", func(s *report.Status) bool {
		return s.Health == "ok" && s.Redundant &&
			!slices.ContainsFunc(s.Problems, func(p report.Problem) bool { return !slices.Contains(tolerated, p.Kind) })
	})
}

func (a *Administrator) await(description string, reached func(*report.Status) bool) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for deadline := time.Now().Add(hangTimeout); ; <-tick.C {
		s, err := a.status()
		if err == nil && reached(s) {
			return
		}
		if time.Now().After(deadline) {
			a.T.Fatalf("waiting for %s timed out after %v: %s", description, hangTimeout, describe(s, err))
		}
	}
}

func (a *Administrator) status() (*report.Status, error) {
	if a.Status != nil {
		return a.Status()
	}
	// The command fails when the cluster is unhealthy, but it still prints the status.
	out, runErr := a.Run("status", "-json", "--timeout", "2s")
	s := new(report.Status)
	if err := json.Unmarshal([]byte(out), s); err != nil {
		return nil, errors.Join(runErr, err)
	}
	return s, nil
}

func describe(s *report.Status, err error) string {
	if err != nil {
		return err.Error()
	}
	text := fmt.Sprintf("health: %s, redundant: %v", s.Health, s.Redundant)
	for _, p := range s.Problems {
		text += fmt.Sprintf("\n  %s: %s\n    %s", p.Kind, p.What, p.Next)
	}
	return text
}
