//go:build !portable

package vfs

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// finishedFields are the counters of finished requests in a block device's stat
// (Documentation/block/stat in Linux): reads, writes, discards, flushes. Older
// kernels lack the last.
var finishedFields = []int{0, 4, 11, 15}

// Finished implements Counter by the kernel's statistics of the block device.
// File systems without one of their own (btrfs, ZFS, overlays, the network) have
// none.
func (osFS) Finished(name string) func() uint64 {
	var st unix.Stat_t
	if err := ignoringEINTR(func() error { return unix.Stat(name, &st) }); err != nil {
		return nil
	}
	return finishedBy(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
}

// finishedBy counts for a device in sysfs. Before Linux 6.3, dm-crypt and other stacked devices count
// a request when it begins. Their count therefore advances only if a drive below has finished one too.
func finishedBy(device string) func() uint64 {
	top := finished(device + "/stat")
	var drives []func() uint64
	for _, file := range drive.StatisticsBelow(device) {
		count := finished(file)
		if count == nil {
			return top
		}
		drives = append(drives, count)
	}
	if top == nil || len(drives) == 0 {
		return top
	}
	var last, lastBelow uint64
	return func() uint64 {
		var below uint64
		for _, count := range drives {
			below += count()
		}
		if below != lastBelow {
			last, lastBelow = top(), below
		}
		return last
	}
}

func finished(file string) func() uint64 {
	sum := func() (n uint64, err error) {
		b, err := os.ReadFile(file)
		if err != nil {
			return 0, err
		}
		fields := strings.Fields(string(b))
		for _, i := range finishedFields {
			if i >= len(fields) {
				break
			}
			x, err := strconv.ParseUint(fields[i], 10, 64)
			if err != nil {
				return 0, err
			}
			n += x
		}
		return n, nil
	}
	last, err := sum()
	if err != nil {
		return nil
	}
	return func() uint64 {
		if n, err := sum(); err == nil { // a device that is gone finishes nothing
			last = n
		}
		return last
	}
}
