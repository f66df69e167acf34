package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/report"
)

var tierKind = &kind[schema.Tier]{
	kindInfo: kindInfo{name: "tier", stage: Storage},
	nameOf:   func(t *schema.Tier) string { return t.Pool },
	read:     readTiers,
	clean: func(_ context.Context, _ *review, want, _ *schema.Tier) error {
		code, err := admin.ParseTierCode(want.Code)
		want.Code, want.After = code.String(), cmp.Or(want.After, admin.DefaultTierAfter)
		return err
	},
	check: checkTier,
	put: func(ctx context.Context, c *cluster, want, _ *schema.Tier) error {
		return c.conn.SetTier(ctx, want.Pool, want.Options(c.force))
	},
}

// readTiers leaves out the tiers that have no settings or are being removed.
func readTiers(_ context.Context, c *cluster) (all []schema.Tier, _ error) {
	for _, s := range c.status.Tiers {
		if s.State == admin.TierOn || s.State == admin.TierFlushing {
			all = append(all, schema.TierOf(s))
		}
	}
	return all, nil
}

func checkTier(ctx context.Context, r *review, want, have *schema.Tier) error {
	if err := r.needPool(want.Pool); err != nil {
		return err
	}
	if !slices.Contains(admin.TierCodes(), want.Code) {
		return fmt.Errorf("the code %s is not supported; use one of %s", want.Code, strings.Join(admin.TierCodes(), ", "))
	}
	p := r.pools[want.Pool]
	if p == nil {
		live, _ := readPools(ctx, r.live) // it reads only the status
		p = &live[slices.IndexFunc(live, func(p pool) bool { return p.Name == want.Pool })]
	}
	if err := checkLayout(want, p, r.disks, r.live.status.Nodes); err != nil {
		return err
	}
	if s, _ := admin.FindTier(r.live.status, want.Pool); s.State == admin.TierRemoving {
		return r.risky("setting the tier cancels its removal")
	}
	if have != nil && want.Options(false).Code.Parity < have.Options(false).Code.Parity {
		return r.risky(fmt.Sprintf("with the code %s instead of %s, the encoded data survives fewer failures", want.Code, have.Code))
	}
	return nil
}

// checkLayout fails if the pool's replicas or the disks cannot protect the code. The masters make the
// final decision, because only they know which disks share a drive.
func checkLayout(t *schema.Tier, p *pool, disks []report.DiskStatus, nodes []report.NodeStatus) error {
	code := t.Options(false).Code
	if p.Replicas <= code.Parity {
		return fmt.Errorf("the code %v needs a pool with at least %d replicas", code, code.Parity+1)
	}
	holders := *p
	if len(t.Labels) > 0 {
		holders.Labels = t.Labels
	}
	places := 0
	for _, n := range disksByDomain(&holders, disks, nodes) {
		places += min(n, int(code.Parity))
	}
	if shards := int(code.Data + code.Parity); places < shards {
		return fmt.Errorf("the code %v needs %d disks with at most %d in each %s, but only %d qualify", code, shards, code.Parity, p.Domain, places)
	}
	return nil
}

// checkReplicasForTier fails if a pool would get too few replicas for its present tier. Pools change before tiers do.
func (r *review) checkReplicasForTier(want *pool) error {
	s, _ := admin.FindTier(r.live.status, want.Name)
	if code := admin.TierOptionsOf(s).Code; want.Replicas <= code.Parity {
		return fmt.Errorf("the pool's cold tier has the code %v, which needs %d replicas; change or remove the tier first", code, code.Parity+1)
	}
	return nil
}

// fitTier adapts the tier of a pool to the disks, or removes it from the file.
func (f *File) fitTier(p *pool, disks []report.DiskStatus, nodes []report.NodeStatus) (notes []string) {
	f.items[tierKind.name] = slices.DeleteFunc(f.items[tierKind.name], func(raw rawItem) bool {
		t, _ := tierKind.decode(raw, nil) // Parse has checked the item
		if t.Pool != p.Name {
			return false
		}
		err := checkLayout(t, p, disks, nodes)
		if err == nil {
			return false
		}
		if checkLayout(&schema.Tier{Code: t.Code}, p, disks, nodes) == nil {
			notes = append(notes, fmt.Sprintf("the cold tier of pool %s uses the pool's disks, because too few have the labels %q", p.Name, t.Labels))
			delete(raw, "labels")
			return false
		}
		notes = append(notes, fmt.Sprintf("pool %s gets no cold tier, because %v", p.Name, err))
		return true
	})
	return notes
}
