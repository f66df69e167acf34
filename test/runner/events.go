package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// event is a line of go test -json. See `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64
}

// actionLeak is the action of an event that the supervisor prints for a leaked process.
const actionLeak = "leak"

// testID names a test, or a package if test is empty.
type testID struct{ pkg, test string }

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.pkg, "github.com/ashlarfs/ashlar/") + " " + id.test)
}

// includes reports whether other is the same test, or one of its subtests. A package includes its tests.
func (id testID) includes(other testID) bool {
	return id.pkg == other.pkg && (id.test == "" || strings.HasPrefix(other.test+"/", id.test+"/"))
}

// slowTest is the duration in seconds from which a test that passes is shown as progress.
const slowTest = 20

// eventLog is a writer for the output of go test -json. It counts the tests in a result. It holds
// back the output of each test, and prints it only if the test fails or does not finish.
type eventLog struct {
	result  *result
	out     io.Writer
	partial []byte // an unfinished line
	pending map[testID][]byte
}

func newEventLog(r *result, out io.Writer) *eventLog {
	return &eventLog{result: r, out: out, pending: map[testID][]byte{}}
}

func (l *eventLog) Write(p []byte) (int, error) {
	l.partial = append(l.partial, p...)
	for {
		line, rest, ok := bytes.Cut(l.partial, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		l.partial = rest
		var e event
		if json.Unmarshal(line, &e) != nil || e.Action == "" {
			fmt.Fprintf(l.out, "%s\n", line) // from the go command, or from a stage that is a program
			if text, ok := bytes.CutPrefix(line, []byte("warning: ")); ok {
				l.result.remarks = append(l.result.remarks, fmt.Sprintf("warning: stage %s: %s", l.result.stage.name, text))
			}
			continue
		}
		l.handle(e)
	}
}

func (l *eventLog) handle(e event) {
	id := testID{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		fmt.Fprint(l.out, e.Output)
	case actionLeak:
		l.result.failed = append(l.result.failed, failure{id: testID{pkg: "stage " + l.result.stage.name}, reason: "leaked the process " + e.Output})
	case "output":
		if l.result.stage.fullSize {
			fmt.Fprint(l.out, e.Output)
		}
		l.pending[id] = append(l.pending[id], e.Output...)
	case "pass", "skip", "fail":
		if e.Test == "" {
			l.packageEnded(id, e)
		} else {
			l.testEnded(id, e)
		}
	}
}

func (l *eventLog) testEnded(id testID, e event) {
	output := string(l.pending[id])
	delete(l.pending, id)
	switch e.Action {
	case "pass":
		l.result.passed = append(l.result.passed, id)
		if e.Elapsed >= slowTest && !strings.Contains(e.Test, "/") {
			fmt.Fprintf(l.out, "--- PASS: %s (%.2fs)\n", e.Test, e.Elapsed)
		}
		for _, m := range messages(output) {
			if text, ok := strings.CutPrefix(m, "warning: "); ok {
				l.result.remarks = append(l.result.remarks, fmt.Sprintf("warning: %s: %s", id, text))
			} else if text, ok := strings.CutPrefix(m, "report: "); ok {
				l.result.remarks = append(l.result.remarks, l.result.stage.name+": "+text)
			}
		}
	case "skip":
		reason := "no reason given"
		for _, m := range messages(output) {
			if m != "" && !strings.HasPrefix(m, "WORK=") { // A command script prints its log after the reason.
				reason = m
			}
		}
		l.result.skipped = append(l.result.skipped, skip{id, reason})
	case "fail":
		fmt.Fprint(l.out, output)
		l.addFailure(failure{id: id, output: output})
	}
}

// addFailure records a failure. A test or package also fails if one of its subtests does. Its output
// and reason then become part of that subtest's failure.
func (l *eventLog) addFailure(f failure) {
	merged := false
	for i := range l.result.failed {
		if sub := &l.result.failed[i]; f.id.includes(sub.id) {
			sub.output, sub.reason, merged = sub.output+f.output, cmp.Or(sub.reason, f.reason), true
			if f.id.test != "" && messageRE.MatchString(f.output) {
				sub.parent = f.id
			}
		}
	}
	if !merged {
		l.result.failed = append(l.result.failed, f)
	}
}

func (l *eventLog) packageEnded(id testID, e event) {
	switch e.Action {
	case "pass":
		fmt.Fprintf(l.out, "ok  \t%s\t%.3fs\n", e.Package, e.Elapsed)
	case "fail":
		f := failure{id: id, output: string(l.pending[id])}
		if !strings.Contains("\n"+f.output, "\nFAIL\n") { // The testing package prints this line after the last test.
			f.reason = "the package did not build, crashed, or failed outside its tests"
		}
		l.printUnfinished(id.pkg)
		l.addFailure(f)
	}
	maps.DeleteFunc(l.pending, func(other testID, _ []byte) bool { return other.pkg == id.pkg })
}

// printUnfinished prints the output of a package and of its tests that never ended. After a panic
// or a hang, this output has the stacks.
func (l *eventLog) printUnfinished(pkg string) {
	for _, id := range slices.SortedFunc(maps.Keys(l.pending), func(a, b testID) int { return cmp.Compare(b.test, a.test) }) {
		if id.pkg != pkg {
			continue
		}
		fmt.Fprint(l.out, string(l.pending[id]))
		if id.test != "" {
			l.addFailure(failure{id: id, reason: "did not finish"})
		}
		delete(l.pending, id)
	}
}

// flush prints what is left when the command has ended.
func (l *eventLog) flush() {
	for id := range l.pending {
		l.printUnfinished(id.pkg)
	}
	fmt.Fprint(l.out, string(l.partial))
}

// messageRE matches the first line of a message from t.Log, t.Error or t.Skip, with its position.
var messageRE = regexp.MustCompile(`(?m)^ +(\w+\.go):(\d+): (.*)$`)

func messages(output string) []string {
	var found []string
	for _, m := range messageRE.FindAllStringSubmatch(output, -1) {
		found = append(found, m[3])
	}
	return found
}
