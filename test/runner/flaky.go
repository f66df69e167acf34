package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

const (
	// repeats is how often a failed test is repeated. It is flaky if it passes every time.
	repeats = 3
	// flakyMax is the number of flaky tests with which a run still passes.
	flakyMax = 3
)

// seriousOutput lists the output of the failures that no passing repeat can excuse.
var seriousOutput = []struct {
	kind    string
	pattern *regexp.Regexp
}{
	{"a data race", regexp.MustCompile(`DATA RACE|race detected`)},
	{"a panic", regexp.MustCompile(`\bpanic(: | serving)|fatal error: `)},
	{"a non-linearizable history", regexp.MustCompile(`(?i)(not |non-)linearizable`)},
	{"wrong data", regexp.MustCompile(`(?i)wrong (data|byte|content)|mismatch|\bdiffers?\b|\bcorrupt|\btorn\b|stale (read|data)|lost write|data (loss|(is|was) (lost|gone))|cmp: EOF|did NOT match|verification failed|verify(:| failed)`)},
	{"wrong data", regexp.MustCompile(`> .*\bcat [^>]*> (! )?stdout .*\s+FAIL`)}, // in a command script
	{"a counterexample of a property test", regexp.MustCompile(`\[rapid\]`)},
}

// classifyFailures gives a reason to each failure that must not be repeated. It reports whether
// other failures remain.
func classifyFailures(r *result) (repeatable bool) {
	for i := range r.failed {
		f := &r.failed[i]
		if f.reason != "" {
			continue
		}
		if kind := seriousKind(r.stage, *f); kind != "" {
			f.reason = "not repeated: " + kind
		} else if len(r.failed) > flakyMax {
			f.reason = fmt.Sprintf("not repeated: more than %d tests failed, so the run fails even if they are flaky", flakyMax)
		} else {
			repeatable = true
		}
	}
	return repeatable
}

// seriousKind returns the kind of a failure that must not be repeated, or else "".
func seriousKind(s stage, f failure) string {
	for _, o := range seriousOutput {
		if o.pattern.MatchString(f.output) {
			return o.kind
		}
	}
	switch {
	case s.packages == "":
		return "a simulation failure"
	case s.noRepeat:
		return "this stage checks data under faults or random operations"
	case f.id.test == "":
		return "the package failed outside its tests"
	}
	// Messages are free text, so the source shows more reliably whether a check compares data.
	source, err := loadPackage(f.id.pkg)
	if err != nil {
		return err.Error()
	}
	if check := source.dataCheckOf(f.output); check != "" {
		return "wrong data, because the check at " + check + " compares data"
	}
	top, _, _ := strings.Cut(f.id.test, "/")
	if invariant := source.invariantOf(top); invariant != "" {
		return "the test checks invariant " + invariant
	}
	return ""
}

// repeatFailures repeats each failed test that has no reason yet, each time in a new process. It
// moves the tests that always pass from r.failed to r.flaky.
func repeatFailures(ctx context.Context, r *result, out io.Writer) {
	var failed []failure
	for _, f := range r.failed {
		if f.reason == "" {
			f.reason = repeat(ctx, r.stage, cmp.Or(f.parent, f.id), out)
		}
		if f.reason == "" {
			r.flaky = append(r.flaky, f)
		} else {
			failed = append(failed, f)
		}
	}
	r.failed = failed
}

// repeat returns "" if a test passes all its repeats, and otherwise the reason for its failure.
func repeat(ctx context.Context, s stage, id testID, out io.Writer) string {
	s.packages = id.pkg
	s.extra = append(slices.Clone(s.extra), "-run=^"+strings.ReplaceAll(regexp.QuoteMeta(id.test), "/", "$/^")+"$")
	passes := 0
	for i := range repeats {
		fmt.Fprintf(out, "=== repeating %s alone (%d of %d)\n", id, i+1, repeats)
		if r := runStage(ctx, s, out); r.verdict() == verdictPassed && slices.Contains(r.passed, id) {
			passes++
		}
	}
	if passes == repeats {
		return ""
	}
	return fmt.Sprintf("passed %d of %d repeats", passes, repeats)
}
