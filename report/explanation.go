package report

// Explanation describes where replicas are stored and why, according to the leading master. It is
// the result of Conn.Explain in package admin.
type Explanation struct {
	Leader string     `json:"leader"`           // name of the leading master
	Groups []GroupWhy `json:"placement_groups"` // the selected placement groups
	// More is set in a partial reply from the leader. Package admin always returns all groups.
	More bool `json:"more,omitempty"`
	// Disks lists the disks that the query names or that hold a replica of one of the Groups.
	Disks []DiskStatus `json:"disks"`
	// Nodes lists the nodes that the query names or that hold a replica of one of the Groups.
	Nodes []NodeStatus `json:"nodes"`
	// Tiers describes the shard sets that the query selects.
	Tiers []TierWhy `json:"tiers,omitempty"`
	// Rate is the recent throughput of all repair and rebalancing, in bytes per second.
	Rate uint64 `json:"bytes_per_second"`
	// Lost is the predicted effect of a loss. It is nil unless the query assumes lost nodes or
	// disks.
	Lost *LossWhy `json:"if_lost,omitempty"`
}

// GroupWhy is a placement group with the reasons for its state.
type GroupWhy struct {
	GroupStatus        // the current state of the group
	Want        int    `json:"copies_wanted"`   // replicas that the pool requires
	Copies      int    `json:"copies"`          // failure domains with a reachable in-sync replica
	WriteMin    int    `json:"write_min"`       // replicas that must acknowledge a write
	Bytes       uint64 `json:"bytes,omitempty"` // size of each replica, if it was measured
	// Moves lists the replicas that are arriving, leaving or missing.
	Moves []MoveWhy `json:"moves,omitempty"`

	IfLost     string `json:"if_lost,omitempty"`          // State after the assumed loss, or empty
	IfCopies   int    `json:"copies_if_lost,omitempty"`   // Copies after the assumed loss
	IfLosesAll bool   `json:"loses_all_copies,omitempty"` // no in-sync replica would remain
}

// MoveWhy describes a replica that is arriving, leaving or missing.
type MoveWhy struct {
	Disk uint32 `json:"disk"` // a DiskID
	Node string `json:"node"` // name of the disk's node
	// What is the state of the move: "copying", "waiting" (copying has not started), "leaving"
	// (another replica replaces this one) or "missing" (no disk can take the replica).
	What string `json:"what"`
	// Why is the reason for the move: "repair" (another replica was lost), "return" (the disk was
	// offline), "drain", "balance", "replicas" (the pool's number of replicas changed), "labels",
	// "domain" (another replica is in the same failure domain), "lost", "paused" or "room".
	Why  string `json:"why"`
	Text string `json:"text"`                 // What and Why as a sentence
	Left uint64 `json:"bytes_left,omitempty"` // estimate of the bytes to copy
}

// LossWhy predicts the effect of losing nodes and disks on the selected placement groups.
type LossWhy struct {
	Nodes []string `json:"nodes,omitempty"` // nodes that are assumed lost
	Disks []uint32 `json:"disks,omitempty"` // disks that are assumed lost

	Groups  int `json:"groups"`  // selected groups
	Touched int `json:"touched"` // selected groups with a replica on a lost disk

	// Each group in Touched is counted in exactly one of the next six fields.
	Gone        int `json:"lose_all_copies"` // no in-sync replica would remain
	Unavailable int `json:"unavailable"`     // an in-sync replica would remain, but is unreachable
	ReadOnly    int `json:"read_only"`       // fewer replicas than write-min would remain
	AtRisk      int `json:"at_risk"`         // one replica would remain
	Degraded    int `json:"degraded"`        // a replica would be missing
	Whole       int `json:"whole"`           // all required replicas would remain

	// Homeless counts the groups that could not be repaired, because no other disk is suitable.
	Homeless int `json:"no_room_to_repair"`

	// DamagedDisks lists the remaining disks whose damaged blocks or missing files may have no other intact copy
	// afterwards. That data would be lost, whatever the counts above say.
	DamagedDisks []uint32 `json:"lose_data_of_damaged_disks,omitempty"`

	Voters    int  `json:"masters"`        // voting masters
	Left      int  `json:"masters_left"`   // voting masters that would still respond
	Needed    int  `json:"masters_needed"` // size of a quorum
	Majority  bool `json:"majority"`       // a quorum would remain
	HasLeader bool `json:"leader_stays"`   // the current leader would remain
}
