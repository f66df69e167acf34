package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// runSample runs a stage on a module with the given tests, and returns all that the runner prints.
func runSample(t *testing.T, s stage, tests string) (output string, passed bool) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module sample\n", "a_test.go": "package sample\nimport \"testing\"\n" + tests} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	s.name = "sample"
	var out strings.Builder
	passed = summarize(&out, []*result{runStage(t.Context(), s, &out)}, time.Second)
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
			tests: good + `func TestRoot(t *testing.T) { t.Skip("needs root") }; func TestSlow(t *testing.T) { t.Log("warning: took long") }`,
			want:  []string{"skipped: needs root\n    sample TestRoot", "warning: stage sample took", "warning: sample TestSlow: took long", "2 passed, 0 failed, 1 skipped"},
		},
		{
			name: "an unavailable stage is named", passes: true, stage: stage{unavailable: func() string { return "no FUSE" }},
			want: []string{"skipped: stage sample: no FUSE"},
		},
		{
			name: "a failure shows its message", tests: good + `func TestBad(t *testing.T) { t.Error("wrong byte") }`,
			want: []string{"--- FAIL: TestBad", "failed: sample TestBad\n    wrong byte"},
		},
		{
			name: "a hang shows its stack", stage: stage{packages: []string{"-timeout=1s"}}, tests: `func TestHang(t *testing.T) { select {} }`,
			want: []string{"sample.TestHang(", "failed: sample TestHang"},
		},
		{name: "a compile error fails", tests: `func TestBad(t *testing.T) { missing() }`, want: []string{"undefined: missing"}},
		{name: "a stage without tests fails", stage: stage{run: "Other"}, tests: good, want: []string{"stage sample ran no test"}},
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
		{name: "posix", areas: map[string]string{"files": ""}},
		{name: "guests", areas: map[string]string{"nfs": "NFS", "iscsi": "SCSI"}},
	}
	for names, want := range map[string]string{
		"":           "posix: guests:",
		"nfs":        "guests:NFS",
		"nfs iscsi":  "guests:NFS|SCSI",
		"nfs guests": "guests:",
		"files":      "posix:",
		"nsf":        `unknown stage or area "nsf"; choose from files, guests, iscsi, nfs, posix`,
	} {
		selected, err := selectStages(tier, strings.Fields(names))
		var got []string
		for _, s := range selected {
			got = append(got, s.name+":"+s.run)
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q selects %q, want %q", names, got, want)
		}
	}
}
