package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
)

const (
	daySeconds  = 24 * 60 * 60
	weekSeconds = 7 * daySeconds
)

// spanUnits are the units that spanText writes, longest first.
var spanUnits = []struct {
	letter  string
	seconds int64
}{{"y", 365 * daySeconds}, {"w", weekSeconds}, {"d", daySeconds}, {"h", 3600}, {"m", 60}, {"s", 1}}

// parseSeconds reads a duration for a setting that is stored in whole seconds.
func parseSeconds(text string) (int64, error) {
	d, err := config.ParseDuration(text)
	if err != nil {
		return 0, err
	}
	if d <= 0 || d%time.Second != 0 {
		return 0, fmt.Errorf("the duration %q must be one second or more, in whole seconds", text)
	}
	return int64(d / time.Second), nil
}

// spanText writes seconds as parseSeconds reads them.
func spanText(seconds int64) string {
	u := spanUnits
	for seconds%u[0].seconds != 0 {
		u = u[1:]
	}
	return fmt.Sprint(seconds/u[0].seconds, u[0].letter)
}

// weekday returns the day that is some days after a Monday.
func weekday(days int64) string { return time.Weekday((days + 1) % 7).String() }

// parseAt reads [DAY] HH:MM as the offset of a schedule.
func parseAt(text string, every int64) (int64, error) {
	words, days := strings.Fields(text), int64(0)
	for d := range int64(7) {
		if len(words) == 2 && (strings.EqualFold(words[0], weekday(d)) || strings.EqualFold(words[0], weekday(d)[:3])) {
			if every%weekSeconds != 0 {
				return 0, usagef("invalid --at %q: a day of the week requires an interval of whole weeks, such as --every 1w", text)
			}
			words, days = words[1:], d
		}
	}
	t, err := time.Parse("15:04", strings.Join(words, " "))
	if err != nil {
		return 0, usagef("invalid --at %q: must be a time such as 22:30 or \"sun 22:30\"", text)
	}
	return (days*daySeconds + int64(t.Hour()*3600+t.Minute()*60)) % every, nil
}

// timesText says when a schedule's times are: "1w at Sun 22:30 Europe/Berlin".
func timesText(s *admin.Schedule) string {
	if s.Every <= 3600 && s.Offset == 0 {
		return spanText(s.Every)
	}
	return fmt.Sprintf("%s at %s %s", spanText(s.Every), atText(s), s.TimeZone)
}

// atText writes the offset of a schedule as parseAt reads it.
func atText(s *admin.Schedule) string {
	at := time.Unix(s.Offset, 0).UTC().Format("15:04")
	if s.Every%weekSeconds == 0 {
		at = weekday(s.Offset / daySeconds)[:3] + " " + at
	}
	return at
}
