package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// failure is a failed test.
type failure struct {
	id     testID
	parent testID // a parent that may have failed too, and is repeated instead
	output string // of the test, its parents and its package
	reason string // why the test does not count as flaky
}

// skip is a skipped test.
type skip struct {
	id     testID
	reason string
}

// result is the outcome of a stage.
type result struct {
	stage        stage
	skipReason   string // why the whole stage did not run
	err          error  // a failure of its command that no failed test explains
	elapsed, cpu time.Duration

	passed        []testID
	failed, flaky []failure
	skipped       []skip
	remarks       []string // warnings and reports for the summary
}

const (
	verdictPassed  = "passed"
	verdictSkipped = "skipped"
	verdictFlaky   = "flaky"
	verdictFailed  = "FAILED"
)

// verdict counts a stage that ran no test as failed, because its pattern is then out of date.
func (r *result) verdict() string {
	switch {
	case r.skipReason != "":
		return verdictSkipped
	case r.err != nil || len(r.failed) > 0 || len(r.passed)+len(r.flaky) == 0:
		return verdictFailed
	case len(r.flaky) > 0:
		return verdictFlaky
	}
	return verdictPassed
}

// The summary shows this much of a failure, and of a list of skipped tests.
const (
	failureLinesMax = 10
	lineLengthMax   = 300
	skipNamesMax    = 2
)

// summarize prints the results and reports whether the run passed.
func summarize(out io.Writer, results []*result, elapsed time.Duration, interrupted bool) bool {
	fmt.Fprintln(out, "\n=== summary")
	var passed, failed, flaky, skipped int
	var causes []string
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "stage\tresult\tpassed\tfailed\tskipped\ttime\tCPU time")
	for _, r := range results {
		failures := len(r.failed)
		if r.verdict() == verdictFailed {
			failures, causes = max(failures, 1), append(causes, r.stage.name)
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\t%s\n", r.stage.name, r.verdict(), len(r.passed), failures, len(r.skipped), r.elapsed.Round(time.Second), r.cpu.Round(time.Second))
		passed, failed, flaky, skipped = passed+len(r.passed), failed+failures, flaky+len(r.flaky), skipped+len(r.skipped)
	}
	w.Flush()
	printSkips(out, results)
	for _, section := range []func(io.Writer, *result){printRemarks, printFailures} {
		for _, r := range results {
			section(out, r)
		}
	}
	if flaky > flakyMax {
		causes = append(causes, fmt.Sprintf("more than %d flaky tests", flakyMax))
	}
	if interrupted {
		causes = append(causes, "interrupted")
	}
	fmt.Fprintf(out, "\n%d passed, %d failed, %d skipped\n", passed, failed, skipped)
	if len(causes) > 0 {
		fmt.Fprintf(out, "FAIL in %s (%d flaky): %s\n", elapsed.Round(time.Second), flaky, strings.Join(causes, ", "))
		return false
	}
	fmt.Fprintf(out, "PASS in %s (%d flaky)\n", elapsed.Round(time.Second), flaky)
	return true
}

// printSkips prints one line for each reason for which tests were skipped.
func printSkips(out io.Writer, results []*result) {
	byReason := map[string][]string{}
	for _, r := range results {
		if r.skipReason != "" {
			byReason[r.skipReason] = append(byReason[r.skipReason], "stage "+r.stage.name)
		}
		for _, s := range r.skipped {
			byReason[s.reason] = append(byReason[s.reason], s.id.test)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		names := byReason[reason]
		list := strings.Join(names[:min(len(names), skipNamesMax)], ", ")
		if len(names) > skipNamesMax {
			list += ", ..."
		}
		fmt.Fprintf(out, "skipped %d: %s (%s)\n", len(names), reason, list)
	}
}

func printRemarks(out io.Writer, r *result) {
	if r.elapsed > r.stage.budget && !r.stage.fullSize {
		fmt.Fprintf(out, "warning: stage %s took %s; its budget on two idle cores is %s\n", r.stage.name, r.elapsed.Round(time.Second), r.stage.budget)
	}
	for _, line := range r.remarks {
		fmt.Fprintln(out, line)
	}
}

func printFailures(out io.Writer, r *result) {
	for _, f := range r.flaky {
		fmt.Fprintf(out, "FLAKY: %s failed, and then passed %d repeats. Fix it. The original failure:\n", f.id, repeats)
		printMessages(out, f.output)
	}
	for _, f := range r.failed {
		fmt.Fprintln(out, strings.TrimSuffix(fmt.Sprintf("failed: %s: %s", f.id, f.reason), ": "))
		printMessages(out, f.output)
	}
	if r.err != nil {
		fmt.Fprintf(out, "failed: stage %s: %v\n", r.stage.name, r.err)
	} else if r.verdict() == verdictFailed && len(r.failed) == 0 {
		fmt.Fprintf(out, "failed: stage %s ran no test\n", r.stage.name)
	}
}

// failureLineRE matches a message, the failed line of a command script, or the start of a panic.
var failureLineRE = regexp.MustCompile(messageRE.String() + `|^ *(FAIL|panic): .*$`)

// printMessages prints the first messages of a failed test. The output above the summary has all.
func printMessages(out io.Writer, output string) {
	for _, line := range failureLineRE.FindAllString(output, failureLinesMax) {
		fmt.Fprintf(out, "    %.*s\n", lineLengthMax, strings.TrimSpace(line))
	}
}
