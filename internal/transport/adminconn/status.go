package adminconn

import (
	"context"
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Status returns the state of the cluster. The placement groups of a large cluster come in several
// pages, which are from slightly different times.
func (c *Conn) Status(ctx context.Context) (*ashlar.Status, error) {
	st, paged, err := c.firstPage(ctx, wire.StatusPageMax)
	for page := st; err == nil && paged && len(page.Groups) == wire.StatusPageMax; {
		last := ashlar.PGID(st.Groups[len(st.Groups)-1].ID)
		if page, err = c.status(ctx, &wire.GetStatusPage{After: last, Limit: wire.StatusPageMax}); err != nil {
			return nil, err
		}
		st.Groups = append(st.Groups, page.Groups...)
	}
	return st, err
}

// Summary is Status for callers that do not need the list of placement groups.
func (c *Conn) Summary(ctx context.Context) (*ashlar.Status, error) {
	st, _, err := c.firstPage(ctx, 0)
	return st, err
}

// firstPage returns the status with at most limit groups. If paged is false, it has all groups.
func (c *Conn) firstPage(ctx context.Context, limit uint32) (st *ashlar.Status, paged bool, err error) {
	if c.opts.Status != nil {
		return c.opts.Status, false, nil
	}
	st, err = c.status(ctx, &wire.GetStatusPage{Limit: limit})
	// A leader before 0.9.0 does not know the request. In a session, it fails to decode the operation.
	if !errors.Is(err, ashlar.Unsupported) && !errors.Is(err, ashlar.Corrupt) {
		return st, true, err
	}
	st, err = c.status(ctx, &wire.GetStatus{})
	return st, false, err
}

func (c *Conn) status(ctx context.Context, q wire.Message) (*ashlar.Status, error) {
	var r wire.StatusReply
	if err := c.Do(ctx, q, &r); err != nil {
		return nil, err
	}
	return r.Get()
}
