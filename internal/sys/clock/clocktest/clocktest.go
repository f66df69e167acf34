// Package clocktest provides a clock for tests that use testing/synctest.
package clocktest

import (
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// Bubble follows the fake time of a synctest bubble. clock.Real does not, because its Now asks
// the kernel.
var Bubble clock.Clock = bubble{clock.Real}

type bubble struct{ clock.Clock }

func (bubble) Now() clock.Time { return clock.Time(time.Now().UnixNano()) }

// AfterFunc implements clock.Clock. It needs no timer if f is already due. Go 1.26 runs such timers
// concurrently with one race context, which crashes the race detector.
func (b bubble) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	if d > 0 {
		return b.Clock.AfterFunc(d, f)
	}
	go f()
	return func() bool { return false }
}
