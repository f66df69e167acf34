//go:build integration

package released

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// TestSDKProgramsStillCompile compiles the code of the latest release's page about the Go SDK.
func TestSDKProgramsStillCompile(t *testing.T) {
	t.Parallel()
	if err := harness.Exec(t.Context(), "go", "build", "./testdata/latest/sdk"); err != nil {
		t.Error(err)
	}
}

var stringValue = regexp.MustCompile(` string$`)

// TestCommandsStillExist looks for the latest release's commands, flags and exit statuses in the help.
func TestCommandsStillExist(t *testing.T) {
	t.Parallel()
	present, err := Commands(t.Context(), harness.Binary())
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(read(t, "testdata/latest/commands.txt")) {
		line = strings.TrimSuffix(line, "\n")
		// The help may call a value a time instead of a string. The command line stays the same.
		if !slices.Contains(present, line) && !slices.Contains(present, stringValue.ReplaceAllString(line, " time")) {
			t.Errorf("the help lacks %q", line)
		}
	}
}
