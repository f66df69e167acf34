package report

import (
	"fmt"
	"math"
)

// Capacity is the usable capacity of a pool: the amount of user data that fits, after replication,
// the failure domain rule and the reserves of the disks. Pools that share disks share their free space.
type Capacity struct {
	Total uint64 `json:"bytes_total"` // usable size
	Free  uint64 `json:"bytes_free"`  // usable free space
	// Period is the recent time over which Growth was measured, in seconds. It is 0 if the
	// history is too short for a forecast.
	Period float64 `json:"growth_period_seconds"`
	// Growth is the rate at which Free falls, in bytes per second. It is negative if Free rises.
	Growth float64 `json:"growth_bytes_per_second"`
	// FullIn is the estimated time until the pool is full, in seconds. It is 0 if there is no
	// forecast, if the pool does not grow, or if it is full.
	FullIn float64 `json:"seconds_until_full"`
}

// Outlook describes the forecast in words, for example "full in about 3 days at the growth rate of
// the last 24 hours".
func (c *Capacity) Outlook() string {
	switch {
	case c.Free == 0:
		return "full"
	case c.Period == 0:
		return "too little history for a forecast"
	case c.FullIn == 0:
		return "no growth in the last " + roughly(c.Period)
	}
	return fmt.Sprintf("full in about %s at the growth rate of the last %s", roughly(c.FullIn), roughly(c.Period))
}

// FullestPool returns the pool with the smallest share of usable free space. It returns nil if no
// pool has a Capacity.
func (s *Status) FullestPool() (fullest *PoolStatus) {
	least := math.Inf(1)
	for i, p := range s.Pools {
		if c := p.Capacity; c != nil {
			if share := float64(c.Free) / float64(max(1, c.Total)); share < least {
				fullest, least = &s.Pools[i], share
			}
		}
	}
	return fullest
}

// roughly writes seconds in the largest unit of which there are at least two.
func roughly(seconds float64) string {
	const day = 24 * 3600
	for _, unit := range []struct {
		name    string
		seconds float64
	}{{"years", 365 * day}, {"months", 30 * day}, {"days", day}, {"hours", 3600}, {"minutes", 60}} {
		if seconds >= 2*unit.seconds {
			return fmt.Sprintf("%.0f %s", seconds/unit.seconds, unit.name)
		}
	}
	return fmt.Sprintf("%.0f seconds", math.Max(seconds, 2))
}
