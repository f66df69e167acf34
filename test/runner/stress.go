package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// stressTime is the default duration of `make stress`.
const stressTime = 5 * time.Minute

// scriptTests names the test of internal/cli that runs each directory of command scripts.
var scriptTests = map[string]string{
	"test/script/alone":   "^TestScriptsWithoutACluster$",
	"test/script/cluster": "^TestScriptsWithACluster$/^all$",
}

var testNameRE = regexp.MustCompile(`^(Test|Fuzz)([^a-z]|$)`)

// stress repeats the tests that differ from a commit, while it keeps every processor busy. The
// packages share the time, and each test runs at least once. Any failure counts.
func stress(ctx context.Context, base string, limit time.Duration, out io.Writer) ([]*result, error) {
	if base == "" {
		upstream, _ := git("merge-base", "HEAD", "@{upstream}") // A branch need not have an upstream.
		trunk, _ := git("merge-base", "HEAD", "main")
		base = cmp.Or(upstream, trunk, "HEAD")
	}
	changed, err := changedTests(base)
	if err != nil {
		return nil, err
	}
	if len(changed) == 0 {
		fmt.Fprintf(out, "No test is new or has changed since %.12s. To compare with another commit, set BASE.\n", base)
		return nil, nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for range runtime.GOMAXPROCS(0) {
		go func() {
			for ctx.Err() == nil {
				runtime.Gosched()
			}
		}()
	}
	end := time.Now().Add(limit)
	var results []*result
	for i, dir := range slices.Sorted(maps.Keys(changed)) {
		s := stage{name: dir, budget: limit, packages: "./" + dir, flags: integration + " -run=" + strings.Join(changed[dir], "|")}
		results = append(results, stressStage(ctx, s, time.Until(end)/time.Duration(len(changed)-i), out))
	}
	return results, nil
}

// stressStage repeats a stage until it fails or the time is used up.
func stressStage(ctx context.Context, s stage, limit time.Duration, out io.Writer) *result {
	total := &result{stage: s}
	for count := 1; count > 0; {
		fmt.Fprintf(out, "=== running the changed tests of %s with -count=%d\n", s.name, count)
		s.extra = []string{fmt.Sprint("-count=", count)}
		r := runStage(ctx, s, out)
		if count == 1 {
			total.skipped = r.skipped
		}
		total.passed, total.failed, total.err = append(total.passed, r.passed...), r.failed, r.err
		total.elapsed, total.cpu = total.elapsed+r.elapsed, total.cpu+r.cpu
		if r.err == nil && len(r.failed)+len(total.passed) == 0 {
			total.skipReason = "the changed tests run only in their own stage"
		}
		if total.verdict() != verdictPassed {
			break
		}
		count = min(4*count, 1000, int(time.Duration(count)*(limit-total.elapsed)/r.elapsed))
	}
	return total
}

// changedTests returns the -run patterns of the tests that differ from a commit, by directory.
func changedTests(base string) (map[string][]string, error) {
	tracked, err := git("diff", "-z", "--name-only", "--diff-filter=d", base, "--")
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	changed := map[string][]string{}
	for file := range strings.SplitSeq(tracked+untracked, "\x00") {
		dir := path.Dir(file)
		if script, ok := strings.CutSuffix(path.Base(file), ".txtar"); ok && scriptTests[dir] != "" {
			changed["internal/cli"] = append(changed["internal/cli"], scriptTests[dir]+"/^"+regexp.QuoteMeta(script)+"$")
		} else if strings.HasSuffix(file, "_test.go") {
			names, err := changedInFile(base, file)
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				changed[dir] = append(changed[dir], "^"+name+"$")
			}
		}
	}
	return changed, nil
}

// changedInFile returns the names of the new and changed tests of a file. If only its helpers or
// tables have changed, it returns all tests of the file.
func changedInFile(base, file string) ([]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	functions, err := parseFile(file, string(text))
	if err != nil {
		return nil, err
	}
	old, _ := git("show", base+":"+file) // The file may be new.
	var all, changed []string
	for _, f := range functions {
		if f.decl.Recv != nil || f.name == "TestMain" || !testNameRE.MatchString(f.name) {
			continue
		}
		all = append(all, f.name)
		if !strings.Contains(old, f.between(f.decl.Pos(), f.decl.End())) {
			changed = append(changed, f.name)
		}
	}
	if len(changed) == 0 {
		return all, nil
	}
	return changed, nil
}
