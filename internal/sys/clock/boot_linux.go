package clock

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// readBoot returns the time since boot, including suspension.
func readBoot() Time {
	var ts unix.Timespec
	// A raw system call does not wake the monitor thread of the scheduler.
	_, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0)
	if err != 0 {
		panic("clock: CLOCK_BOOTTIME: " + err.Error()) // every supported kernel has it
	}
	return Time(ts.Nano())
}
