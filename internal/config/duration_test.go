package config

import (
	"strings"
	"testing"
	"time"
)

func TestDurationsMayHaveDaysWeeksAndYears(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "-1s": -time.Second, "500ms": 500 * time.Millisecond, "1h30m": 90 * time.Minute, " 30 s ": 30 * time.Second,
		"7d": 7 * day, "1.5d": 36 * time.Hour, "1d 12h": 36 * time.Hour, "2w1d": 15 * day, "1y": 365 * day,
		"7D": 7 * day, "1H30M": 90 * time.Minute, "500MS": 500 * time.Millisecond,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %v (%v), want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "7", "d", "6M", "1Y6M", "1M 2d", "2Ms", "2w6M", "7D 1M", "1d1w", "1h1d", "1d-1h", "-1d", "1e3d", "1d1", "7days", "300y", "1 5m", "1 0d"} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), "duration") {
			t.Errorf("%q is %v (%v), want an error", text, got, err)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	for _, seed := range []string{"7d", "1y2w3d4h5m", "292y", "-1s", ".d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, wantErr := time.ParseDuration(text); wantErr == nil && (err != nil || got != want) {
			t.Errorf("%q is %v (%v), but %v in Go", text, got, err, want)
		}
		if got < 0 && !strings.Contains(text, "-") {
			t.Errorf("%q overflows to %v", text, got)
		}
	})
}
