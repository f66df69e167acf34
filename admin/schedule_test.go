package admin

import (
	"strings"
	"testing"
	"time"
)

func TestTheTimesOfSchedules(t *testing.T) {
	const berlin, layout = "Europe/Berlin", "2006-01-02T15:04"
	for _, c := range []struct {
		every, offset int64
		zone, times   string // in UTC; each follows the one before
	}{
		{900, 300, "UTC", "2026-12-31T23:49 2026-12-31T23:50 2027-01-01T00:05"},
		{7 * daySeconds, 6*daySeconds + 60, "UTC", "2026-12-25T00:00 2026-12-27T00:01 2027-01-03T00:01"},
		{hourSeconds, 0, "Asia/Kolkata", "2026-01-01T00:00 2026-01-01T00:30 2026-01-01T01:30"},
		{hourSeconds, 0, berlin, "2026-10-24T23:00 2026-10-25T00:00 2026-10-25T01:00 2026-10-25T02:00"},
		// 02:30 is left out in March, and there twice in October.
		{daySeconds, 9000, berlin, "2026-03-28T01:30 2026-03-29T01:30 2026-03-30T00:30"},
		{daySeconds, 9000, berlin, "2026-10-24T00:30 2026-10-25T01:30 2026-10-26T01:30"},
	} {
		s, times := Schedule{Every: c.every, Offset: c.offset, TimeZone: c.zone}, strings.Fields(c.times)
		for i, next := range times[1:] {
			from, err := time.Parse(layout, times[i])
			if err != nil {
				t.Fatal(err)
			}
			if s.After(from).Format(layout) != next {
				t.Errorf("%v: after %v comes %v", c, from, s.After(from))
			}
		}
	}
	s, now := Schedule{Every: hourSeconds}, time.Date(2026, 1, 1, 11, 59, 0, 0, time.UTC)
	if s.Last = now.Add(time.Minute); s.Due(now).Hour() != 13 {
		t.Errorf("by a clock that is a little behind it is due at %v", s.Due(now))
	}
	if s.Last = now.AddDate(10, 0, 0); s.Due(now).After(now) {
		t.Errorf("after a wrong clock it is due at %v", s.Due(now))
	}
}
