package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Usage reports what uses the space. It returns the leader's latest figures within a second, and has
// the leader measure again in the background if they are old. Check the report's State and Age.
// It needs an administrator's rights.
func (c *Conn) Usage(ctx context.Context, q report.UsageQuery) (*report.Usage, error) {
	return c.usage(ctx, q, false, nil)
}

// MeasureUsage is [Conn.Usage] with complete figures that were measured after the call. It calls
// progress, unless that is nil, about once a second.
func (c *Conn) MeasureUsage(ctx context.Context, q report.UsageQuery, progress func(percent int)) (*report.Usage, error) {
	return c.usage(ctx, q, true, progress)
}

func (c *Conn) usage(ctx context.Context, q report.UsageQuery, refresh bool, progress func(int)) (*report.Usage, error) {
	switch {
	case q.Limit < 0 || q.Limit > report.UsageEntriesMax:
		return nil, ashlar.E("usage", ashlar.Invalid, "", fmt.Errorf("the limit must be between 0 and %d", report.UsageEntriesMax))
	case max(len(q.Volume), len(q.Pool)) > ashlar.NameMax || len(q.Path) > ashlar.PathMax:
		return nil, ashlar.E("usage", ashlar.NameTooLong, "", nil)
	}
	m := &wire.GetPoolUsage{Pool: q.Pool}
	m.GetUsage = wire.GetUsage{By: string(cmp.Or(q.By, report.UsageByDirectory)), Volume: q.Volume, Path: q.Path, Limit: uint32(q.Limit), Refresh: refresh}
	var request wire.Message = m
	if q.Pool == "" {
		request = &m.GetUsage
	}
	for {
		var reply wire.UsageReply
		if err := c.wire().Call(ctx, request, &reply); err != nil {
			return nil, err
		}
		u := new(report.Usage)
		if err := json.Unmarshal(reply.JSON, u); err != nil {
			return nil, ashlar.E("usage", ashlar.Corrupt, "", err)
		}
		if reply.Await == 0 {
			return u, nil
		}
		if m.Refresh, m.Await = false, reply.Await; progress != nil {
			progress(u.Percent)
		}
	}
}
