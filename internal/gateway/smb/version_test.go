//go:build linux

package smb

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/client"
)

// Debian 12 keeps the version string in its updates, so only the file shows them.
func TestAProgramThatAPackageManagerHasReplacedIsNoticed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "smbd")
	check(t, os.WriteFile(path, []byte("program"), 0o755))
	files, err := statPrograms(path)
	check(t, err)
	if files.replaced() {
		t.Error("an unchanged program counts as replaced")
	}
	check(t, os.WriteFile(path+".new", []byte("program"), 0o755))
	check(t, os.Chtimes(path+".new", files[path].ModTime(), files[path].ModTime()))
	check(t, os.Rename(path+".new", path))
	if !files.replaced() {
		t.Error("the new program was not noticed")
	}
}

func TestLongVersionsThatDifferHaveDifferentLockValues(t *testing.T) {
	prefix := strings.Repeat("4.22.11-", 10)
	a, b := lockValue(prefix+"1"), lockValue(prefix+"2")
	if a == b || len(a) > client.LockValueMax {
		t.Errorf("got %q and %q", a, b)
	}
}

func TestMixedVersionsNeedTheParameterOfSamba(t *testing.T) {
	for extra, want := range map[string]bool{
		"": false, "allow unsafe cluster upgrade = no\n": false, "# allow unsafe cluster upgrade = yes\n": false,
		"log level = 1\n\tallow unsafe cluster upgrade = yes\n": true, "\ufeffAllow Unsafe Cluster Upgrade=True\r\n": true,
	} {
		if got := mixedVersions.MatchString(extra); got != want {
			t.Errorf("%q: got %v, want %v", extra, got, want)
		}
	}
}
