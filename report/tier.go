package report

// TierStatus describes the cold tier of one pool.
type TierStatus struct {
	Pool string `json:"pool"` // name of the pool
	// State is "on", "flushing" after `tier flush`, "removing" after `tier off`, or "unconfigured" if the pool
	// has encoded data but no settings, as after a restore of older metadata.
	State string `json:"state"`

	Code         string   `json:"code"`          // for example "4+2"
	Labels       []string `json:"labels"`        // of the disks for shards; empty if shards share the pool's disks
	AfterSeconds float64  `json:"after_seconds"` // how long a chunk must be idle before it is encoded
	Compress     bool     `json:"compress"`      // new stripes are compressed with zstd

	Domains         int  `json:"domains"`          // failure domains with disks for shards
	Disks           int  `json:"disks"`            // disks for shards
	SurvivesDomains int  `json:"survives_domains"` // failure domains that can fail at once without a loss of encoded data
	SurvivesDrives  int  `json:"survives_drives"`  // likewise, single drives
	RebuildsDomain  bool `json:"rebuilds_domain"`  // the other domains can take over the shards of a lost one

	UsableBytes uint64 `json:"usable_bytes"` // data that the disks for shards can hold with the code, without compression
	FreeBytes   uint64 `json:"free_bytes"`   // the part of UsableBytes that is still free

	HotBytes     uint64 `json:"hot_bytes"`     // data on replicas, counted once
	ColdBytes    uint64 `json:"cold_bytes"`    // data in stripes, before compression and without parity
	StoredBytes  uint64 `json:"stored_bytes"`  // disk space of the shards
	SavedBytes   uint64 `json:"saved_bytes"`   // disk space that replicas of ColdBytes would need in addition
	BacklogBytes uint64 `json:"backlog_bytes"` // the part of HotBytes that is due for encoding
	RetiredBytes uint64 `json:"retired_bytes"` // disk space of deleted stripes, which is freed when it is needed
	RebuildBytes uint64 `json:"rebuild_bytes"` // shards that have yet to be rebuilt or moved
	// Partial says that some placement groups or disks have not reported yet, so the byte counts are too low.
	Partial bool `json:"partial"`

	Sets ShardSetCounts `json:"sets"` // the shard sets by state
	// Paused says why the tier's work has stopped in some placement groups. It is empty if it has not.
	Paused string `json:"paused,omitempty"`
}

// ShardSetCounts counts the shard sets of a tier. Each set counts once.
type ShardSetCounts struct {
	Open        int `json:"open"`        // all shards are available, and the set takes new stripes
	Closed      int `json:"closed"`      // all shards are available, but a disk is full or the code has changed
	Rebuilding  int `json:"rebuilding"`  // shards are being rebuilt or moved
	Degraded    int `json:"degraded"`    // some shards are unavailable, and reads decode the others
	Unavailable int `json:"unavailable"` // too few shards are available, so reads wait
}

// TierWhy explains the shard sets of one tier that a query selects. A query about placement groups selects all
// sets of their pools.
type TierWhy struct {
	Pool string         `json:"pool"` // name of the pool
	Sets ShardSetCounts `json:"sets"` // the selected sets by state
	// Moves lists the shards that are arriving, leaving or missing. One entry covers all sets with the same move.
	Moves []MoveWhy `json:"moves,omitempty"`
	// Lost is the predicted effect of a loss. It is nil unless the query assumes lost nodes or disks.
	Lost *ShardLossWhy `json:"if_lost,omitempty"`
}

// ShardLossWhy counts the shard sets that an assumed loss would affect. Each is in one of the first four fields.
// A disk that is known to lack some shards of a set counts as if it had none.
type ShardLossWhy struct {
	Gone        int `json:"lose_data"`   // too few shards would remain, so the data would be lost
	Unavailable int `json:"unavailable"` // enough shards would remain, but some are unreachable
	AtRisk      int `json:"at_risk"`     // no shard would be left to spare
	Degraded    int `json:"degraded"`    // a shard would be missing
	// Homeless counts the sets that could not be rebuilt, because the other disks have no safe layout.
	Homeless int `json:"no_room_to_repair"`
}
