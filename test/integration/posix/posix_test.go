//go:build integration

package posix

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestEveryCallIsLikeTheLocalFileSystems runs the families of testdata.
func TestEveryCallIsLikeTheLocalFileSystems(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no families", err)
	}
	for _, file := range files {
		family := strings.TrimSuffix(filepath.Base(file), ".txt")
		t.Run(family, func(t *testing.T) {
			for _, s := range scriptCases(t, file) {
				t.Run(strings.ReplaceAll(s.name, " ", "_"), func(t *testing.T) { s.tell(t, family, file) })
			}
		})
	}
}

// tell makes the calls of a case in both trees.
func (s *scriptCase) tell(t *testing.T, family, file string) {
	p := newPair(t)
	p.accessTimes = family == "atime"
	whole := true
	for i, l := range s.lines {
		if why := whyNot(family, s, &l, p.refWas.seen); why != "" {
			t.Logf("%s:%d: left out: %s", file, s.at[i], why)
			whole = false
			continue
		}
		if !whole {
			l.want = "?"
		}
		diff, err := p.step(&l)
		if err != nil {
			t.Fatalf("%s:%d: %v", file, s.at[i], err)
		}
		if diff != "" {
			t.Errorf("%s:%d: %s\n%s", file, s.at[i], l.text, diff)
		}
	}
}
