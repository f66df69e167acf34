package store

import (
	"context"
	"io"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/rate"
)

// pacedReadMax is the largest amount that a limited transfer moves without a pause.
const pacedReadMax = 64 << 10

// pacer limits the bandwidth of all transfers of one store. The zero value sets no limit.
type pacer struct {
	limiter *rate.Limiter
	clock   clock.Clock
}

func newPacer(bandwidth uint64, clk clock.Clock) pacer {
	if bandwidth == 0 {
		return pacer{}
	}
	return pacer{rate.New(rate.Limit{Bytes: bandwidth, Burst: 100 * time.Millisecond}), clk}
}

// reader returns a reader that keeps to the limit.
func (p pacer) reader(ctx context.Context, r io.Reader) io.Reader {
	if p.limiter == nil {
		return r
	}
	return readerFunc(func(b []byte) (int, error) {
		n, err := r.Read(b[:min(len(b), pacedReadMax)])
		if wait := p.limiter.Take(n); wait > 0 && !clock.Sleep(ctx, p.clock, wait) {
			return 0, ctx.Err()
		}
		return n, err
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }
