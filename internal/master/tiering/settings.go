package tiering

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// codes are the codes that an administrator can choose.
var codes = []wire.Code{{Data: 2, Parity: 1}, {Data: 4, Parity: 2}, {Data: 8, Parity: 2}, {Data: 1, Parity: 1}, {Data: 1, Parity: 2}}

// afterMax is the longest idle time that a tier can require.
const afterMax = 100 * 365 * 24 * time.Hour

func refuse(op string, kind ashlar.Kind, pool, format string, args ...any) error {
	return ashlar.E(op, kind, pool, fmt.Errorf(format, args...))
}

// findPool returns the pool with a name.
func findPool(v *placement.View, op, name string) (*placement.Pool, error) {
	i := slices.IndexFunc(v.Pools, func(p *placement.Pool) bool { return p.Name == name })
	if i < 0 {
		return nil, ashlar.E(op, ashlar.NotExist, name, errors.New("there is no such pool; `ashlar pool list` shows the pools"))
	}
	return v.Pools[i], nil
}

// Store writes the settings of a tier with a new revision.
func Store(tx key.Tx, now int64, t placement.Tier) {
	t.Revision = max(t.Revision+1, uint64(now))
	key.Store(tx, key.Tier(t.Pool), &t)
}

// Change returns the settings that a request leads to, or the reason to refuse it. force allows less redundancy.
func (c *Cluster) Change(m *wire.SetTier, force bool) (placement.Tier, error) {
	next, err := Set(c.v, m)
	if err == nil {
		err = c.checkSpace(&next)
	}
	if err == nil && !force {
		err = c.checkRedundancy(&next)
	}
	return next, err
}

// Set is the part of Change that checks the layout.
func Set(v *placement.View, m *wire.SetTier) (placement.Tier, error) {
	const op = "set the tier of pool"
	p, err := findPool(v, op, m.Pool)
	if err != nil {
		return placement.Tier{}, err
	}
	next := placement.Tier{Pool: p.ID, Code: m.Code, Labels: m.Labels, AfterMs: m.AfterMs, Compress: m.Compress}
	replicas, old := int(m.Code.Parity)+1, v.Tiers[p.ID]
	if old != nil {
		next.Revision = old.Revision
	}
	switch {
	case !slices.Contains(codes, m.Code):
		return next, refuse(op, ashlar.Invalid, m.Pool, "code %v is not supported; use 2+1, 4+2, 8+2, 1+1 or 1+2", m.Code)
	case len(m.Labels) > wire.LabelsMax:
		return next, refuse(op, ashlar.Invalid, m.Pool, "a tier can have at most %d labels", wire.LabelsMax)
	case m.AfterMs > uint64(afterMax.Milliseconds()):
		return next, refuse(op, ashlar.Invalid, m.Pool, "the idle time must be at most 100 years")
	case int(p.Replicas) < replicas:
		return next, refuse(op, ashlar.Invalid, m.Pool, "code %v needs %d replicas, which protect the references to the stripes, but the pool has %d; "+
			"first run `ashlar pool set %s --replicas %[2]d`", m.Code, replicas, p.Replicas, p.Name)
	case old.Encodes() && old.Code == m.Code && slices.Equal(old.Labels, m.Labels):
		return next, nil // the layout does not change, so disks may be down
	}
	shards := shardPool(p, m.Labels)
	if drives := v.Drives(shards, nil); !drives.Fit(m.Code) {
		return next, refuse(op, ashlar.Invalid, m.Pool, "%s; add disks%s", placement.NoLayout(shards, drives, m.Code), otherCode(drives))
	}
	if n := v.UsableDomains(p, p.Domain); n < replicas {
		return next, refuse(op, ashlar.Invalid, m.Pool, "code %v needs %d replicas, but the pool's disks in service can store only %d; add disks in another %v first",
			m.Code, replicas, n, p.Domain)
	}
	return next, v.CheckShardDisks(op, v.ShardPool(p), shards)
}

// checkRedundancy refuses settings with which the idle data of a pool would survive fewer failures than it does now.
func (c *Cluster) checkRedundancy(next *placement.Tier) error {
	stored := c.v.Pool(next.Pool)
	// Replicas survive as much as a code with one data shard.
	old, from := wire.Code{Data: 1, Parity: stored.Replicas - 1}, stored
	if p := c.pools[next.Pool]; p != nil && p.code().Valid() {
		old, from = p.code(), p.Pool
	} else if !c.hasData(stored) {
		return nil
	}
	fewer := func(what string, before, after int) error {
		return refuse("set the tier of pool", ashlar.Invalid, stored.Name,
			"the number of %ss that the pool's idle data can lose at once would drop from %d to %d"+wire.NeedsForce, what, before, after)
	}
	if next.Code.Parity < old.Parity {
		return fewer("drive", int(old.Parity), int(next.Code.Parity))
	}
	oldDrives, drives := c.v.InstalledDrives(from), c.v.InstalledDrives(shardPool(stored, next.Labels))
	if !oldDrives.Fit(old) || !drives.Fit(next.Code) {
		return nil
	}
	if before, after := survives(old, evenSpread(oldDrives, old)), survives(next.Code, evenSpread(drives, next.Code)); after < before {
		return fewer(stored.Domain.String(), before, after)
	}
	return nil
}

// hasData reports whether a pool may have a chunk that a tier would encode.
func (c *Cluster) hasData(p *placement.Pool) bool {
	return c.f.Size != nil && slices.ContainsFunc(c.v.Groups, func(g *placement.Group) bool {
		bytes, _ := c.f.Size(g.ID)
		return g.Pool == p.ID && bytes >= ashlar.RegionSize
	})
}

// shardPool returns a copy of a pool with the labels of the disks that a tier's labels select.
func shardPool(p *placement.Pool, labels []string) *placement.Pool {
	shards := *p
	if len(labels) > 0 {
		shards.Labels = labels
	}
	return &shards
}

// otherCode suggests the most efficient code that fits some drives.
func otherCode(drives placement.Drives) string {
	var best wire.Code
	for _, code := range codes {
		if drives.Fit(code) && code.Data > best.Data {
			best = code
		}
	}
	if !best.Valid() {
		return ""
	}
	return ", or use --code " + best.String()
}

// Flush returns the settings that a flush leads to, or the reason to refuse it.
func (c *Cluster) Flush(m *wire.FlushTier) (placement.Tier, error) {
	const op = "flush the tier of pool"
	v, name := c.v, m.Pool
	p, err := findPool(v, op, name)
	if err != nil {
		return placement.Tier{}, err
	}
	if !v.Tiers[p.ID].Encodes() {
		return placement.Tier{}, refuse(op, ashlar.NotExist, name, "the pool has no tier that encodes data; to add one, run `ashlar tier set %s`", name)
	}
	t := *v.Tiers[p.ID]
	t.Flush = true
	return t, c.checkFlushSpace(op, c.pools[p.ID])
}

// Remove returns the settings that a removal leads to, or the reason to refuse it.
func (c *Cluster) Remove(m *wire.RemoveTier) (placement.Tier, error) {
	const op = "remove the tier of pool"
	name := m.Pool
	stored, err := findPool(c.v, op, name)
	if err != nil {
		return placement.Tier{}, err
	}
	p, t := c.pools[stored.ID], placement.Tier{Pool: stored.ID}
	if p == nil {
		return t, refuse(op, ashlar.NotExist, name, "the pool has no tier")
	}
	if p.tier != nil {
		t = *p.tier
	}
	if !t.Removing && len(p.sets) > 0 {
		err = c.checkRecallSpace(op, p)
	}
	t.Removing, t.Flush = true, false
	return t, err
}

// FirstEpoch returns an epoch above all epochs of earlier terms. A metadata restore never repeats a term (I-12).
func FirstEpoch(term uint64) ashlar.Epoch { return ashlar.Epoch(term << 32) }

// Restore prepares older records for a new history that begins with a term. Any disk may have changed its role
// in the lost history. So no release stays valid, and no earlier report can match an epoch or a revision.
func Restore(tx key.Tx, now int64, term uint64) error {
	v, err := placement.Load(tx)
	if err != nil {
		return err
	}
	for _, p := range v.Pools {
		if t := v.Tiers[p.ID]; t != nil {
			Store(tx, now, *t)
		}
	}
	for _, s := range v.Sets {
		for i, h := range s.Holders {
			if h.Role == wire.HolderReleased {
				makeSource(s, i)
			}
		}
		s.Epoch, s.Changed, s.Unsettled = max(s.Epoch+1, FirstEpoch(term)), now, true
		key.Store(tx, key.ShardSet(s.ID), s)
	}
	return nil
}
