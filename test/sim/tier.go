package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// The pools have cold tiers that encode every chunk after one second. During the faults, the administrator flushes,
// changes and removes them. Damage also hits the shards. At the end, every referenced stripe must be whole, and no other
// shard may be left.
const (
	withTier = "tier"

	// tierChanges is the number of changes during the faults.
	tierChanges = 3
)

// shrinkTier has chunks of two blocks encoded, because the workloads write little to each chunk. The last block can stay on the replicas.
func (conf *Config) shrinkTier() {
	rng := newRand(conf.Seed, withTier+" limits")
	conf.Tables.StripeRetention = []time.Duration{time.Nanosecond, 3 * time.Second}[rng.IntN(2)]
	conf.Tables.StripeMin, conf.Tables.StripeAudit = 2*ashlar.BlockSize, 10*time.Second
}

// tierPools returns the pools that get a tier.
func (conf *Config) tierPools() []string {
	if conf.has(withPools) {
		return []string{"default", secondPool}
	}
	return []string{"default"}
}

// drawTiers returns settings with all codes, in the order in which to try them. The masters refuse those that do not fit.
func drawTiers(d dice, pool string) (choices []*wire.SetTier) {
	compress := d.IntN(2) == 0
	codes := []wire.Code{{Data: 8, Parity: 2}, {Data: 4, Parity: 2}, {Data: 2, Parity: 1}, {Data: 1, Parity: 2}, {Data: 1, Parity: 1}}
	if d.IntN(3) == 0 {
		d.Shuffle(len(codes), func(i, j int) { codes[i], codes[j] = codes[j], codes[i] })
	}
	for _, code := range codes {
		choices = append(choices, &wire.SetTier{Pool: pool, Code: code, AfterMs: 1000, Compress: compress})
	}
	return choices
}

func (r *run) setTier(choices []*wire.SetTier) (err error) {
	for _, m := range choices {
		if m.Pool == "default" && int(m.Code.Parity) >= int(r.c.conf.Replicas) { // a fault raises the replicas only for a while
			continue
		}
		if err = r.administer(&wire.ForceTier{SetTier: *m}); err == nil {
			r.c.trace.add("tier %+v", *m)
			return nil
		}
	}
	return err
}

// startTiers sets the tiers, and changes them during the faults. In a run with an upgrade, it begins after that.
func (r *run) startTiers() error {
	conf := &r.c.conf
	if !conf.has(withTier) {
		return nil
	}
	d := conf.dice(withTier)
	for _, pool := range conf.tierPools() {
		if err := r.setTier(drawTiers(d, pool)); err != nil {
			return fmt.Errorf("set the tier of pool %s: %w", pool, err)
		}
	}
	for range tierChanges {
		at, pool, kind := d.at(), d.oneOf(conf.tierPools()...), d.oneOf("flush", "flush", "set", "set", "off")
		choices, pause := drawTiers(d, pool), d.length()
		r.ends.Go(func() {
			time.Sleep(at)
			switch kind {
			case "flush":
				r.c.trace.add("flush tier %s: %v", pool, r.administer(&wire.FlushTier{Pool: pool}))
			case "off":
				r.c.trace.add("remove tier %s: %v", pool, r.administer(&wire.RemoveTier{Pool: pool}))
				time.Sleep(pause)
				fallthrough
			default:
				r.c.trace.add("set tier %s: %v", pool, r.setTier(choices))
			}
		})
	}
	return nil
}

// addDiskForShards follows the advice for a code that no longer fits, because a disk has moved out of a machine.
func (r *run) addDiskForShards(m *Machine) error {
	if !r.c.conf.has(withTier) {
		return nil
	}
	time.Sleep(operatorDelay)
	st, err := r.status()
	if err != nil || !slices.ContainsFunc(st.Problems, func(p report.Problem) bool {
		return p.Kind == wire.ProblemShardsMisplaced && strings.Contains(p.Next, "disk add")
	}) {
		return err
	}
	return r.addDisk(Fault{}, m)
}

// endTiers checks the shards of the idle cluster. In a third of the runs it then removes the tiers.
func (r *run) endTiers() error {
	if !r.c.conf.has(withTier) {
		return nil
	}
	if err := eventually(repairTimeout, func() (err error) { r.c.stripes, err = r.checkShards(); return err }); err != nil {
		return fmt.Errorf("at the end: %w", err)
	}
	// Unreadable blocks cannot return to the replicas.
	if newRand(r.c.conf.Seed, withTier+" end").IntN(3) > 0 || exLastCopyDestroyed.applies(r.c.survival.AnyDestroyed()) {
		return nil
	}
	if err := eventually(repairTimeout, r.removeTiers); err != nil {
		return fmt.Errorf("remove the tiers: %w", err)
	}
	return errors.Join(r.readItems(), r.scrub())
}

// awaitWholeStripes waits for the audits to replace the stripes that a scrub could not repair.
func (r *run) awaitWholeStripes() error {
	if !r.c.conf.has(withTier) {
		return nil
	}
	return eventually(repairTimeout, func() error {
		shards := r.c.survival.OpenShards()
		files, err := shards.List()
		for _, e := range files {
			if e.RetiredAt == 0 && !shards.IsWhole(e.Stripe) && !exLastCopyDestroyed.applies(r.c.survival.DestroyedInGroup(e.Stripe.Group)) {
				time.Sleep(time.Second)
				return fmt.Errorf("after the last scrub, %v stays damaged", e.Stripe)
			}
		}
		return err
	})
}

// checkShards compares the shards on the disks with the references in the chunk files. It returns the number of stripes.
func (r *run) checkShards() (int, error) {
	time.Sleep(time.Second)
	st, err := r.status()
	if err != nil {
		return 0, err
	}
	backlog := func(t report.TierStatus) bool { return t.BacklogBytes > 0 && t.Sets.Open > 0 }
	if slices.ContainsFunc(st.Tiers, backlog) && !exLastCopyDestroyed.applies(r.c.survival.AnyDestroyed()) {
		return 0, fmt.Errorf("the encoding does not end: %+v", st.Tiers)
	}
	referenced := map[wire.StripeID]bool{}
	for d, groups := range r.inSyncGroups(st) {
		ids, err := r.c.survival.References(d, func(g ashlar.PGID) bool { return groups[g] })
		if err != nil {
			return 0, err
		}
		for _, id := range ids {
			referenced[id] = true
		}
	}
	shards := r.c.survival.OpenShards()
	files, err := shards.List()
	if err != nil {
		return 0, err
	}
	slices.SortFunc(files, func(a, b wire.ShardEntry) int { return a.Stripe.Compare(b.Stripe) })
	count := map[wire.StripeID]int{}
	for _, e := range files {
		count[e.Stripe]++
		// A group with unreadable blocks deletes no stripe.
		if (!referenced[e.Stripe] || e.RetiredAt != 0) && !exLastCopyDestroyed.applies(r.c.survival.DestroyedInGroup(e.Stripe.Group)) {
			return 0, fmt.Errorf("shard %d of %v is left, retired at %d, referenced: %v; tiers %+v", e.Position, e.Stripe, e.RetiredAt, referenced[e.Stripe], st.Tiers)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(referenced), wire.StripeID.Compare) {
		if (count[id] != id.Code.Shards() || !shards.IsWhole(id)) && !exLastCopyDestroyed.applies(r.c.survival.DestroyedInGroup(id.Group)) {
			return 0, fmt.Errorf("%v has %d shard files for the code %v, whole: %v; tiers %+v", id, count[id], id.Code, shards.IsWhole(id), st.Tiers)
		}
	}
	for d, groups := range r.inSyncGroups(st) { // an audit rewrites the damaged references that the scrub has found
		err = errors.Join(err, r.c.survival.CheckRepaired(d, groups))
	}
	return len(referenced), err
}

// removeTiers returns nil when no tier, shard, reference or feature flag is left.
func (r *run) removeTiers() error {
	time.Sleep(time.Second)
	st, err := r.status()
	if err != nil {
		return err
	}
	for _, t := range st.Tiers {
		if t.State != "removing" {
			err = errors.Join(err, r.administer(&wire.RemoveTier{Pool: t.Pool}))
		} else if strings.Contains(t.Paused, "out of service") { // follow the advice
			err = errors.Join(err, r.removeDisksAgain(r.reappeared))
		}
	}
	if len(st.Tiers) > 0 {
		return errors.Join(err, fmt.Errorf("the tiers %+v are left", st.Tiers))
	}
	if stripes, err := r.checkShards(); err != nil || stripes > 0 {
		return errors.Join(err, fmt.Errorf("%d stripes are referenced", stripes))
	}
	for d := range r.inSyncGroups(st) {
		id, err := chunkstore.ReadDiskIdentity(d.mem, d.path)
		if err != nil {
			return err
		}
		id.Owner-- // the disk is open
		if groups, err := chunkstore.ReadDiskGroups(d.mem, d.path, id); err != nil || groups.Stripes {
			return errors.Join(err, fmt.Errorf("%v still has the feature flag for stripes", d))
		}
	}
	return nil
}
