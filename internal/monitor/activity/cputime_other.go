//go:build !linux

package activity

import "time"

// processorTime is not measured here. Only nodes record samples, and they run on Linux.
func processorTime() time.Duration { return 0 }
