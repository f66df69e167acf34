package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// DefaultTierAfter is the default of TierOptions.After.
const DefaultTierAfter = 24 * time.Hour

// The values of [report.TierStatus.State].
const (
	TierOn           = "on"
	TierFlushing     = "flushing"
	TierRemoving     = "removing"
	TierUnconfigured = "unconfigured"
)

// TierCode is an erasure code. A chunk is split into Data shards, and Parity further shards are
// calculated. The chunk survives the loss of any Parity shards. If Data is 1, each shard is a full copy.
type TierCode struct{ Data, Parity uint8 }

// TierCodes returns the codes that the masters of this release accept.
func TierCodes() []string { return []string{"2+1", "4+2", "8+2", "1+1", "1+2"} }

// ParseTierCode parses a code such as "4+2". It ignores spaces around the numbers, and fails with [ashlar.Invalid].
func ParseTierCode(text string) (TierCode, error) {
	left, right, _ := strings.Cut(text, "+")
	data, dataErr := strconv.ParseUint(strings.TrimSpace(left), 10, 8)
	parity, parityErr := strconv.ParseUint(strings.TrimSpace(right), 10, 8)
	code := TierCode{uint8(data), uint8(parity)}
	if err := cmp.Or(dataErr, parityErr); errors.Is(err, strconv.ErrSyntax) {
		return TierCode{}, invalidCode(text, "write the numbers of data and parity shards with a plus sign, such as 4+2")
	}
	if !wire.Code(code).Valid() {
		return TierCode{}, invalidCode(text, fmt.Sprintf("a code needs a data shard and a parity shard, and has at most %d shards, such as 4+2", wire.ShardsMax))
	}
	return code, nil
}

func invalidCode(text, rule string) error {
	return ashlar.E("code", ashlar.Invalid, text, errors.New(rule))
}

// String returns the code in the form that [ParseTierCode] reads.
func (c TierCode) String() string { return wire.Code(c).String() }

// Overhead returns the disk space of encoded data as a multiple of its size, without compression.
func (c TierCode) Overhead() float64 { return float64(wire.Code(c).Shards()) / float64(c.Data) }

// TierOptions has all settings of a pool's cold tier.
type TierOptions struct {
	// Code is required. The pool needs at least Code.Parity+1 replicas.
	Code TierCode
	// Labels restricts the shards to the disks that have all these labels. Without labels, the shards
	// share the pool's disks.
	Labels []string
	// After is how long a chunk must be idle before it is encoded, from a second to a year. Zero
	// selects [DefaultTierAfter].
	After time.Duration
	// Compress makes the tier compress new stripes with zstd.
	Compress bool
	// Force allows a change after which idle data survives fewer failures than with the pool's present
	// replicas or tier. It is not stored.
	Force bool
}

// TierOptionsOf returns the settings of a tier. They are zero if it is [TierUnconfigured], or was before its removal.
func TierOptionsOf(t report.TierStatus) TierOptions {
	code, err := ParseTierCode(t.Code)
	if err != nil || t.State == TierUnconfigured || t.State == TierRemoving && t.AfterSeconds == 0 {
		return TierOptions{}
	}
	after := time.Duration(t.AfterSeconds * float64(time.Second)).Round(time.Millisecond)
	return TierOptions{Code: code, Labels: t.Labels, After: after, Compress: t.Compress}
}

// FindTier returns the tier of a pool from st. It fails with [ashlar.NotExist] if there is no such
// pool, or if the pool has no tier.
func FindTier(st *report.Status, pool string) (report.TierStatus, error) {
	if i := slices.IndexFunc(st.Tiers, func(t report.TierStatus) bool { return t.Pool == pool }); i >= 0 {
		return st.Tiers[i], nil
	}
	if !slices.ContainsFunc(st.Pools, func(p report.PoolStatus) bool { return p.Name == pool }) {
		return report.TierStatus{}, cmderr.Hintf(ashlar.E("pool", ashlar.NotExist, pool, nil), "run `ashlar pool list` to see the pools")
	}
	return report.TierStatus{}, cmderr.Hintf(ashlar.E("pool", ashlar.NotExist, pool, errors.New("the pool has no cold tier")),
		"to give it one, see `ashlar tier set --help`")
}

// SetTier gives a pool a cold tier, or replaces all settings of its tier. It also cancels a
// [Conn.RemoveTier] that has not finished. The masters refuse a code that the pool's replicas or the
// disks cannot protect. SetTier fails with [ashlar.NoSpace] if the encoded data would not fit, and with
// [ashlar.Invalid] if it needs [TierOptions.Force].
func (c *Conn) SetTier(ctx context.Context, pool string, o TierOptions) error {
	if _, err := ParseTierCode(o.Code.String()); err != nil {
		return err
	}
	if err := checkName("label", o.Labels...); err != nil {
		return err
	}
	after := cmp.Or(o.After, DefaultTierAfter)
	if after < wire.IntervalMin || after > wire.IntervalMax {
		return ashlar.E("set tier", ashlar.Invalid, pool, errors.New("the idle time must be between a second and a year"))
	}
	m := wire.SetTier{Pool: pool, Code: wire.Code(o.Code), Labels: o.Labels, AfterMs: uint64(after.Milliseconds()), Compress: o.Compress}
	if o.Force {
		return c.changeTier(ctx, &wire.ForceTier{SetTier: m})
	}
	return confirmable(c.changeTier(ctx, &m))
}

// FlushTier starts encoding a pool's chunks regardless of their age. Small chunks stay replicated.
// It fails with [ashlar.NoSpace] if the tier's disks cannot hold the data. Use [Conn.WaitTierFlushed] to wait for the end.
func (c *Conn) FlushTier(ctx context.Context, pool string) error {
	return c.changeTier(ctx, &wire.FlushTier{Pool: pool})
}

// RemoveTier starts returning a pool's encoded data to its replicas. It fails with [ashlar.NoSpace] if
// they cannot hold the data. The tier disappears when no shard is left. Use [Conn.WaitTierRemoved] to wait for that.
func (c *Conn) RemoveTier(ctx context.Context, pool string) error {
	return c.changeTier(ctx, &wire.RemoveTier{Pool: pool})
}

// tierReportWait is how long a change of a tier waits for the reports that a new leader or primary lacks.
const tierReportWait = 10 * time.Second

func (c *Conn) changeTier(ctx context.Context, request wire.Message) error {
	deadline := time.Now().Add(tierReportWait)
	for {
		err := c.wire().Do(ctx, request, nil)
		if !errors.Is(err, ashlar.Busy) || time.Now().After(deadline) || !clock.Sleep(ctx, clock.Real, time.Second) {
			return err
		}
	}
}

// TierProgress is called with the tier's status each time that a wait for the tier continues.
type TierProgress func(report.TierStatus)

// WaitTierFlushed waits until the pool's tier is no longer flushing. If ctx ends first, it returns
// ctx.Err(). It fails with [ashlar.Conflict] if the tier is being removed, and with [ashlar.NotExist]
// if there is none. The progress function may be nil.
func (c *Conn) WaitTierFlushed(ctx context.Context, pool string, progress TierProgress) error {
	tier, err := c.waitTier(ctx, pool, TierFlushing, progress)
	if err == nil && tier.State != TierOn {
		return tierChanged("flush tier", tier)
	}
	return err
}

// WaitTierRemoved waits until the pool has no tier. If ctx ends first, it returns ctx.Err(). It fails
// with [ashlar.Conflict] if the tier is not being removed. The progress function may be nil.
func (c *Conn) WaitTierRemoved(ctx context.Context, pool string, progress TierProgress) error {
	tier, err := c.waitTier(ctx, pool, TierRemoving, progress)
	switch {
	case errors.Is(err, ashlar.NotExist):
		return nil
	case err == nil:
		return tierChanged("remove tier", tier)
	}
	return err
}

// waitTier waits until a tier has left a state, and returns its status.
func (c *Conn) waitTier(ctx context.Context, pool, state string, progress TierProgress) (tier report.TierStatus, err error) {
	_, err = c.WaitStatus(ctx, func(st *report.Status) (done bool, err error) {
		if tier, err = FindTier(st, pool); err != nil || tier.State != state {
			return true, err
		}
		if progress != nil {
			progress(tier)
		}
		return false, nil
	})
	return tier, err
}

func tierChanged(op string, tier report.TierStatus) error {
	return cmderr.Hintf(ashlar.E(op, ashlar.Conflict, tier.Pool, fmt.Errorf("the tier's state has changed to %q", tier.State)),
		"`ashlar events` shows who changed the tier")
}
