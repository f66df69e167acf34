package fusefs_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A directory is listed with attributes, extended ones too, by asking for many files
// at a time.
func TestADirectoryIsListedWithFewQuestions(t *testing.T) {
	c := filetest.New()
	const n = 3000
	cl := c.Client()
	for k := range n {
		m := &wire.Make{Parent: filetest.Root, Name: fmt.Sprintf("f%d", k), Type: ashlar.TypeFile, Mode: 0o644}
		ok(t, cl.Do(t.Context(), ashlar.Cred{Checked: true}, m, new(wire.Entry)))
	}
	a := mount(t, c)
	ops := []string{"Lookup", "GetAttr", "Readdir", "GetXattr", "ListXattr"}
	for range 2 {
		before := 0
		for _, op := range ops {
			before += c.Count(op)
		}
		out, err := exec.Command("ls", "-lU", a).Output()
		ok(t, err)
		if lines := strings.Count(string(out), "\n"); lines != n+1 {
			t.Fatalf("%d lines", lines)
		}
		asked := -before
		for _, op := range ops {
			asked += c.Count(op)
		}
		if asked > n/20 {
			t.Errorf("%d questions for %d files", asked, n)
		}
	}
}
