package tiering

import (
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// state is the state of a set. See report.ShardSetCounts.
type state uint8

const (
	stateOpen state = iota
	stateClosed
	stateRebuilding
	stateDegraded
	stateUnavailable
)

func countState(c *report.ShardSetCounts, s state) {
	*[]*int{&c.Open, &c.Closed, &c.Rebuilding, &c.Degraded, &c.Unavailable}[s]++
}

// Health is the status of one tier, with the details of its problems.
type Health struct {
	report.TierStatus
	Pool *placement.Pool // it hides the name in TierStatus

	// Unavailable sets have too few shards in service. Degraded sets lack some shards, and LastShards of them
	// have none to spare. TooFewShards of those may have stripes that cannot be read.
	Unavailable, Degraded    Trouble
	LastShards, TooFewShards int
	// Unchecked says that some disks may lack shards of which the leader does not know yet.
	Unchecked bool
	// Blocked counts the shards that cannot be rebuilt, in sets that are otherwise available.
	Blocked uint64
	// Unsafe counts the sets with too many shards on a drive or in a failure domain.
	Unsafe Trouble

	// Pause is the most common reason why groups have paused, and PausedGroups their number.
	Pause        wire.TierPause
	PausedGroups int
	// NoLayout says why the disks in service have no safe layout for the tier's code, or is empty.
	NoLayout string
	// Retaining lists the groups that have stripes, but delete none because a replica is not in sync.
	Retaining []ashlar.PGID
	// Awaited lists the disks for which the tier's removal waits, after all data has returned to the replicas.
	Awaited []ashlar.DiskID
	// AwaitsForget says that it waits for `lost forget` instead.
	AwaitsForget bool
}

// Trouble describes the sets of a tier that have the same problem.
type Trouble struct {
	Sets int
	// Absent lists their holders that are out of service.
	Absent []ashlar.DiskID
	// Stuck says that one of them needs a new member, and no disk is suitable.
	Stuck bool
	// Waiting says that one of them has a member that is out of service, and is not replaced yet.
	Waiting bool
}

func (c *Cluster) recordTrouble(t *Trouble, p *pool, s *placement.ShardSet) {
	t.Sets++
	for _, h := range s.Holders {
		if c.exists(h.Disk) && !c.v.Serves(h.Disk) && !slices.Contains(t.Absent, h.Disk) {
			t.Absent = append(t.Absent, h.Disk)
		}
		t.Waiting = t.Waiting || h.IsMember() && c.exists(h.Disk) && !c.v.Serves(h.Disk)
	}
	slices.Sort(t.Absent)
	misplaced := c.misplaced(p, s)
	for position := uint8(0); int(position) < s.Code.Shards() && !t.Stuck; position++ {
		t.Stuck = c.cause(p, s, position, misplaced) != causeNone && !c.hasDestination(p, s, position)
	}
}

// hasDestination reports whether any disk could become the member of a position.
func (c *Cluster) hasDestination(p *pool, s *placement.ShardSet, position uint8) bool {
	others, bytes := c.others(p, s, position), c.positionBytes(s)
	for id := range c.v.Disks {
		if c.accepts(p, s, others, id, bytes) {
			return true
		}
	}
	return c.returningSource(p, s, position, causeNoMember) >= 0
}

// state returns the state of a set.
func (c *Cluster) state(p *pool, s *placement.ShardSet) state {
	if c.isObsolete(s) {
		return stateClosed
	}
	if c.available(s) < int(s.Code.Data) {
		return stateUnavailable
	}
	state := stateClosed
	if c.isOpen(p, s) {
		state = stateOpen
	}
	for position := range uint8(s.Code.Shards()) {
		if i := s.Member(position); i < 0 || !c.v.Serves(s.Holders[i].Disk) {
			return stateDegraded
		} else if !c.hasIntactMember(s, position) {
			state = stateRebuilding
		}
	}
	return state
}

// awaitedForRemoval returns the disks that are out of service, and may have shards of a tier.
func (c *Cluster) awaitedForRemoval(p *pool) []ashlar.DiskID {
	return slices.DeleteFunc(slices.Clone(c.v.DiskIDs()), func(id ashlar.DiskID) bool {
		return c.v.Serves(id) || !slices.ContainsFunc(p.sets, func(s *placement.ShardSet) bool {
			return s.Unsettled && !c.reports.recorded[id] || slices.ContainsFunc(s.Holders, func(h placement.Holder) bool { return h.Disk == id })
		})
	})
}

// Health describes each tier.
func (c *Cluster) Health() (all []Health) {
	for _, p := range c.sortedPools() {
		h := Health{Pool: p.replicas, TierStatus: p.settings()}
		c.describeSets(p, &h)
		c.describeLayout(p, &h)
		c.describeGroups(p, &h)
		all = append(all, h)
	}
	return all
}

func (p *pool) settings() report.TierStatus {
	st := report.TierStatus{Pool: p.Name, State: "unconfigured", Labels: []string{}}
	if code := p.code(); code.Valid() {
		st.Code = code.String()
	}
	t := p.tier
	if t == nil {
		return st
	}
	st.Labels, st.Compress = append(st.Labels, t.Labels...), t.Compress
	st.AfterSeconds = (time.Duration(t.AfterMs) * time.Millisecond).Seconds()
	switch {
	case t.Removing:
		st.State = "removing"
	case t.Flush:
		st.State = "flushing"
	default:
		st.State = "on"
	}
	return st
}

func (c *Cluster) describeSets(p *pool, h *Health) {
	for _, s := range p.sets {
		state := c.state(p, s)
		if countState(&h.Sets, state); !c.isObsolete(s) {
			c.describeRisks(p, s, state, h)
		}
		var blocked uint64 // each stripe may be blocked at several positions
		for _, holder := range s.Holders {
			held, ok := c.holding(s, holder)
			h.RetiredBytes += held.RetiredBytes
			h.Partial = h.Partial || c.v.Serves(holder.Disk) && (!ok || held.Stored && !held.Counted)
			if holder.IsMember() {
				h.RebuildBytes += c.bytesLeft(s, holder)
				blocked = max(blocked, held.Blocked)
			}
		}
		if state != stateUnavailable && !c.isObsolete(s) {
			h.Blocked += blocked
		}
	}
}

func (c *Cluster) describeRisks(p *pool, s *placement.ShardSet, state state, h *Health) {
	switch spare := c.redundancy(s, nil).reachable - int(s.Code.Data); {
	case state == stateUnavailable:
		c.recordTrouble(&h.Unavailable, p, s)
	case spare < int(s.Code.Parity):
		if c.recordTrouble(&h.Degraded, p, s); spare <= 0 {
			h.LastShards++
		}
		if spare < 0 {
			h.TooFewShards++
		}
	}
	if len(c.crowded(p, s.Code, keepers(s))) > 0 {
		c.recordTrouble(&h.Unsafe, p, s)
	}
	h.Unchecked = h.Unchecked || c.isUnchecked(s)
}

// bytesLeft estimates the bytes that a member has yet to copy or rebuild.
func (c *Cluster) bytesLeft(s *placement.ShardSet, member placement.Holder) uint64 {
	held, _ := c.holding(s, member)
	if member.Whole || held.MissingBytes > 0 {
		return held.MissingBytes
	}
	return c.positionBytes(s) - held.Bytes // it has not compared its shards yet
}

func (c *Cluster) describeLayout(p *pool, h *Health) {
	code := p.code()
	if !code.Valid() {
		return
	}
	drives := c.v.Drives(p.Pool, nil)
	for id := range c.v.Disks {
		if c.v.Stores(p.Pool, id) {
			h.Disks++
		}
	}
	var partial bool
	h.UsableBytes, h.FreeBytes, partial = c.v.ColdSpace(c.f, p.Pool, code)
	h.Partial = h.Partial || partial
	if !drives.Fit(code) {
		h.NoLayout = placement.NoLayout(p.Pool, drives, code)
	}
	h.Domains = len(drives)
	h.RebuildsDomain = len(drives) > 0 && drives.Places(code)-min(int(code.Parity), slices.Max(slices.Collect(maps.Values(drives)))) >= code.Shards()

	// The figures are those of the worst layout. They include the replicas, which have the references.
	h.SurvivesDomains, h.SurvivesDrives = int(p.Replicas)-1, int(p.Replicas)-1
	rate := func(code wire.Code, byDomain, byDrive []int) {
		h.SurvivesDomains = min(h.SurvivesDomains, survives(code, byDomain))
		h.SurvivesDrives = min(h.SurvivesDrives, survives(code, byDrive))
	}
	if p.tier.Encodes() && drives.Fit(code) {
		rate(code, evenSpread(drives, code), slices.Repeat([]int{1}, code.Shards()))
	}
	for _, s := range p.sets {
		byDomain, byDrive := map[placement.DomainID]int{}, map[placement.DomainID]int{}
		for _, holder := range keepers(s) {
			byDomain[c.v.Domain(p.Pool, holder.Disk)]++
			byDrive[c.v.Drive(holder.Disk)]++
		}
		if len(byDrive) > 0 && !c.isObsolete(s) {
			rate(s.Code, slices.Collect(maps.Values(byDomain)), slices.Collect(maps.Values(byDrive)))
		}
	}
}

// survives returns how many of the places with some numbers of shards can fail at once.
func survives(code wire.Code, shards []int) (n int) {
	slices.Sort(shards)
	spare := int(code.Parity)
	for _, lost := range slices.Backward(shards) {
		if spare -= lost; spare < 0 {
			return n
		}
		n++
	}
	return n + spare // the set lacks holders, which is no fault of its layout
}

// evenSpread returns the shards in each failure domain of a new set. The code must fit the drives.
func evenSpread(drives placement.Drives, code wire.Code) []int {
	limits := slices.Sorted(maps.Values(drives))
	shards := make([]int, len(limits))
	for i, left := 0, code.Shards(); left > 0; i = (i + 1) % len(limits) {
		if shards[i] < min(limits[i], int(code.Parity)) {
			shards[i]++
			left--
		}
	}
	return shards
}

func (c *Cluster) describeGroups(p *pool, h *Health) {
	data := c.progress(p)
	h.HotBytes, h.ColdBytes, h.StoredBytes, h.BacklogBytes = data.HotBytes, data.ColdBytes, data.StoredBytes, data.BacklogBytes
	replicated := data.ColdBytes * uint64(p.Replicas)
	h.SavedBytes = replicated - min(replicated, data.StoredBytes)
	h.Partial = h.Partial || data.unreported > 0
	for _, reason := range slices.Sorted(maps.Keys(data.paused)) {
		if n := data.paused[reason]; n > h.PausedGroups {
			h.Pause, h.PausedGroups = reason, n
		}
	}
	h.Paused = pauseText(h.Pause)
	if p.tier != nil && p.tier.Removing && h.PausedGroups == 0 && data.ColdBytes == 0 && data.unreported == 0 {
		c.describeRemoval(p, h, data.unfinished == 0)
	}
	for _, g := range c.v.Groups {
		if r, _ := c.group(g); g.Pool == p.ID && r.Stripes > 0 && g.Count(ashlar.Offline) > 0 {
			h.Retaining = append(h.Retaining, g.ID)
		}
	}
}

// describeRemoval says what a removal waits for, once all data has returned to the replicas. recalled says that the
// groups have deleted their stripes.
func (c *Cluster) describeRemoval(p *pool, h *Health, recalled bool) {
	if h.Awaited = c.awaitedForRemoval(p); len(h.Awaited) > 0 {
		h.Paused = "disks that are out of service may still have shards"
	} else if recalled && c.LossRecorded && slices.ContainsFunc(p.sets, func(s *placement.ShardSet) bool { return !c.isObsolete(s) }) {
		h.AwaitsForget, h.Paused = true, "the shards of lost placement groups stay until you run `ashlar lost forget` with --force"
	}
}

func pauseText(reason wire.TierPause) string {
	switch reason {
	case wire.TierRunning:
		return ""
	case wire.TierGroupDegraded:
		return "a replica is missing or not in sync"
	case wire.TierNoOpenSet:
		return "no shard set takes new stripes"
	case wire.TierNoSpace:
		return "the disks have too little free space"
	}
	return "an error keeps recurring, which the logs of the chunkservers show"
}
