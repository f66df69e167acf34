package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// note is a test and a message about it.
type note struct {
	id   testID
	text string
}

// result is the outcome of a stage.
type result struct {
	stage      stage
	skipReason string // why the whole stage did not run
	err        error  // of its command
	elapsed    time.Duration

	passed                    int
	failed, skipped, warnings []note
}

const (
	verdictPassed  = "passed"
	verdictSkipped = "skipped"
	verdictFailed  = "FAILED"
)

// verdict counts a stage that ran no test as failed, because its pattern is then out of date.
func (r *result) verdict() string {
	switch {
	case r.skipReason != "":
		return verdictSkipped
	case r.err != nil || len(r.failed) > 0 || r.passed == 0:
		return verdictFailed
	}
	return verdictPassed
}

// The summary shows this much of the messages of a failed test. The output above it has all.
const (
	failureLinesMax = 10
	lineLengthMax   = 300
)

// summarize prints the results and reports whether no stage failed.
func summarize(out io.Writer, results []*result, elapsed time.Duration) bool {
	fmt.Fprintln(out, "\n=== summary")
	var passed, failed, skipped int
	var failedStages []string
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "stage\tresult\tpassed\tfailed\tskipped\ttime")
	for _, r := range results {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\n", r.stage.name, r.verdict(), r.passed, len(r.failed), len(r.skipped), r.elapsed.Round(time.Second))
		passed, failed, skipped = passed+r.passed, failed+len(r.failed), skipped+len(r.skipped)
		if r.verdict() == verdictFailed {
			failedStages = append(failedStages, r.stage.name)
		}
	}
	w.Flush()
	for _, section := range []func(io.Writer, *result){printSkips, printWarnings, printFailures} {
		for _, r := range results {
			section(out, r)
		}
	}
	fmt.Fprintf(out, "\n%d passed, %d failed, %d skipped in %s\n", passed, failed, skipped, elapsed.Round(time.Second))
	if len(failedStages) > 0 {
		fmt.Fprintln(out, "FAIL:", strings.Join(failedStages, " "))
		return false
	}
	fmt.Fprintln(out, "PASS")
	return true
}

// printSkips lists the skipped tests of a stage, grouped by reason.
func printSkips(out io.Writer, r *result) {
	if r.skipReason != "" {
		fmt.Fprintf(out, "skipped: stage %s: %s\n", r.stage.name, r.skipReason)
	}
	byReason := map[string][]testID{}
	for _, n := range r.skipped {
		byReason[n.text] = append(byReason[n.text], n.id)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		fmt.Fprintf(out, "skipped: %s\n", reason)
		for _, id := range byReason[reason] {
			fmt.Fprintf(out, "    %s\n", id)
		}
	}
}

func printWarnings(out io.Writer, r *result) {
	if r.elapsed > r.stage.budget {
		fmt.Fprintf(out, "warning: stage %s took %s; its budget on two idle cores is %s\n", r.stage.name, r.elapsed.Round(time.Second), r.stage.budget)
	}
	for _, n := range r.warnings {
		fmt.Fprintf(out, "warning: %s: %s\n", n.id, n.text)
	}
}

func printFailures(out io.Writer, r *result) {
	for _, n := range r.failed {
		fmt.Fprintf(out, "failed: %s\n", n.id)
		lines := slices.Collect(strings.Lines(n.text))
		for _, line := range lines[:min(len(lines), failureLinesMax)] {
			fmt.Fprintf(out, "    %.*s\n", lineLengthMax, strings.TrimSpace(line))
		}
	}
	switch {
	case r.verdict() != verdictFailed || len(r.failed) > 0:
	case r.err != nil:
		fmt.Fprintf(out, "failed: stage %s: %v\n", r.stage.name, r.err)
	default:
		fmt.Fprintf(out, "failed: stage %s ran no test\n", r.stage.name)
	}
}
