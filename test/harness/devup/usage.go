package devup

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// userHz is in what fractions of a second /proc counts processor time: 100 on
// every architecture that Go runs on.
const userHz = 100

// CPU is the processor time that a process has used, in seconds, of user and
// system (proc(5), fields 14 and 15 of stat).
func CPU(pid int) float64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.ParseFloat(f[11], 64)
	system, _ := strconv.ParseFloat(f[12], 64)
	return (user + system) / userHz
}

// Memory is the most that a process ever held in memory, in MiB.
func Memory(pid int) float64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, _ := strconv.ParseFloat(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 64)
			return kib / 1024
		}
	}
	return 0
}

// Usage is the time that the processors of this machine have spent since it started,
// in any unit.
type Usage struct{ busy, all float64 }

// Machine reads it (proc(5), the first line of stat: user, nice, system, idle, iowait
// and what was not to be had).
func Machine() (u Usage) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return u
	}
	line, _, _ := strings.Cut(string(b), "\n")
	for i, f := range strings.Fields(line) {
		if n, err := strconv.ParseFloat(f, 64); err == nil && i <= 8 { // guests are in user
			u.all += n
			if i != 4 && i != 5 {
				u.busy += n
			}
		}
	}
	return u
}

// Busy is the share of the time since an earlier reading in which processors worked.
func (u Usage) Busy(since Usage) float64 {
	if u.all == since.all {
		return 0
	}
	return (u.busy - since.busy) / (u.all - since.all)
}
