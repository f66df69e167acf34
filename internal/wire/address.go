package wire

import (
	"fmt"
	"time"
)

// AddressLapseCause says why a gateway could not renew a floating address. stalledMs is for how long its process did not run.
func AddressLapseCause(stalledMs int64) string {
	if stalledMs == 0 {
		return "the masters did not renew the gateway's session in time; check the network and the masters"
	}
	return fmt.Sprintf("the gateway's process stalled for %v; check whether its machine lacks CPU time, swaps or was paused",
		(time.Duration(stalledMs) * time.Millisecond).Round(100*time.Millisecond))
}
