package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// tiers lists the cold tiers, and reports their problems. It must run after the problems of the groups are known.
func (r *builder) tiers() {
	if r.Tiers == nil {
		return
	}
	groupsRedundant := r.s.Redundant
	for _, h := range r.Tiers.Health() {
		r.s.Tiers = append(r.s.Tiers, h.TierStatus)
		r.s.Redundant = r.s.Redundant && !h.Unchecked
		r.shardSets(&h)
		// A group also pauses while it moves, which is no problem.
		if h.PausedGroups > 0 && (h.Pause != wire.TierGroupDegraded || !groupsRedundant && h.BacklogBytes > 0) {
			r.tierPaused(&h)
		} else if len(h.Awaited) > 0 {
			r.problem(topic{kind: wire.ProblemTierPaused, subject: h.Pool.Name}, warning,
				fmt.Sprintf("the removal of the cold tier of pool %s is waiting for %s, which may still have shards", h.Pool.Name, r.absentNames(h.Awaited)),
				fmt.Sprintf("bring the disks back, or remove each disk that is permanently lost, as in: ashlar disk remove %d --force", h.Awaited[0]))
		} else if h.AwaitsForget {
			r.problem(topic{kind: wire.ProblemTierPaused, subject: h.Pool.Name}, warning,
				fmt.Sprintf("the removal of the cold tier of pool %s is waiting, because the tier has shards of lost placement groups", h.Pool.Name),
				"`ashlar inspect rebuild` can recover data from these shards; to delete them, run `ashlar lost forget` with --force for each loss that `ashlar lost history` lists")
		}
		if n := len(h.Retaining); n > 0 {
			r.problem(topic{kind: wire.ProblemTierRetaining, subject: h.Pool.Name}, warning,
				fmt.Sprintf("%d placement groups of pool %s free no space in the cold tier, because an offline replica may need their stripes", n, h.Pool.Name),
				fmt.Sprintf("the space is freed when their replicas are in sync again, or have been replaced; for an example: ashlar why pg %d", h.Retaining[0]))
		}
		if h.State == "unconfigured" {
			r.problem(topic{kind: wire.ProblemTierUnconfigured, subject: h.Pool.Name}, warning,
				fmt.Sprintf("pool %s has shards, but no settings for its cold tier: no new data is encoded", h.Pool.Name),
				fmt.Sprintf("to continue encoding, add your earlier labels and other settings to: ashlar tier set %[1]s --code %s; to return the data to the replicas: ashlar tier off %[1]s", h.Pool.Name, h.Code))
		}
	}
}

// shardSets reports the sets of a tier that lack redundancy.
func (r *builder) shardSets(h *tiering.Health) {
	add := func(kind, severity, what, next string) {
		r.s.Redundant = false
		r.problem(topic{kind: kind, subject: h.Pool.Name}, severity, what, next)
	}
	some := func(t tiering.Trouble) string {
		all := h.Sets.Open + h.Sets.Closed + h.Sets.Rebuilding + h.Sets.Degraded + h.Sets.Unavailable
		return fmt.Sprintf("%d of %d shard sets of pool %s", t.Sets, all, h.Pool.Name)
	}
	if h.Unavailable.Sets > 0 {
		add(wire.ProblemShardsUnavailable, unavailable, some(h.Unavailable)+" have too few reachable shards: their data cannot be read", r.unavailableShardsAdvice(h.Unavailable.Absent))
	}
	if h.Degraded.Sets > 0 {
		severity, what := degraded, some(h.Degraded)+" are missing shards"
		if h.LastShards > 0 {
			severity, what = atRisk, fmt.Sprintf("%s, and %d of them have none to spare", what, h.LastShards)
		}
		add(wire.ProblemShardsDegraded, severity, what, r.rebuildAdvice(h, h.Degraded))
	}
	if h.Unsafe.Sets > 0 {
		add(wire.ProblemShardsMisplaced, degraded, fmt.Sprintf("%s have too many shards on one drive or in one %v", some(h.Unsafe), h.Pool.Domain), r.rebuildAdvice(h, h.Unsafe))
	}
	if h.Blocked > 0 || h.TooFewShards > 0 {
		what := fmt.Sprintf("%d stripes of pool %s cannot be rebuilt", h.Blocked, h.Pool.Name)
		if h.Blocked == 0 {
			what = "some stripes in " + some(tiering.Trouble{Sets: h.TooFewShards}) + " may be unreadable"
		}
		add(wire.ProblemShardsBlocked, atRisk, what+", because too few of their shards are reachable and intact",
			"bring back every node and disk that is out of service, and erase none of them; if they are permanently lost, remove them with --force, and see `ashlar lost blocks`")
	}
}

func (r *builder) unavailableShardsAdvice(absent []ashlar.DiskID) string {
	if len(absent) == 0 { // the record of a restored or recreated set may lack them
		absent = r.absentDisks()
	}
	if len(absent) == 0 {
		return "bring back any other disk that has shards, and check that every disk is mounted; only if they are permanently lost, restore the files that `ashlar lost list` lists"
	}
	return fmt.Sprintf("these sets are waiting for %s; first try to bring their disks back; only if those are permanently lost, save the output of `ashlar lost list`, "+
		"and give up each disk as in: ashlar disk remove %d --force", r.absentNames(absent), absent[0])
}

// rebuildAdvice says what the repair of some sets waits for.
func (r *builder) rebuildAdvice(h *tiering.Health, t tiering.Trouble) string {
	switch {
	case h.Pool.Paused:
		return "shards are not rebuilt or moved while repair is paused; to continue it: ashlar repair resume " + h.Pool.Name
	case (t.Stuck || h.NoLayout != "") && t.Waiting && slices.ContainsFunc(t.Absent, func(id ashlar.DiskID) bool { return r.ReplacedBy[id] == 0 }): // their problems have the advice
		return "the rebuild is waiting for " + r.absentNames(t.Absent) + " to return, or for a replacement disk with free space"
	case t.Stuck:
		return "no other disk can take the shards: " + lackOfDisks(h) + "; mount another disk and run: ashlar disk add NODE DIRECTORY"
	case t.Waiting:
		return "the rebuild is waiting for " + r.absentNames(t.Absent) + " to return, or for the pool's repair-after time to pass"
	case r.done > 0:
		return fmt.Sprintf("the shards are being rebuilt or moved: about %s to copy, done in about %s", config.FormatSize(h.RebuildBytes), r.done.Round(time.Second))
	}
	return fmt.Sprintf("the shards are being rebuilt or moved: about %s to copy", config.FormatSize(h.RebuildBytes))
}

func lackOfDisks(h *tiering.Health) string {
	if h.NoLayout != "" {
		return h.NoLayout
	}
	return "the suitable disks are too full"
}

// absentDisks returns the disks that are out of service. While there are any, no advice may call data lost.
func (r *builder) absentDisks() []ashlar.DiskID {
	return slices.DeleteFunc(r.v.DiskIDs(), r.v.Serves)
}

// absentNames names some disks that are out of service, or their nodes if those are down.
func (r *builder) absentNames(disks []ashlar.DiskID) string {
	const most = 4
	var names []string
	for _, id := range disks {
		name := fmt.Sprintf("disk %d", id)
		if n := r.v.Nodes[r.v.Disks[id].Node]; n != nil && !n.Up {
			name = "node " + n.Name
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// tierPaused reports a tier whose work has stopped. It forecasts when new data fills the disks of the replicas.
func (r *builder) tierPaused(h *tiering.Health) {
	what := fmt.Sprintf("the cold tier of pool %s has paused in %d placement groups, because %s", h.Pool.Name, h.PausedGroups, h.Paused)
	if c := r.v.Capacities(r.Reports)[h.Pool.ID]; !c.Partial && h.State != "removing" {
		forecast := r.Growth[h.Pool.ID].Forecast(c.ReplicaFree)
		space := report.Capacity{Free: c.ReplicaFree, Period: forecast.Period.Seconds(), FullIn: forecast.Seconds}
		what += fmt.Sprintf("; new data stays on the replicas, which have %s free (%s)", config.FormatSize(space.Free), space.Outlook())
	}
	r.problem(topic{kind: wire.ProblemTierPaused, subject: h.Pool.Name}, warning, what, r.pauseAdvice(h))
}

func (r *builder) pauseAdvice(h *tiering.Health) string {
	absent := r.absentDisks()
	switch {
	case h.Pause == wire.TierGroupDegraded, h.Pause == wire.TierNoOpenSet && h.Sets.Rebuilding+h.Sets.Degraded+h.Sets.Unavailable > 0:
		return "the tier continues when its disks are back or repaired; resolve the other problems first"
	case len(absent) > 0 && h.Pause != wire.TierNoSpace:
		return "first bring back " + r.absentNames(absent) + ", and resolve the other problems"
	case h.Pause == wire.TierNoOpenSet:
		return "no disks can take new stripes: " + lackOfDisks(h) + "; delete data, or mount another disk and run: ashlar disk add NODE DIRECTORY"
	case h.Pause == wire.TierNoSpace:
		return fmt.Sprintf("the work continues when the disks have more than %d %% free; free some space for the pool, or mount another disk and run: ashlar disk add NODE DIRECTORY", wire.SparePercent)
	}
	return "the primaries retry automatically; the logs of their nodes name the error; if `ashlar lost blocks` lists files, restore or delete them"
}

// addShards adds the shards to the status of a disk.
func (r *builder) addShards(d *placement.Disk, st *wire.DiskStatus) {
	if st.ShardSets = r.v.Positions(d.ID); st.ShardSets > 0 && r.Tiers != nil {
		sum := r.Tiers.Disk(d.ID)
		st.ShardBytes, st.ShardsDamaged, st.ShardsRepaired = sum.Bytes, sum.Damaged, sum.Repaired
	}
}

// contents names what keeps a disk from being emptied.
func (r *builder) contents(id ashlar.DiskID) string {
	if r.v.ShardsNeed(id) {
		return "shards"
	}
	return "replicas"
}
