// Package reclaim frees space on the data disks. It removes the chunks of deleted layers, and merges layers that
// are no longer shared.
package reclaim

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
)

// countedMax limits the pending deletions and merges that status counts.
const countedMax = 10000

// Reclaimer frees space during one term.
type Reclaimer struct {
	l      leader.Leader
	term   *leader.Term
	queued recentDeletions

	// Only deleteLayers uses these fields.
	rescan   bool // the stored queue may have layers that queued lacks
	nextScan clock.Time
	lastErr  error // it stays until a scan succeeds
}

// New returns the Reclaimer of a term.
func New(l leader.Leader) *Reclaimer { return &Reclaimer{l: l, term: l.Term(), rescan: true} }

// Feature declares the tasks.
func (f *Reclaimer) Feature() leader.Feature {
	return leader.Feature{
		Tasks: []leader.Task{
			{Name: "remove deleted data from the disks", Every: leader.RetryPause, Step: leader.Pass(f.deleteLayers)},
			{Name: "merge snapshot layers", Every: mergesIdle, Step: f.mergeLayers},
			{Name: "free overwritten data of deleted snapshots", Every: basesEvery, Step: leader.Pass(f.checkBases)},
		},
		Status: func(tx meta.Tx, facts *status.Facts) error {
			deletions, err := namespace.Deletions(tx, 0, countedMax)
			facts.Deleting, facts.Merging = uint64(len(deletions)), uint64(namespace.CountMerges(tx, countedMax))
			return err
		},
	}
}

// Applied must be called with all applied writes, including those whose proposer has received an error.
func (f *Reclaimer) Applied(ops []kv.Op) { f.queued.record(ops) }

// cleanupPrimaryOf is leader.Primary for deletions and merges. The address is empty while they must wait.
func (f *Reclaimer) cleanupPrimaryOf(id ashlar.PGID) (g *placement.Group, addr string, gone bool) {
	g, addr, gone = leader.Primary(f.l, id)
	if v, err := f.l.Placement(); addr != "" && (err != nil || v.DelaysCleanup(g, f.l.OperationTime())) {
		return g, "", false
	}
	return g, addr, gone
}
