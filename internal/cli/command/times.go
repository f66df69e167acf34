package command

import (
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// ExactSpan writes seconds, and 0 as zero.
func ExactSpan[T int64 | float64](seconds T, zero string) string {
	switch {
	case seconds == 0:
		return zero
	case seconds != T(int64(seconds)):
		return time.Duration(float64(seconds) * float64(time.Second)).String()
	}
	return SpanText(int64(seconds))
}

// ParseSince reads a time, or how long before now it is.
func ParseSince(text string, now time.Time) (time.Time, error) {
	if d, err := config.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if t, ok := field.ParseTime(text, now.Location()); ok {
		return t, nil
	}
	return time.Time{}, cmderr.Usagef(`invalid --since %q: use an age such as 30m, 12h or 7d, or a time such as 2026-12-24 or "2026-12-24 18:00"`, text)
}

// The lengths of a day and of a week.
const (
	DaySeconds  = 24 * 60 * 60
	WeekSeconds = 7 * DaySeconds
)

// spanUnits are the units that SpanText writes, longest first.
var spanUnits = []struct {
	letter  string
	seconds int64
}{{"y", 365 * DaySeconds}, {"w", WeekSeconds}, {"d", DaySeconds}, {"h", 3600}, {"m", 60}, {"s", 1}}

// ParseSeconds reads a duration for a setting that is stored in whole seconds.
func ParseSeconds(text string) (int64, error) {
	d, err := config.ParseDuration(text)
	if err != nil {
		return 0, err
	}
	if d <= 0 || d%time.Second != 0 {
		return 0, fmt.Errorf("the duration %q must be one second or more, in whole seconds", text)
	}
	return int64(d / time.Second), nil
}

// SpanText writes seconds as ParseSeconds reads them.
func SpanText(seconds int64) string {
	u := spanUnits
	for seconds%u[0].seconds != 0 {
		u = u[1:]
	}
	return fmt.Sprint(seconds/u[0].seconds, u[0].letter)
}
