package command

import (
	"testing"
	"time"
)

func TestSinceAsPeopleWriteIt(t *testing.T) {
	now := time.Date(2026, 12, 25, 0, 0, 0, 0, time.FixedZone("", 3600))
	for _, text := range []string{"1d", "23h60m", "2026-12-24", "2026-12-24 00:00", "2026-12-23T23:00:00Z"} {
		if got, err := ParseSince(text, now); err != nil || now.Sub(got) != 24*time.Hour {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"5", "-1h", "6M"} {
		if got, err := ParseSince(text, now); err == nil {
			t.Errorf("%s: %v", text, got)
		}
	}
}
