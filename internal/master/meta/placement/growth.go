package placement

import (
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// growthKept is the length of a pool's history.
	growthKept = 7 * 24 * time.Hour
	// growthGapMax is the longest interval between two observations that counts. A longer one
	// is an outage of the cluster or a jump of the clock.
	growthGapMax = time.Hour
	// sampleSpacing thins the history: samples are at least this fraction of their age apart.
	sampleSpacing = 8
	samplesMax    = 1024

	// forecastMin is the shortest history from which a forecast is made.
	forecastMin = 30 * time.Second
	// forecastReach limits a forecast from a short period to this multiple of the period, so that a
	// burst of writes does not count as a trend.
	forecastReach = 24
	// trendMin is the history that a forecast needs to reach further.
	trendMin = time.Hour
)

// forecastPeriods are the recent periods whose growth is extrapolated.
var forecastPeriods = []time.Duration{time.Minute, time.Hour, 24 * time.Hour, growthKept}

// Growth is the history of a pool's consumption of free space. It leaves out the intervals in which
// disks or settings changed the free space.
type Growth struct {
	Pool uint32

	at      int64    // operation time of the last observation
	last    Capacity // only Total, Free, Disks and Relocating are stored
	samples []sample // oldest first
}

// sample has the running totals of the counted intervals.
type sample struct {
	elapsed  time.Duration
	consumed int64 // bytes
}

func (g *Growth) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.U32(c, &g.Pool)
	wire.I64(c, &g.at)
	wire.U64(c, &g.last.Total)
	wire.U64(c, &g.last.Free)
	wire.U32(c, &g.last.Disks)
	wire.Bool(c, &g.last.Relocating)
	wire.List(c, &g.samples, samplesMax, func(c *wire.Codec, s *sample) {
		wire.I64(c, &s.elapsed)
		wire.I64(c, &s.consumed)
	})
}

// LoadGrowth returns the stored histories by pool.
func LoadGrowth(tx Tx) (map[uint32]Growth, error) {
	list, err := loadAll[Growth](tx, key.KindGrowth)
	out := make(map[uint32]Growth, len(list))
	for _, g := range list {
		out[g.Pool] = *g
	}
	return out, err
}

// StoreGrowth replaces all stored histories.
func StoreGrowth(tx Tx, list []Growth) {
	var old [][]byte
	lo, hi := key.Range(0, key.KindGrowth)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		old = append(old, slices.Clone(k))
		return true
	})
	for _, k := range old {
		tx.Delete(k)
	}
	for i := range list {
		key.Store(tx, key.Growth(list[i].Pool), &list[i])
	}
}

// Observe returns the history with the pool's capacity at an operation time added.
func (g Growth) Observe(now int64, c Capacity) Growth {
	if c.Partial {
		return g
	}
	interval, before := time.Duration(now-g.at), g.last
	g.at, g.last = now, c
	// The size of some file systems, such as btrfs and ZFS, varies a little.
	resized := max(c.Total, before.Total)-min(c.Total, before.Total) > c.Total/100
	if interval <= 0 || interval > growthGapMax || resized || c.Disks != before.Disks || c.Relocating || before.Relocating {
		return g
	}
	old := g.samples
	if len(old) == 0 {
		old = []sample{{}}
	}
	latest := old[len(old)-1]
	latest.elapsed += interval
	latest.consumed += int64(before.Free) - int64(c.Free)
	g.samples = make([]sample, 0, len(old)+1)
	for i, s := range old {
		next, age := latest, latest.elapsed-s.elapsed
		if i+1 < len(old) {
			next = old[i+1]
		}
		expired := latest.elapsed-next.elapsed >= growthKept
		crowded := len(g.samples) > 0 && next.elapsed-g.samples[len(g.samples)-1].elapsed < age/sampleSpacing
		if !expired && !crowded {
			g.samples = append(g.samples, s)
		}
	}
	g.samples = append(g.samples, latest)
	return g
}

// Forecast is an extrapolation of a pool's growth.
type Forecast struct {
	// Period is the recent time over which Rate was measured. It is 0 if the history is too short.
	Period time.Duration
	Rate   float64 // bytes per second; negative if the pool shrinks
	// Seconds is the time until the pool is full. It is 0 if the pool does not grow or is full.
	Seconds float64
}

// Forecast estimates when the given free bytes are used up. It returns the earliest estimate of the
// periods that are long enough for their estimate, and otherwise the trend of the whole history.
func (g Growth) Forecast(free uint64) (best Forecast) {
	var f Forecast
	for _, period := range forecastPeriods {
		f = g.extrapolate(period, free)
		reliable := f.Period >= forecastMin && f.Seconds > 0 && f.Seconds <= forecastReach*f.Period.Seconds()
		if reliable && (best.Period == 0 || f.Seconds < best.Seconds) {
			best = f
		}
	}
	if best.Period == 0 && f.Period >= trendMin {
		return f
	}
	return best
}

// extrapolate makes a forecast from a recent period, or from the whole history if that is shorter.
func (g Growth) extrapolate(period time.Duration, free uint64) (f Forecast) {
	if len(g.samples) < 2 {
		return f
	}
	first, latest := g.samples[0], g.samples[len(g.samples)-1]
	for _, s := range g.samples {
		if latest.elapsed-s.elapsed >= period {
			first = s
		}
	}
	if f.Period = latest.elapsed - first.elapsed; f.Period > 0 {
		f.Rate = float64(latest.consumed-first.consumed) / f.Period.Seconds()
	}
	if f.Rate > 0 {
		f.Seconds = float64(free) / f.Rate
	}
	return f
}
