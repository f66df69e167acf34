package admin

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/state"
)

const (
	hourSeconds = 60 * 60
	daySeconds  = 24 * hourSeconds
	// firstMonday is the day in January 1970 from which the times of schedules count.
	firstMonday = 5
)

// After returns the first scheduled time after t. Across a daylight saving change, an interval of an
// hour or less keeps its length, and a longer interval keeps its time of day.
func (s *Schedule) After(t time.Time) time.Time {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil { // a snapshot at the wrong hour is better than none
		zone = time.UTC
	}
	_, east := t.In(zone).Zone()
	if s.Every <= hourSeconds {
		zone = time.FixedZone("", east)
	}
	shown := t.Unix() + int64(east) - (firstMonday-1)*daySeconds
	for at := ((shown-s.Offset)/s.Every-1)*s.Every + s.Offset; ; at += s.Every {
		if next := time.Date(1970, time.January, firstMonday+int(at/daySeconds), 0, 0, int(at%daySeconds), 0, zone); next.After(t) {
			return next.UTC()
		}
	}
}

// Due returns when the next snapshot is due, which may be before now. One snapshot makes up for all
// missed times.
func (s *Schedule) Due(now time.Time) time.Time {
	switch {
	case !s.Last.IsZero() && s.Last.Sub(now) <= state.ScheduleClockSkew:
		return s.After(s.Last)
	case s.Changed.Before(now):
		return s.Changed
	}
	return now
}
