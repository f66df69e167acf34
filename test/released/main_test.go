//go:build integration

package released

import (
	"os"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m.Run)) }

// first returns the binary of the first release. It is built from the history once, which may need
// the network, so call it before harness.IsolateTest.
func first(t *testing.T) string {
	t.Helper()
	binary, err := Binary(t.Context(), First)
	if err != nil {
		withoutHistory(t, err)
	}
	return binary
}
