package snapshotcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// weekday returns the day that is some days after a Monday.
func weekday(days int64) string { return time.Weekday((days + 1) % 7).String() }

// ParseAt reads [DAY] HH:MM as the offset of a schedule.
func ParseAt(text string, every int64) (int64, error) {
	words, days := strings.Fields(text), int64(0)
	for d := range int64(7) {
		if len(words) == 2 && (strings.EqualFold(words[0], weekday(d)) || strings.EqualFold(words[0], weekday(d)[:3])) {
			if every%command.WeekSeconds != 0 {
				return 0, cmderr.Usagef("invalid --at %q: a day of the week requires an interval of whole weeks, such as --every 1w", text)
			}
			words, days = words[1:], d
		}
	}
	t, err := time.Parse("15:04", strings.Join(words, " "))
	if err != nil {
		return 0, cmderr.Usagef("invalid --at %q: must be a time such as 22:30 or \"sun 22:30\"", text)
	}
	return (days*command.DaySeconds + int64(t.Hour()*3600+t.Minute()*60)) % every, nil
}

// TimesText says when a schedule's times are: "1w at Sun 22:30 Europe/Berlin".
func TimesText(s *admin.Schedule) string {
	if s.Every <= 3600 && s.Offset == 0 {
		return command.SpanText(s.Every)
	}
	return fmt.Sprintf("%s at %s %s", command.SpanText(s.Every), AtText(s), s.TimeZone)
}

// AtText writes the offset of a schedule as ParseAt reads it.
func AtText(s *admin.Schedule) string {
	at := time.Unix(s.Offset, 0).UTC().Format("15:04")
	if s.Every%command.WeekSeconds == 0 {
		at = weekday(s.Offset / command.DaySeconds)[:3] + " " + at
	}
	return at
}
