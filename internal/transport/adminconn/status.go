package adminconn

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Status returns the state of the cluster. The placement groups of a large cluster come in several
// pages, which are from slightly different times.
func (c *Conn) Status(ctx context.Context) (*report.Status, error) {
	if c.opts.Status != nil {
		return c.opts.Status, nil
	}
	st, err := c.statusPage(ctx, &wire.GetStatusPage{Limit: wire.StatusPageMax})
	for page := st; err == nil && len(page.Groups) == wire.StatusPageMax; {
		last := ashlar.PGID(st.Groups[len(st.Groups)-1].ID)
		if page, err = c.statusPage(ctx, &wire.GetStatusPage{After: last, Limit: wire.StatusPageMax}); err != nil {
			return nil, err
		}
		st.Groups = append(st.Groups, page.Groups...)
	}
	return st, err
}

// Summary is Status for callers that do not need the list of placement groups.
func (c *Conn) Summary(ctx context.Context) (*report.Status, error) {
	if c.opts.Status != nil {
		return c.opts.Status, nil
	}
	return c.statusPage(ctx, &wire.GetStatusPage{})
}

func (c *Conn) statusPage(ctx context.Context, q *wire.GetStatusPage) (*report.Status, error) {
	var r wire.StatusReply
	if err := c.Do(ctx, q, &r); err != nil {
		return nil, err
	}
	return r.Get()
}
