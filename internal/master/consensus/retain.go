package consensus

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// A member that receives a checkpoint also needs every entry that is appended during the
// transfer. If those were compacted, it would need another checkpoint, and might never catch up.

const (
	// retainMax is how many times its threshold the log may grow for such a member.
	retainMax = 1024
	// retainIdle is how long the log is kept for a member that has its checkpoint and stores nothing.
	retainIdle = 10 * time.Minute
	// retainCheck is how often the free space is checked while the log does not grow.
	retainCheck = 10 * time.Second
)

// joiner is a member that has received a checkpoint and has not caught up yet.
type joiner struct {
	index uint64 // it needs the entries above
	idle  int    // ticks since index last grew
}

// watchJoiners runs at each tick. It follows the members that catch up from a checkpoint, and has
// the log compacted when one of them no longer needs it.
func (n *Node) watchJoiners() {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := len(n.joiners)
	if before+len(n.sending) == 0 {
		return
	}
	match := map[uint64]uint64{}
	if n.lead.Self {
		n.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) { match[id] = pr.Match })
	}
	for id, j := range n.joiners {
		at, member := match[id]
		if j.idle++; at > j.index {
			j = joiner{index: at}
		}
		n.joiners[id] = j
		if !member || at >= n.tickCommit || time.Duration(j.idle)*n.cfg.TickInterval > retainIdle {
			delete(n.joiners, id)
		}
	}
	n.tickCommit = n.rn.BasicStatus().GetCommit()
	if now := n.cfg.Clock.Now(); len(n.joiners) < before || now.Sub(n.retainChecked) >= retainCheck {
		n.retainChecked = now
		if n.logSize.Load() > logGrowthMax*n.cfg.SnapshotThresholdBytes {
			n.requestCompaction()
		}
	}
}

// retainedFrom lowers at to the oldest entry that a receiver of a checkpoint still needs. It does
// not if the log has outgrown its limit or the free space of the disk.
func (n *Node) retainedFrom(at uint64) uint64 {
	low := at
	n.mu.Lock()
	for _, index := range n.sending {
		low = min(low, index)
	}
	for _, j := range n.joiners {
		low = min(low, j.index)
	}
	n.mu.Unlock()
	size := n.logSize.Load()
	if low == at || size <= logGrowthMax*n.cfg.SnapshotThresholdBytes {
		return low
	}
	limit := retainMax * n.cfg.SnapshotThresholdBytes
	usage, err := n.cfg.FS.Usage(n.cfg.Dir)
	if err == nil && size <= limit && uint64(size) <= usage.Free {
		return low
	}
	n.log.Warn("consensus: cannot keep more of the Raft log for a master that is catching up, so that master will need another metadata checkpoint;"+
		" free space on this master's metadata disk, or reduce the rate of metadata changes",
		"log_bytes", size, "limit_bytes", limit, "free_bytes", usage.Free, "err", err)
	return at
}
