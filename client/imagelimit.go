package client

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/sys/rate"
)

// SetImageLimits replaces the IOPS and bandwidth limits of an image, which may be in use. The zero value
// removes them. iSCSI gateways and NBD servers enforce the limits. Snapshots and clones do not inherit them.
func (c *Client) SetImageLimits(ctx context.Context, name string, limits admin.IOLimits) error {
	n, err := parseWhole(name)
	if err != nil {
		return err
	}
	if err := limits.Check(); err != nil {
		return err
	}
	return c.changeImage(ctx, n, func(ctx context.Context, r *imageRecord) error {
		if r.Limits == limits {
			return nil
		}
		r.Limits = limits
		return c.putImages(ctx, r)
	})
}

// Throttle counts one request of n bytes against the image's current limits, and returns how long
// a server must delay that request. The other methods of Image ignore the limits.
func (i *Image) Throttle(n int) time.Duration {
	if l := i.limiter.Load(); l != nil {
		return l.Take(n)
	}
	return 0
}

// Backlog returns the delay that [Image.Throttle] would return now, without counting a request.
// A longer remaining delay was caused by earlier limits, and a server may shorten it to the backlog.
func (i *Image) Backlog() time.Duration {
	if l := i.limiter.Load(); l != nil {
		return l.Backlog()
	}
	return 0
}

// LimitsChanged returns a channel that is closed when the current limits are replaced or the image is closed.
// The earlier delays may end then. The channel is nil if the image has no limits.
func (i *Image) LimitsChanged() <-chan struct{} {
	if l := i.limiter.Load(); l != nil {
		return l.replaced
	}
	return nil
}

// imageLimiter enforces one setting of an image's limits.
type imageLimiter struct {
	*rate.Limiter
	replaced chan struct{}
}

// Limited reports whether [Image.Throttle] enforces a limit.
func (i *Image) Limited() bool { return i.limiter.Load() != nil }

// setLimits starts a new token bucket, so that the backlog of a lower limit delays no further request.
func (i *Image) setLimits(l admin.IOLimits) {
	var next *imageLimiter
	if l != (admin.IOLimits{}) {
		next = &imageLimiter{rate.New(rate.Limit{Operations: l.IOPS, Bytes: l.Bandwidth, Burst: l.Burst()}), make(chan struct{})}
	}
	if old := i.limiter.Swap(next); old != nil {
		close(old.replaced)
	}
}
