package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	exitGrace = time.Second
	superviseIfAsked()
	os.Exit(m.Run())
}

// sampleHeader starts a file of sample tests. In these tests, run(t) counts how often t has run.
const sampleHeader = `package sample
import ("bytes"; "fmt"; "os"; "path"; "testing")
func run(t *testing.T) int {
	runs, _ := os.ReadFile(path.Base(t.Name()))
	os.WriteFile(path.Base(t.Name()), fmt.Append(runs, "x"), 0o644)
	return len(runs) + 1
}
func expect(t *testing.T, a, b []byte) {
	t.Helper()
	if !bytes.Equal(a, b) {
		t.Error("oops")
	}
}
`

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// enterSample changes to a new module with the given tests.
func enterSample(t *testing.T, tests string) {
	t.Chdir(t.TempDir())
	writeFile(t, "go.mod", "module sample\ngo 1.26\n")
	writeFile(t, "a_test.go", sampleHeader+tests)
}

// runSample runs a stage on a module with the given tests, and returns all that the runner prints.
func runSample(t *testing.T, s stage, tests string) (output string, passed bool) {
	enterSample(t, tests)
	if s.name = "sample"; s.program == "" {
		s.packages = "."
	}
	var out strings.Builder
	c := scheduler{jobs: 2, history: &history{dir: "."}, out: &out}
	passed = summarize(&out, c.run(t.Context(), []stage{s}), time.Second, false)
	return out.String(), passed
}

func TestSummary(t *testing.T) {
	const good = `func TestGood(t *testing.T) { t.Log("hidden") }` + "\n"
	for _, c := range []struct {
		name   string
		stage  stage
		tests  string
		passes bool
		want   []string
	}{
		{
			name: "skips and budgets do not fail", passes: true,
			tests: good + `func TestRoot(t *testing.T) { t.Skip("needs root") }; func TestMount(t *testing.T) { defer t.Log(""); TestRoot(t) }
				 func TestSlow(t *testing.T) { t.Log("warning: took long") }`,
			want: []string{"\nskipped 2: needs root (TestRoot, TestMount)\n", "warning: stage sample took", "warning: sample TestSlow: took long", "\n2 passed, 0 failed, 2 skipped\n"},
		},
		{
			name: "an unavailable stage is named", passes: true, stage: stage{unavailable: func() string { return "no FUSE" }},
			want: []string{"skipped 1: no FUSE (stage sample)"},
		},
		{
			name: "a failure shows its message", tests: good + `func TestBad(t *testing.T) { t.Error("wrong byte") }`,
			want: []string{"--- FAIL: TestBad", "failed: sample TestBad: not repeated: wrong data\n    a_test.go:15: wrong byte"},
		},
		{
			name: "a hang shows its stack", stage: stage{flags: "-timeout=1s"}, tests: `func TestHang(t *testing.T) { select {} }`,
			want: []string{"sample.TestHang(", "failed: sample TestHang"},
		},
		{name: "a compile error fails", tests: `func TestBad(t *testing.T) { missing() }`, want: []string{"undefined: missing"}},
		{name: "a stage without tests fails", stage: stage{flags: "-run=Other"}, tests: good, want: []string{"stage sample ran no test"}},
		{name: "a program passes", passes: true, stage: stage{program: "echo warning: old"}, want: []string{"warning: stage sample: old", "1 passed, 0 failed"}},
		{name: "a program fails", stage: stage{program: "false"}, want: []string{"stage sample: exit status 1", "0 passed, 1 failed"}},
		{name: "a failed setup fails", stage: stage{program: "true", setup: []string{"exit 3"}}, want: []string{"exit 3 failed"}},
		{name: "a leaked daemon fails", stage: stage{program: "setsid -f tail -f /dev/null"}, want: []string{"leaked the process", "tail -f /dev/null"}},
		{
			name: "a flaky subtest does not hide its parent's failure",
			tests: `func TestAll(t *testing.T) {
				t.Run("a", func(t *testing.T) { if run(t) == 1 { t.Error("late") } })
				t.Run("b", func(*testing.T) { t.Cleanup(func() { t.Error("left over") }) })
			}`,
			want: []string{"passed 0 of 3 repeats"},
		},
		{
			name: "one failed repeat fails", tests: `func TestOften(t *testing.T) { if run(t) <= 2 { t.Error("late") } }`,
			want: []string{"failed: sample TestOften: passed 2 of 3 repeats"},
		},
		{
			name:  "a flaky test does not hide an exit",
			tests: `func TestOnce(t *testing.T) { if run(t) == 1 { t.Error("late") } }; func TestExit(t *testing.T) { os.Exit(1) }`,
			want:  []string{"failed: sample TestExit: did not finish"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			output, passed := runSample(t, c.stage, c.tests)
			if passed != c.passes || strings.Contains(output, "hidden") {
				t.Errorf("passed: %v, want %v without the log of TestGood:\n%s", passed, c.passes, output)
			}
			for _, want := range c.want {
				if !strings.Contains(output, want) {
					t.Errorf("no %q in:\n%s", want, output)
				}
			}
		})
	}
}

func TestSelectStages(t *testing.T) {
	tier := []stage{
		{name: "unit", tier: tierQuick},
		{name: "released", tier: tierCI},
		{name: "posix", tier: tierFull, areas: map[string]string{"files": ""}},
		{name: "guests", tier: tierFull, areas: map[string]string{"nfs": "NFS", "iscsi": "SCSI"}},
	}
	if got, err := selectStages(allStages(), []string{"smb"}, nil); len(got) != 1 {
		t.Errorf("the name of a stage selects %d stages: %v", len(got), err)
	}
	for names, want := range map[string]string{
		"quick":      "unit:",
		"ci":         "unit: released:",
		"full":       "posix: guests:",
		"nfs":        "guests:-run=NFS",
		"nfs iscsi":  "guests:-run=NFS|SCSI",
		"nfs guests": "guests:",
		"files":      "posix:",
		"nsf":        `unknown stage or area "nsf"; choose from ci, files, full, guests, iscsi, nfs, posix, quick, released, unit`,
	} {
		selected, err := selectStages(tier, nil, strings.Fields(names))
		var got []string
		for _, s := range selected {
			got = append(got, s.name+":"+strings.Join(s.extra, " "))
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q selects %q, want %q", names, got, want)
		}
	}
}

func TestEveryStageHasItsOwnNameAndAShortForm(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range allStages() {
		if seen[s.name] || s.budget <= 0 || s.budget > 15*time.Minute {
			t.Errorf("stage %s needs a unique name, and a budget of at most 15 minutes", s.name)
		}
		seen[s.name] = true
	}
}

func TestTheRaceStagesCoverEveryInternalPackage(t *testing.T) {
	stages, err := selectStages(allStages(), nil, []string{"race"})
	dirs, _ := filepath.Glob("../../internal/*")
	if err != nil || len(dirs) == 0 {
		t.Fatal(dirs, err)
	}
	for _, dir := range dirs {
		pattern := "./internal/" + filepath.Base(dir) + "/..."
		if !slices.ContainsFunc(stages, func(s stage) bool { return strings.Contains(s.packages, pattern) }) {
			t.Errorf("no race stage has %s", pattern)
		}
	}
}

func TestAFlakyTestIsRepeatedAloneThreeTimesAndRemembered(t *testing.T) {
	output, passed := runSample(t, stage{}, `func TestAll(t *testing.T) {
		t.Run("a+b", func(t *testing.T) { if run(t) == 1 { t.Error("too late") } })
		t.Run("a+bc", func(t *testing.T) { run(t) })
	}`)
	if _, report, _ := strings.Cut(output, "\nFLAKY: sample TestAll/a+b "); !passed || !strings.Contains(report, "too late") {
		t.Errorf("passed: %v, want a pass with the original failure:\n%s", passed, output)
	}
	for name, want := range map[string]int{"a+b": 4, "a+bc": 1} {
		if runs, _ := os.ReadFile(name); len(runs) != want {
			t.Errorf("%s ran %d times, want %d", name, len(runs), want)
		}
	}
	for _, want := range []bool{true, false} {
		var out strings.Builder
		(&history{dir: "."}).printEarlierFlaky(&out, time.Now())
		if strings.Contains(out.String(), "too late") != want {
			t.Errorf("want a reminder: %v, got %q", want, &out)
		}
		writeFile(t, "a_test.go", sampleHeader)
	}
}

func TestSeriousFailuresAreNeverRepeated(t *testing.T) {
	cases := []struct{ comment, body, want string }{
		{"", `if !bytes.Equal(nil, []byte{1}) {` + "\n" + `t.Error("oops") }`, "wrong data"},
		{"", `expect(t, nil, []byte{1})`, "wrong data"},
		{"", `if x := []byte{1}; string(x) != "new" { t.Error("oops") }`, "wrong data"},
		{"", `t.Error("a b differ: byte 1, line 1")`, "wrong data"},
		{"", `t.Error("> exec ashlar fs cat main:/f\n[stdout]\nold\n> stdout new\nFAIL: no match")`, "wrong data"},
		{"", `t.Run("sub", func(t *testing.T) { t.Error("late") }); t.Error("wrong data")`, "wrong data"},
		{"", `t.Error("history of b1, 9 operations, is not linearizable")`, "a non-linearizable history"},
		{"", `t.Error("the end of n1/log:\npanic: nil map")`, "a panic"},
		{"", `t.Error("race detected during execution of test")`, "a data race"},
		{"I-7", `t.Error("late")`, "the test checks invariant I-7"},
		{"", `if _, err := os.ReadFile("absent"); err != nil { t.Error(err) }`, "more than 3 tests failed"},
		{"", `if got := len("a"); got != 2 { t.Error("oops") }`, "wrong data"},
		{"", "err := func() error { if !bytes.Equal(nil, []byte{1}) { return fmt.Errorf(\"%d has other bytes\", 1) }; return nil }()\nt.Error(err)", "wrong data"},
	}
	var tests string
	for i, c := range cases {
		tests += fmt.Sprintf("// %s\nfunc Test%02d(t *testing.T) { if run(t) == 1 {\n%s\n} }\n", c.comment, i, c.body)
	}
	output, passed := runSample(t, stage{}, tests)
	if passed || strings.Contains(output, "repeating") {
		t.Errorf("passed: %v, want a failure without repeats:\n%s", passed, output)
	}
	for i, c := range cases {
		_, rest, _ := strings.Cut(output, fmt.Sprintf("failed: sample Test%02d", i))
		if line, _, _ := strings.Cut(rest, "\n"); !strings.Contains(line, "not repeated: "+c.want) {
			t.Errorf("%s: got %q, want %q", c.body, line, c.want)
		}
	}
	for _, s := range []stage{{name: "sim"}, {name: "faults", packages: ".", noRepeat: true}} {
		if classifyFailures(&result{stage: s, failed: []failure{{id: testID{"sample", "Test10"}}}}) {
			t.Errorf("a failure of stage %s is repeated", s.name)
		}
	}
}

func TestMoreThanThreeFlakyTestsFailTheRun(t *testing.T) {
	for count, want := range map[int]bool{3: true, 4: false} {
		results := slices.Repeat([]*result{{flaky: []failure{{}}}}, count)
		if got := summarize(io.Discard, results, time.Second, false); got != want {
			t.Errorf("a run with %d flaky tests passes: %v", count, got)
		}
	}
}

func TestATimedRunTakesFailedStagesAndThenTheOldest(t *testing.T) {
	h := &history{dir: t.TempDir(), commit: "abc"}
	c := scheduler{jobs: 1, history: h, out: io.Discard, deadline: time.Now().Add(time.Hour)}
	stages := []stage{
		{name: "recent", program: "true"}, {name: "old", program: "true"}, {name: "failed", program: "false"},
		{name: "too-long", program: "true", budget: 2 * time.Hour}, {name: "never", program: "true"},
	}
	// A part of a stage that passes does not clear the failure.
	for _, s := range []stage{stages[1], stages[0], stages[2], {name: "failed", program: "true", extra: []string{"-run=Part"}}} {
		c.run(t.Context(), []stage{s})
	}
	h.sortByUrgency(stages)
	var got []string
	for _, r := range c.run(t.Context(), stages) {
		got = append(got, r.stage.name)
	}
	if want := []string{"failed", "never", "old", "recent"}; !slices.Equal(got, want) {
		t.Errorf("ran %v, want %v", got, want)
	}
}

func TestStressRepeatsOnlyNewAndChangedTests(t *testing.T) {
	const same = "func TestSame(t *testing.T) { t.Fail() }\n"
	enterSample(t, same+"func TestChanged(t *testing.T) {}")
	if err := shell(t.Context(), "git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -q --no-gpg-sign -m a", t.Output()); err != nil {
		t.Fatal(err)
	}
	writeFile(t, "a_test.go", sampleHeader+same+"func TestChanged(t *testing.T) { if run(t) == 3 { t.Fail() } }")
	writeFile(t, "b_test.go", `package sample; import "testing"; func TestNew(t *testing.T) {}`)
	results, err := stress(t.Context(), "", time.Hour, io.Discard)
	if err != nil || len(results) != 1 || len(results[0].failed) != 1 || results[0].failed[0].id.test != "TestChanged" {
		t.Errorf("got %+v, %v, want only a failure of TestChanged", results, err)
	}
	writeFile(t, "test/script/cluster/fs.txtar", "")
	want := map[string][]string{".": {"^TestChanged$", "^TestNew$"}, "internal/cli": {"^TestScriptsWithACluster$/^all$/^fs$"}}
	if got, err := changedTests("HEAD"); err != nil || !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
