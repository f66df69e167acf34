package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// MaxRetentionDays returns the longest retention period that a new object lock can have, in days.
func (c *Conn) MaxRetentionDays(ctx context.Context) (uint32, error) {
	var limit wire.RetentionLimit
	d, err := state.Find(ctx, c, wire.RetentionDocument)
	if err == nil && d.Version != 0 {
		err = state.Decode(d, &limit)
	}
	return cmp.Or(limit.Days, wire.RetentionDaysMax), err
}

// SetMaxRetention limits the retention period of new and extended object locks in all buckets to the
// period of limit, whose Mode is ignored. The default is 100 years. Existing locks do not change.
//
// SetMaxRetention fails with [ashlar.Invalid] if a bucket has a longer default retention.
func (c *Conn) SetMaxRetention(ctx context.Context, limit Retention) error {
	const op = "set the maximum retention"
	days := wire.RetentionDays(limit.Years, limit.Days)
	if days == 0 || max(days, limit.Years, limit.Days) > wire.RetentionDaysMax {
		return ashlar.E(op, ashlar.Invalid, "", errors.New("the period must be from 1 day to 100 years"))
	}
	buckets, err := c.Buckets(ctx)
	if err != nil {
		return err
	}
	for _, b := range buckets {
		if r := b.Retention; 365*r.Years+r.Days > days {
			return cmderr.Hintf(ashlar.E(op, ashlar.Invalid, "", fmt.Errorf("bucket %s has a longer default retention: %v", b.Name, r)),
				"shorten it first with `ashlar bucket set %s --retention MODE:PERIOD`", b.Name)
		}
	}
	return state.Change(ctx, c, wire.RetentionDocument, func(l *wire.RetentionLimit) { l.Days = days })
}
