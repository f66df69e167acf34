package cli

import (
	"strings"
	"testing"
)

// tgt's commands parse their own options, of which --cluster is none.
func TestTheCommandsOfTgtAreForTheClusterThatIsNamed(t *testing.T) {
	for _, args := range [][]string{
		{"--cluster", "/nowhere.toml", "tgtadm", "-m", "target", "-o", "show"},
		{"--cluster=/nowhere.toml", "tgtadm", "-m", "target", "-o", "show"},
		{"tgt-admin", "--cluster", "/nowhere.toml", "--show"},
	} {
		if _, errs, code := run(t, args...); code != 107 || !strings.Contains(errs, "/nowhere.toml") {
			t.Errorf("%q: %d %s", args, code, errs)
		}
	}
}
