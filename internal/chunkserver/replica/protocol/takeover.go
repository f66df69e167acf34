package protocol

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// Outdated reports whether a replica cannot roll forward to another one, and so must not count as in sync.
// It lacks durable operations then, and the other one no longer has the layer operations among them.
func Outdated(s, other State) bool {
	return s.Incomplete || !other.Incomplete && s.Mark().Compare(other.Stable) < 0
}

// MustResynchronize reports whether an in-sync replica is outdated, or has never been compared with the primary
// since an import. That comparison can read much data, so the group does not wait for it.
func MustResynchronize(s, primary State) bool {
	return Outdated(s, primary) || Unconverted(s.Mark()) || s.Base != primary.Base
}

// IsSource reports whether another replica can have operations that follow the primary's mark.
func IsSource(primary, other State) bool {
	common := Common(primary, other)
	return common != extent.Version{} && Term(common) == Term(primary.Mark()) && !Outdated(primary, other)
}

// NewTerm returns a term that is later than all that some replicas have been in. Masters that were rolled
// back can repeat an epoch, so the term's epoch can be higher than theirs.
func NewTerm(epoch ashlar.Epoch, nonce uint64, replicas []State) extent.Version {
	for _, s := range replicas {
		epoch = max(epoch, s.Mark().Epoch+1)
	}
	return extent.Version{Epoch: epoch, Nonce: nonce}
}

// Loss returns the last epoch at whose start unsynced writes may have been lost. The first replica is the primary.
func Loss(epoch ashlar.Epoch, life uint64, replicas []State) (loss ashlar.Epoch) {
	if replicas[0].Unclean(life) {
		loss = epoch
	}
	for _, s := range replicas {
		loss = max(loss, s.Loss)
	}
	return loss
}

// Sequencer numbers the operations of a term, and computes its marks.
type Sequencer struct {
	last      extent.Version
	committed uint64
	finished  map[uint64]bool // after committed
	stable    extent.Version
	interval  uint64
	published Marks
}

// NewSequencer returns the sequencer of a term whose takeover is durable on all replicas. It publishes the
// marks whenever interval operations have been committed.
func NewSequencer(term extent.Version, interval int) *Sequencer {
	return &Sequencer{last: term, finished: map[uint64]bool{}, stable: term, interval: uint64(interval), published: Marks{Committed: term, Stable: term}}
}

// Next returns the version of a new operation.
func (q *Sequencer) Next() extent.Version {
	q.last.Op++
	return q.last
}

// Last returns the version of the last operation.
func (q *Sequencer) Last() extent.Version { return q.last }

// Finish notes that all replicas have applied an operation.
func (q *Sequencer) Finish(v extent.Version) {
	for q.finished[v.Op] = true; q.finished[q.committed+1]; q.committed++ {
		delete(q.finished, q.committed+1)
	}
	if q.committed >= q.published.Committed.Op+q.interval {
		q.Publish()
	}
}

// Synced notes that all replicas have stored some marks, and then synced. It reports whether that is news.
func (q *Sequencer) Synced(m Marks) bool {
	news := m.Committed.Op > q.stable.Op
	q.stable = Later(q.stable, m.Committed)
	return news
}

// Forget lets the change lists drop their entries up to a mark.
func (q *Sequencer) Forget(mark extent.Version) { q.published.Forget = mark }

// Marks returns the marks that messages carry. Each change costs the replicas a transaction, so they lag.
func (q *Sequencer) Marks() Marks { return q.published }

// Publish brings the marks up to date, and returns them.
func (q *Sequencer) Publish() Marks {
	q.published.Committed.Op, q.published.Stable = q.committed, q.stable
	return q.published
}
