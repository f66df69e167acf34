package clock

import "golang.org/x/sys/unix"

// readBoot returns the time since boot, including suspension. On macOS, CLOCK_MONOTONIC_RAW
// advances during sleep, and Go's monotonic clock does not.
func readBoot() Time {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts); err != nil {
		panic("clock: CLOCK_MONOTONIC_RAW: " + err.Error()) // every supported release has it
	}
	return Time(ts.Nano())
}
