package state

import "time"

// Limits that the record of a snapshot schedule shares with the code that runs it.
const (
	// ScheduleKeepMax is the longest retention, in seconds: 100 years.
	ScheduleKeepMax = 100 * 366 * 24 * 60 * 60
	// ScheduleClockSkew is how far a leader's clock may lag behind its predecessor's. A snapshot that
	// is dated further ahead had a wrong clock, and does not delay the next snapshot.
	ScheduleClockSkew = time.Hour
)
