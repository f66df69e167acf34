package cli

import (
	"strings"
	"testing"
)

func TestJSONFlagWithOneDash(t *testing.T) {
	got := singleDashJSON([]string{"a", "-json", "-json=false", "--", "-json"})
	if s := strings.Join(got, " "); s != "a --json --json=false -- -json" {
		t.Errorf("%q", s)
	}
}
