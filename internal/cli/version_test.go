package cli

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestVersionIsWhatWasBuilt(t *testing.T) {
	const commit = "e0b5218aa0c1"
	inCheckout := []debug.BuildSetting{{Key: "vcs.revision", Value: commit + "0000"}}
	for _, c := range []struct {
		release, module string
		settings        []debug.BuildSetting
		want            versionInfo
	}{
		{"1.2.3", "(devel)", nil, versionInfo{Version: "1.2.3"}},
		{"1.2.3", "v0.0.0-20261224055100-" + commit, inCheckout, versionInfo{Version: "1.2.3", Commit: commit + "0000"}},
		{"", "v0.5.0", nil, versionInfo{Version: "v0.5.0"}},
		{"", "v0.0.0-20261224055100-" + commit, nil, versionInfo{Version: "v0.0.0-20261224055100-" + commit, Commit: commit}},
		{"", "(devel)", nil, versionInfo{Version: "development"}},
		{"", "", nil, versionInfo{Version: "development"}},
	} {
		c.want.Go = runtime.Version()
		if got := versionOf(c.release, &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("release %q, module %q: %+v, want %+v", c.release, c.module, got, c.want)
		}
	}
}
