package consensus

import (
	"go.etcd.io/raft/v3/tracker"

	"github.com/ashlarfs/ashlar/internal/master/consensus/wal"
)

// keepFraction of Config.SnapshotThresholdBytes is kept below the flushed
// index, so that members a little behind need no checkpoint.
const keepFraction = 4

// logGrowthMax is how many times its threshold the log may grow while a
// member still needs what would be compacted. See retain.go for the receiver of a checkpoint.
const logGrowthMax = 4

// runCompaction is the compaction goroutine: when the log has grown it makes the store
// durable, and only below that is the log compacted.
func (n *Node) runCompaction() {
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-n.compactc:
		}
		if err := n.compact(); err != nil {
			n.fail(err)
			return
		}
	}
}

func (n *Node) requestCompaction() {
	select {
	case n.compactc <- struct{}{}:
	default:
	}
}

func (n *Node) compact() error {
	flushed, err := n.cfg.Machine.Flush()
	if err != nil {
		return err
	}
	first, err := n.storage.FirstIndex()
	if err != nil {
		return err
	}
	last, err := n.storage.LastIndex()
	if err != nil {
		return err
	}
	at := min(flushed, n.applied.Load())
	entries := last - first + 1
	// In entries of average size: how many make up the part to keep.
	keep := uint64(float64(entries) / keepFraction * float64(n.cfg.SnapshotThresholdBytes) / float64(max(n.logSize.Load(), 1)))
	if at < keep+first {
		return nil
	}
	at = n.neededFrom(at-keep, first)
	if at < first { // it is tried again when the log has grown: to try is to flush the store
		n.needed.Store(n.logSize.Load() + n.cfg.SnapshotThresholdBytes/4)
		return nil
	}
	n.needed.Store(0)
	term, err := n.storage.Term(at)
	if err != nil {
		return nil // a checkpoint took the log's place meanwhile
	}
	n.appendq.put(appendJob{compact: &wal.Mark{Index: at, Term: term, Data: n.membershipAt(at).encode()}})
	n.forgetConfs(at)
	return nil
}

// neededFrom lowers at so far that members who are catching up still find
// what they need, unless the log has grown too large.
func (n *Node) neededFrom(at, first uint64) uint64 {
	at = n.retainedFrom(at)
	if n.logSize.Load() > logGrowthMax*n.cfg.SnapshotThresholdBytes {
		return at
	}
	low := at
	err := n.do(n.ctx, func() {
		for id, pr := range n.rn.Status().Progress {
			if n.answers(id) && pr.State != tracker.StateSnapshot && pr.Match >= first {
				low = min(low, pr.Match)
			}
		}
	})
	if err != nil {
		return at // the node stops, and low may still be written
	}
	return low
}
