package versioncmd

import (
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/release"
)

func TestVersionIsWhatWasBuilt(t *testing.T) {
	const commit = "e0b5218aa0c1"
	inCheckout := []debug.BuildSetting{{Key: "vcs.revision", Value: commit + "0000"}}
	for _, c := range []struct {
		release, module string
		settings        []debug.BuildSetting
		want            Info
	}{
		{"1.2.3", "(devel)", nil, Info{Version: "1.2.3"}},
		{"1.2.3", "v0.0.0-20261224055100-" + commit, inCheckout, Info{Version: "1.2.3", Commit: commit + "0000"}},
		{"", "v0.5.0", nil, Info{Version: "v0.5.0"}},
		{"", "v0.0.0-20261224055100-" + commit, nil, Info{Version: release.Number(), Commit: commit}},
		{"", "v0.0.0-20261224055100-" + commit + "+dirty", inCheckout, Info{Version: release.Number(), Commit: commit + "0000"}},
		{"", "(devel)", nil, Info{Version: release.Number()}},
		{"", "", nil, Info{Version: release.Number()}},
	} {
		c.want.Go = runtime.Version()
		if got := versionOf(c.release, &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("release %q, module %q: %+v, want %+v", c.release, c.module, got, c.want)
		}
	}
}

func TestDocumentsHaveTheReleaseNumber(t *testing.T) {
	for file, newest := range map[string]*regexp.Regexp{
		"../../../CHANGELOG.md":                    regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)`),
		"../../../docs/internals/format/README.md": regexp.MustCompile(`(?m)^\| (\d+\.\d+\.\d+) \|`),
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if m := newest.FindSubmatch(text); m == nil || string(m[1]) != release.Number() {
			t.Errorf("%s: the first release listed is %q, want %s", file, m, release.Number())
		}
	}
}

func TestBuildsAndPackagesHaveTheReleaseNumber(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "sh", "../../../scripts/version.sh").Output()
	if err != nil {
		t.Fatal(err)
	}
	if number, _, _ := strings.Cut(strings.TrimSpace(string(out)), "+"); number != release.Number() {
		t.Errorf("scripts/version.sh prints %q, want release %s", out, release.Number())
	}
}
