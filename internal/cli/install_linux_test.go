package cli

import "testing"

func TestSameFileSystem(t *testing.T) {
	dir := t.TempDir()
	for other, want := range map[string]bool{dir + "/..": true, "/proc": false, dir + "/missing": false} {
		if got := sameFileSystem(dir, other); got != want {
			t.Errorf("%s: got %v, want %v", other, got, want)
		}
	}
}
