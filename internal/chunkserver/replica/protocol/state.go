package protocol

import (
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// periodsMax bounds a history. Replicas without a common period compare everything.
const periodsMax = 32

// Term returns the version with which the term of a version begins. A term lasts from one takeover to the next.
func Term(v extent.Version) extent.Version { return extent.Version{Epoch: v.Epoch, Nonce: v.Nonce} }

// Later returns the later of two versions.
func Later(a, b extent.Version) extent.Version {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

// follows reports whether a version comes after a mark in the same term.
func follows(v, mark extent.Version) bool { return Term(v) == Term(mark) && v.Op > mark.Op }

// Marks says how far all replicas have come in a term.
type Marks struct {
	// Committed is the version up to which all operations are applied.
	Committed extent.Version
	// Stable is a committed mark that is durable.
	Stable extent.Version
	// Forget is the mark up to which the change list is no longer needed.
	Forget extent.Version
}

// Period is a part of a term in which a replica was in sync. For each mark from First to Last, the replica
// differs from the group's state at that mark only in what its change list has after the mark.
type Period struct {
	First uint64
	Last  extent.Version
}

// State is what a replica stores about its group, besides the layers and the results. Its methods do not
// change memory that copies share.
type State struct {
	// History has the periods in ascending order.
	History []Period
	Stable  extent.Version
	// Unfinished has the layer operations after Stable, which another replica may lack.
	Unfinished []*Op
	// InSync has the in-sync replicas at the last takeover or join.
	InSync []ashlar.DiskID
	// Loss is the last epoch at whose start unsynced writes may have been lost.
	Loss ashlar.Epoch
	// Life is the disk's life at the last takeover or join, or 0 for a new replica.
	Life uint64
	// Incomplete says that the disk may have lost durable changes.
	Incomplete bool
	// Base names the bytes of the imported blocks. Rebased says that the replica has taken it from another.
	Base    Base
	Rebased bool
	// FalseHoles says that a resynchronization may have yet to put imported blocks where the replica now has holes.
	FalseHoles bool
}

// LostLife is a life that no disk reaches, so a replica that has it counts as unclean.
const LostLife = math.MaxUint64

// Mark returns the committed mark. The replica has every operation up to it, because a disk keeps a prefix of its transactions.
func (s State) Mark() extent.Version {
	if len(s.History) == 0 {
		return extent.Version{}
	}
	return s.History[len(s.History)-1].Last
}

// Agreed returns the last mark that all in-sync replicas are known to have reached. That is not so for the start of
// a term until the term has a stable mark, because its takeover may have been interrupted.
func (s State) Agreed() extent.Version {
	for _, p := range slices.Backward(s.History) {
		if Term(p.Last) == Term(s.Stable) {
			return p.Last
		}
	}
	return s.Stable
}

// Unclean reports whether the replica may have lost unsynced changes.
func (s State) Unclean(life uint64) bool { return s.Life != 0 && s.Life != life }

// Joined returns the state of a replica that equals the group at a mark.
func (s State) Joined(mark extent.Version) State {
	earlier := slices.DeleteFunc(slices.Clone(s.History), func(p Period) bool { return p.Last.Compare(mark) > 0 })
	s.History, s.Incomplete, s.FalseHoles = append(earlier[max(0, len(earlier)+1-periodsMax):], Period{mark.Op, mark}), false, false
	return s
}

// Behind reports whether marks of the replica's term are news to it.
func (s State) Behind(m Marks) bool {
	return follows(m.Committed, s.Mark()) || Term(m.Committed) == Term(s.Mark()) && m.Stable != s.Stable && !follows(s.Stable, m.Stable)
}

// Advanced returns the state with marks that it is behind of.
func (s State) Advanced(m Marks) State {
	s.History = slices.Clone(s.History)
	s.History[len(s.History)-1].Last = Later(s.Mark(), m.Committed)
	if !follows(s.Stable, m.Stable) {
		s.Stable = m.Stable
	}
	s.Unfinished = slices.DeleteFunc(slices.Clone(s.Unfinished), func(op *Op) bool { return !follows(op.Version, s.Stable) })
	return s
}

// Applied returns the state after a layer operation.
func (s State) Applied(op *Op) State {
	s.Unfinished = append(slices.Clone(s.Unfinished), op)
	slices.SortFunc(s.Unfinished, func(a, b *Op) int { return a.Version.Compare(b.Version) })
	return s
}

// Lacks reports whether the replica has yet to apply another replica's unfinished operation.
func (s State) Lacks(op *Op) bool {
	return follows(op.Version, s.Mark()) && !slices.ContainsFunc(s.Unfinished, func(own *Op) bool { return own.Version == op.Version })
}

// LacksChangeOf reports whether the replica lacks one of some unfinished operations that changes a layer.
func (s State) LacksChangeOf(layer ashlar.LayerID, ops []*Op) bool {
	return slices.ContainsFunc(ops, func(op *Op) bool {
		return slices.ContainsFunc(op.Changes, func(c Change) bool { return c.Layer == layer }) && s.Lacks(op)
	})
}

// Removed reports whether an unfinished operation has deleted a layer, or merged it away.
func (s State) Removed(layer ashlar.LayerID) bool {
	return slices.ContainsFunc(s.Unfinished, func(op *Op) bool {
		return slices.ContainsFunc(op.Changes, func(c Change) bool {
			return c.Kind == DeleteLayer && c.Layer == layer || c.Kind == MergeLayer && c.Merged == layer
		})
	})
}

// ListAt returns the mark under which the change list records a change that happens at the group's version v.
// It is after the replica's whole history, even if that has diverged from the group's.
func (s State) ListAt(v extent.Version) extent.Version {
	next := s.Mark()
	next.Op++
	return Later(v, next)
}

// Common returns the last mark at which two replicas were both in sync. They differ only in what one of
// their change lists has after it. It returns the zero version if there is none.
func Common(a, b State) (mark extent.Version) {
	for _, p := range a.History {
		for _, q := range b.History {
			if last := min(p.Last.Op, q.Last.Op); Term(p.Last) == Term(q.Last) && last >= max(p.First, q.First) {
				mark = Later(mark, extent.Version{Epoch: p.Last.Epoch, Nonce: p.Last.Nonce, Op: last})
			}
		}
	}
	return mark
}

// Encode returns the stored form.
func (s State) Encode() string {
	b := coding.AppendUints(nil, uint64(len(s.History)))
	for _, p := range s.History {
		b = p.Last.Append(coding.AppendUints(b, p.First))
	}
	b = coding.AppendUints(s.Stable.Append(b), uint64(len(s.Unfinished)))
	for _, op := range s.Unfinished {
		b = appendLayerOp(b, op)
	}
	b = coding.AppendUints(b, uint64(len(s.InSync)))
	for _, disk := range s.InSync {
		b = coding.AppendUints(b, uint64(disk))
	}
	b = coding.AppendUints(b, uint64(s.Loss), s.Life, coding.Flag(s.Incomplete))
	return string(coding.AppendUints(b, s.Base.Nonce, uint64(s.Base.Epoch), coding.Flag(s.Rebased), coding.Flag(s.FalseHoles)))
}

// DecodeState decodes a state. The empty string is the state of a new replica.
func DecodeState(stored string) (s State, err error) {
	if stored == "" {
		return s, nil
	}
	r := coding.NewReader([]byte(stored))
	for range r.Count() {
		s.History = append(s.History, Period{r.Uint(), extent.ReadVersion(r)})
	}
	s.Stable = extent.ReadVersion(r)
	for range r.Count() {
		s.Unfinished = append(s.Unfinished, readLayerOp(r))
	}
	for range r.Count() {
		s.InSync = append(s.InSync, ashlar.DiskID(r.UintUpTo(1<<32-1)))
	}
	s.Loss, s.Life, s.Incomplete = ashlar.Epoch(r.Uint()), r.Uint(), r.Flag()
	s.Base, s.Rebased, s.FalseHoles = Base{r.Uint(), ashlar.Epoch(r.Uint())}, r.Flag(), r.Flag()
	return s, r.Finish()
}
