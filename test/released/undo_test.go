//go:build integration

package released

import (
	"strings"
	"testing"
)

// undoStillWorks checks that the stored snapshots and the stored trash bring back the old files.
func undoStillWorks(t *testing.T, c *Cluster) {
	t.Helper()
	run := func(args ...string) string {
		t.Helper()
		out, err := c.Run(t.Context(), args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	has := func(path, want string) {
		t.Helper()
		if got := run("fs", "cat", UndoVolume+":"+path); strings.TrimSpace(got) != want {
			t.Errorf("%s has %q, not %q", path, got, want)
		}
	}
	has("/.snapshots/second/changed", "changed after")
	run("trash", "restore", UndoVolume+":/deleted")
	has("/deleted", "deleted before")
	run("snapshot", "rollback", UndoVolume+"@first", "--yes")
	for _, name := range UndoFiles {
		has("/.snapshots/first/"+name, name+" before")
		has("/"+name, name+" before")
	}
}
