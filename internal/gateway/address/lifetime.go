//go:build linux

package address

import "time"

const (
	// removedAfter is how much later than it should the kernel removes an address, at most.
	removedAfter = 1300 * time.Millisecond
	// renewEvery is how often it is looked whether the lifetime can be longer. The lease is
	// renewed more seldom, and the lifetime counted from that.
	renewEvery = 50 * time.Millisecond
)

// lifetime returns the most seconds that the kernel may be told to keep an address, so that
// it is gone when others may have it: grace after the lease of which left is left.
func lifetime(left, grace time.Duration) int {
	if left <= 0 {
		return 0
	}
	return int(max(0, left+grace-removedAfter) / time.Second)
}
