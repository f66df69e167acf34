package console

import (
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestTheEventOfAPoolAssignmentHidesTheDirectory(t *testing.T) {
	tooLong := strings.Repeat("salaries/", wire.HintMax)[:wire.HintMax]
	for subject, want := range map[string]string{"main": "main", "main:/salaries": "main", tooLong: "(a directory)"} {
		if got := EventWithoutFileNames(admin.Event{Kind: wire.EventVolume, Subject: subject}).Subject; got != want {
			t.Errorf("the subject is %q, want %q", got, want)
		}
	}
}
