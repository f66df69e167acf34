package metrics

import (
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/report"
)

var (
	tierStates     = []string{admin.TierOn, admin.TierFlushing, admin.TierRemoving, admin.TierUnconfigured}
	shardSetStates = []string{"open", "closed", "rebuilding", "degraded", "unavailable"}

	tierState      = ofCluster.gauge("ashlar_tier_state", "1 for the current state of the pool's cold tier, 0 for the other states"+oneOf(tierStates), "pool", "state")
	tierPaused     = ofCluster.gauge("ashlar_tier_paused", "1 if the tier's work has stopped in some placement groups.", "pool")
	tierPartial    = ofCluster.gauge("ashlar_tier_partial", "1 if some disks or placement groups have not reported, so that the tier's amounts of data may be too low.", "pool")
	tierShardSets  = ofCluster.gauge("ashlar_tier_shard_sets", "Number of the tier's shard sets in each state"+oneOf(shardSetStates), "pool", "state")
	tierUsable     = ofCluster.gauge("ashlar_tier_usable_bytes", "Amount of data that the tier can store with its code, without compression.", "pool")
	tierUsableFree = ofCluster.gauge("ashlar_tier_usable_free_bytes", "Amount of data that the tier can still take, without compression.", "pool")
	tierHot        = ofCluster.gauge("ashlar_tier_hot_bytes", "Amount of the pool's data on replicas, counted once.", "pool")
	tierCold       = ofCluster.gauge("ashlar_tier_cold_bytes", "Amount of encoded data, before compression and without parity.", "pool")
	tierStored     = ofCluster.gauge("ashlar_tier_stored_bytes", "Disk space that the encoded data uses.", "pool")
	tierSaved      = ofCluster.gauge("ashlar_tier_saved_bytes", "Disk space that replicas of the encoded data would need in addition.", "pool")
	tierBacklog    = ofCluster.gauge("ashlar_tier_backlog_bytes", "Amount of replicated data that is due for encoding.", "pool")
	tierRetired    = ofCluster.gauge("ashlar_tier_retired_bytes", "Disk space of deleted stripes, which is freed when it is needed.", "pool")
	tierRebuild    = ofCluster.gauge("ashlar_tier_rebuild_bytes", "Size of the shards that have yet to be rebuilt or moved.", "pool")
)

func (s *scrape) tiers(all []report.TierStatus) {
	for _, t := range all {
		s.state(tierState, tierStates, t.State, t.Pool)
		s.flag(tierPaused, t.Paused != "", t.Pool)
		s.flag(tierPartial, t.Partial, t.Pool)
		for i, n := range []int{t.Sets.Open, t.Sets.Closed, t.Sets.Rebuilding, t.Sets.Degraded, t.Sets.Unavailable} {
			s.add(tierShardSets, float64(n), t.Pool, shardSetStates[i])
		}
		if t.UsableBytes > 0 { // a new leader has no figures yet, which does not mean that the tier is full
			s.count(tierUsable, t.UsableBytes, t.Pool)
			s.count(tierUsableFree, t.FreeBytes, t.Pool)
		}
		s.count(tierHot, t.HotBytes, t.Pool)
		s.count(tierCold, t.ColdBytes, t.Pool)
		s.count(tierStored, t.StoredBytes, t.Pool)
		s.count(tierSaved, t.SavedBytes, t.Pool)
		s.count(tierBacklog, t.BacklogBytes, t.Pool)
		s.count(tierRetired, t.RetiredBytes, t.Pool)
		s.count(tierRebuild, t.RebuildBytes, t.Pool)
	}
}
