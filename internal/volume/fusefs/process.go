package fusefs

import (
	"os"
	"strconv"
	"strings"
	"sync/atomic"
)

// threadStatus returns a field of /proc/THREAD/status, or "" if the thread is gone or invisible.
func threadStatus(thread uint32, field string) string {
	b, _ := os.ReadFile("/proc/" + strconv.FormatUint(uint64(thread), 10) + "/status")
	_, rest, _ := strings.Cut(string(b), "\n"+field+":")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

// processCache is a direct-mapped cache of the processes of threads. FUSE requests name only the thread.
// Each slot has the thread in its upper half.
type processCache [64]atomic.Uint64

// of returns the process ID of a thread, or 0 if it is not known.
func (c *processCache) of(thread uint32) uint32 {
	slot := &c[thread%uint32(len(c))]
	if known := slot.Load(); uint32(known>>32) == thread {
		return uint32(known)
	}
	process, _ := strconv.ParseUint(threadStatus(thread, "Tgid"), 10, 32)
	slot.Store(uint64(thread)<<32 | process)
	return uint32(process)
}
