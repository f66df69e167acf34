package admin

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// locksPage is the number of locks that one request lists.
const locksPage = 500

// Status returns the state of the cluster as its leader sees it.
func (c *Conn) Status(ctx context.Context) (*report.Status, error) { return c.wire().Status(ctx) }

// Summary is [Conn.Status] without the list of placement groups, which is most of the status of a large
// cluster. The health and the problems still cover all groups.
func (c *Conn) Summary(ctx context.Context) (*report.Status, error) { return c.wire().Summary(ctx) }

// WaitStatus polls the status until done returns true or an error. It keeps polling while the
// cluster has no leader. If ctx ends, it returns ctx.Err() and the last status, which may be nil.
func (c *Conn) WaitStatus(ctx context.Context, done func(*report.Status) (bool, error)) (*report.Status, error) {
	var last *report.Status
	for {
		st, err := c.Status(ctx)
		if err == nil {
			last = st
			if ok, err := done(st); ok || err != nil {
				return st, err
			}
		} else if ctx.Err() == nil && !ashlar.KindOf(err).Retryable() {
			return nil, err
		}
		if !clock.Sleep(ctx, clock.Real, pollInterval) {
			return last, ctx.Err()
		}
	}
}

// Locks lists the named locks and file locks that are held, and then the waiting requests.
func (c *Conn) Locks(ctx context.Context) ([]ashlar.LockStatus, error) {
	var all []ashlar.LockStatus
	for m := (&wire.ListLocks{Limit: locksPage}); ; {
		var r wire.ListLocksReply
		if err := c.wire().Do(ctx, m, &r); err != nil {
			return nil, err
		}
		all = append(all, r.Locks...)
		if m.After = r.Next; m.After == nil {
			return all, nil
		}
	}
}
