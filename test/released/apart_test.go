//go:build integration

package released

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// What a test that runs again in a network of its own finds in its environment: the ashlar under
// test, and the one of the first release if it is to be had.
const (
	presentEnv = "ASHLAR_RELEASED_PRESENT"
	firstEnv   = "ASHLAR_RELEASED_FIRST"
)

func TestMain(m *testing.M) {
	os.Exit(func() int {
		if os.Getenv(apartEnv) != "" {
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "ashlar-released-bin-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		binary := filepath.Join(dir, "ashlar")
		out, err := exec.Command("go", "build", "-o", binary, "github.com/ashlarfs/ashlar/cmd/ashlar").CombinedOutput()
		if err != nil {
			fmt.Fprintf(os.Stderr, "building ashlar: %v\n%s", err, out)
			return 1
		}
		os.Setenv(presentEnv, binary)
		return m.Run()
	}())
}

// present is the ashlar under test.
func present(t *testing.T) string {
	t.Helper()
	return os.Getenv(presentEnv)
}

// first is the ashlar of the first release, built from history.
func first(t *testing.T) string {
	t.Helper()
	if os.Getenv(apartEnv) == "" {
		binary, err := Binary(t.Context(), First)
		if err != nil {
			withoutHistory(t, err)
		}
		t.Setenv(firstEnv, binary)
	}
	return os.Getenv(firstEnv)
}

// apart runs a test again in a process that has a network of its own, and tells whether it
// is that process.
func apart(t *testing.T) bool {
	t.Helper()
	harness.Require(t, harness.Root, harness.FUSE, "ip")
	again, err := Apart("-test.run", "^"+t.Name()+"$", "-test.v")
	if err != nil {
		t.Fatal(err)
	}
	if again == nil {
		return true
	}
	again.Stdout, again.Stderr = nil, nil
	out, err := again.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	return false
}
