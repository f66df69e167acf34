package siteconfig

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

type tier struct {
	Pool     string        `json:"pool"`
	Code     string        `json:"code"`
	Labels   []string      `json:"labels"`
	After    time.Duration `json:"after"`
	Compress bool          `json:"compress"`
}

var tierKind = &kind[tier]{
	kindInfo: kindInfo{name: "tier", stage: Storage, required: []string{"pool", "code"}, kept: []string{"after"}},
	nameOf:   func(t *tier) string { return t.Pool },
	read:     readTiers,
	clean: func(_ context.Context, _ *review, want, _ *tier) error {
		code, err := admin.ParseTierCode(want.Code)
		want.Code, want.After = code.String(), cmp.Or(want.After, admin.DefaultTierAfter)
		return err
	},
	check: checkTier,
	put: func(ctx context.Context, c *cluster, want, _ *tier) error {
		return c.conn.SetTier(ctx, want.Pool, admin.TierOptions{Code: want.code(), Labels: want.Labels, After: want.After, Compress: want.Compress, Force: c.force})
	},
}

// code returns the zero value if the code is invalid.
func (t *tier) code() admin.TierCode {
	code, _ := admin.ParseTierCode(t.Code)
	return code
}

// readTiers leaves out the tiers that have no settings or are being removed.
func readTiers(_ context.Context, c *cluster) (all []tier, _ error) {
	for _, s := range c.status.Tiers {
		if s.State == admin.TierOn || s.State == admin.TierFlushing {
			all = append(all, tier{s.Pool, s.Code, s.Labels, fromSeconds(s.AfterSeconds), s.Compress})
		}
	}
	return all, nil
}

func checkTier(ctx context.Context, r *review, want, have *tier) error {
	err := cmp.Or(r.needPool(want.Pool), r.needUpgrade("a cold tier"), checkNames("label", want.Labels...), checkInterval("after", want.After))
	if err != nil {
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
	if err := want.checkLayout(p, r.disks, r.live.status.Nodes); err != nil {
		return err
	}
	if s, _ := admin.FindTier(r.live.status, want.Pool); s.State == admin.TierRemoving {
		return r.risky("setting the tier cancels its removal")
	}
	if have != nil && want.code().Parity < have.code().Parity {
		return r.risky(fmt.Sprintf("with the code %s instead of %s, the encoded data survives fewer failures", want.Code, have.Code))
	}
	return nil
}

// checkLayout fails if the pool's replicas or the disks cannot protect the code. The masters make the
// final decision, because only they know which disks share a drive.
func (t *tier) checkLayout(p *pool, disks []ashlar.DiskStatus, nodes []ashlar.NodeStatus) error {
	code := t.code()
	if p.Replicas <= code.Parity {
		return fmt.Errorf("the code %v needs a pool with at least %d replicas", code, code.Parity+1)
	}
	holders := &pool{Domain: p.Domain, Labels: p.Labels}
	if len(t.Labels) > 0 {
		holders.Labels = t.Labels
	}
	places := 0
	for _, n := range disksByDomain(holders, disks, nodes) {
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
func (f *File) fitTier(p *pool, disks []ashlar.DiskStatus, nodes []ashlar.NodeStatus) (notes []string) {
	f.items[tierKind.name] = slices.DeleteFunc(f.items[tierKind.name], func(raw rawItem) bool {
		t, _ := tierKind.decode(raw, nil) // Parse has checked the item
		if t.Pool != p.Name {
			return false
		}
		err := t.checkLayout(p, disks, nodes)
		if err == nil {
			return false
		}
		if unlabeled := (&tier{Code: t.Code}); unlabeled.checkLayout(p, disks, nodes) == nil {
			notes = append(notes, fmt.Sprintf("the cold tier of pool %s uses the pool's disks, because too few have the labels %q", p.Name, t.Labels))
			delete(raw, "labels")
			return false
		}
		notes = append(notes, fmt.Sprintf("pool %s gets no cold tier, because %v", p.Name, err))
		return true
	})
	return notes
}
