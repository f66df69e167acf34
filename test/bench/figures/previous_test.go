package figures

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestThePreviousBinaryIsTheLastCommitThatDiffersFromTheWorkingTree(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(program string, args ...string) string {
		t.Helper()
		out, err := output(t.Context(), "", program, args...)
		must(err)
		return out
	}
	edit := func(version string) {
		must(os.WriteFile("cmd/ashlar/main.go", []byte("package main\nimport \"os\"\nfunc main() { os.Stdout.WriteString(\""+version+"\") }\n"), 0o644))
	}
	must(os.MkdirAll("cmd/ashlar", 0o755))
	must(os.WriteFile("go.mod", []byte("module example\n"), 0o644))
	run("git", "init")
	for _, version := range []string{"first", "second"} {
		edit(version)
		run("git", "add", ".")
		run("git", "-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "-m", version)
	}
	expect := func(before, want string) string {
		t.Helper()
		binary, err := PreviousBinary(t.Context(), before)
		must(err)
		if got := run(binary); got != want {
			t.Errorf("-before %q selects the version %q, want %q", before, got, want)
		}
		return binary
	}
	first := expect("", "first")
	edit("third")
	expect("", "second")
	expect("HEAD^", "first")
	expect(filepath.Join("bin", filepath.Base(first)), "first")
	if binary, err := PreviousBinary(t.Context(), NoPrevious); binary != "" || err != nil {
		t.Errorf("-before none selects %q: %v", binary, err)
	}
	if _, err := PreviousBinary(t.Context(), "missing"); err == nil || !strings.Contains(err.Error(), "-before") {
		t.Errorf("-before missing: %v", err)
	}
}
