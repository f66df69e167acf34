package client

import "time"

const (
	hourSeconds = 60 * 60
	daySeconds  = 24 * hourSeconds
	keepMax     = 100 * 366 * daySeconds
	// firstMonday is the day of January 1970 that the times of schedules are counted from.
	firstMonday = 5
	// clocksApart is how far the clock of one leader may be behind that of the one before. A snapshot
	// from further ahead was taken by a wrong clock, and the next does not wait for it.
	clocksApart = time.Hour
)

// After returns the first time of a schedule after t. Where clocks are put forward or back, times that
// are an hour apart or less stay so; others stay at their time of day.
func (s *Schedule) After(t time.Time) time.Time {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil { // better at another hour than never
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

// Due returns when the next snapshot is to be taken, which may be before now. Times that were missed
// are made up for by one.
func (s *Schedule) Due(now time.Time) time.Time {
	switch {
	case !s.Last.IsZero() && s.Last.Sub(now) <= clocksApart:
		return s.After(s.Last)
	case s.Changed.Before(now):
		return s.Changed
	}
	return now
}

// expired returns those of a schedule's snapshots, oldest first, whose time is over. As many stay as it
// has when all goes well: neither a time without snapshots nor a wrong clock wipes out the past.
func (s *Schedule) expired(have []ScheduledSnapshot, now time.Time) []ScheduledSnapshot {
	n := 0
	for int64(len(have)-n) > s.Keep/s.Every && now.Unix()-have[n].Taken.Unix() >= s.Keep {
		n++
	}
	return have[:n]
}
