package clock

import (
	"time"

	"golang.org/x/sys/windows"
)

// uptime is the time since boot at the start of the process.
var uptime = windows.DurationSinceBoot()

// readBoot returns the time since boot, including suspension. On Windows, Go's monotonic
// clock is the interrupt time, which advances during sleep.
func readBoot() Time { return Time(uptime + time.Since(began)) }
