//go:build integration

package released

import (
	"errors"
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// binaryOf returns the binary of a commit. The build may need the network, so call binaryOf before
// harness.IsolateTest. A shallow clone skips the test, unless ASHLAR_HISTORY is "required".
func binaryOf(t *testing.T, commit string) string {
	t.Helper()
	binary, err := Binary(t.Context(), commit)
	if errors.Is(err, ErrNoHistory) && os.Getenv("ASHLAR_HISTORY") != "required" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return binary
}
