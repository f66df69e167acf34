package protocol

import (
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

// This file has the decisions about disks that were imported from a release up to 0.15.0.
// docs/internals/protocol/import.md specifies them.

// Base names the bytes of the imported blocks. Two replicas with one base have the same bytes for each imported
// version. The zero value belongs to a replica that has never had such blocks.
type Base struct {
	Nonce uint64
	// Epoch is the last one whose writes the disk that drew the nonce may have had.
	Epoch ashlar.Epoch
}

// importTerm precedes all real terms. The number of one of its marks is twice the replica's last in-sync
// epoch, plus 1 if the replica certainly has all of that epoch.
var importTerm = extent.Version{Nonce: 1}

// ImportedState returns the state of an imported replica. whole says that it has lost nothing since its last in-sync epoch began.
func ImportedState(base Base, lastInSync ashlar.Epoch, whole bool) State {
	mark := importTerm
	mark.Op = 2*uint64(lastInSync) + coding.Flag(whole)
	return State{History: []Period{{0, mark}}, Stable: importTerm, Base: base}
}

// Unconverted reports whether a mark belongs to a replica that has not taken over or joined since its import.
func Unconverted(mark extent.Version) bool { return Term(mark) == importTerm }

// Original reports whether the imported blocks of a replica are still those that its own disk has had.
func (s State) Original() bool { return Unconverted(s.Mark()) && !s.Rebased }

// Imported reports whether the replica's history reaches back to its import.
func (s State) Imported() bool { return len(s.History) > 0 && Unconverted(s.History[0].Last) }

// LastInSync returns the last in-sync epoch of an unconverted replica.
func (s State) LastInSync() ashlar.Epoch { return ashlar.Epoch(s.Mark().Op / 2) }

// MayLackChunks reports whether an original replica may have lost chunks or writes.
func (s State) MayLackChunks(life uint64) bool { return s.Mark().Op%2 == 0 || s.Unclean(life) }

// Unchanged reports whether an unconverted replica still has its own imported blocks and holes, as far as they are those of a base.
func (s State) Unchanged(base Base) bool {
	return Unconverted(s.Mark()) && (!s.Rebased || s.Base == base) && !s.FalseHoles
}

// Vouches reports whether a replica has the bytes of a base for a chunk, unless that is doubtful. since is an
// epoch after which the base's first disk has not changed the chunk, or 0 if that is unknown.
func (s State) Vouches(base Base, since ashlar.Epoch) bool {
	return s.Unchanged(base) && base.Epoch != 0 && s.LastInSync() >= min(base.Epoch, cmp.Or(since, base.Epoch))
}

// KnowsHoles reports whether a replica has joined with a base, so that it has holes only where that base has.
func (s State) KnowsHoles(base Base) bool {
	return s.Mark().Epoch != 0 && s.Base == base && base != Base{} && !s.FalseHoles
}

// Restacks reports whether a replica that takes a layer's record from the primary may have to move imported blocks into that layer.
func Restacks(id ashlar.LayerID, own, want Layer) bool {
	if own.Live() {
		return own.Parent != want.Parent && want.Live()
	}
	return want.Live() && (want.Family != id || own.Tombstone)
}

// AgreedEpoch returns the last epoch whose changes two replicas both have, given their common mark. That must be unconverted.
func AgreedEpoch(common extent.Version) ashlar.Epoch {
	return ashlar.Epoch((max(common.Op, 1) - 1) / 2)
}

// NoChanges is an Inventory.After that omits the changed and doubtful chunks.
const NoChanges = ashlar.Epoch(math.MaxUint64)

// EntryKind says what an Entry states.
type EntryKind uint8

const (
	// Changed says that a chunk is doubtful, or was changed or deleted after the epoch of the request.
	Changed EntryKind = iota
	// Exists says that the disk has had a chunk.
	Exists
	// InPair says that a layer, or its only child, has had a chunk. It has the Blocks of both, and the child has its parent. No record shows how far
	// an upward merge has come, so the chunk of either layer can be right only together with the other.
	InPair
	// HasRecord has the record of a layer without its family, and the first chunk in which the parent is hidden.
	HasRecord
	// InFamily has only the family in its record.
	InFamily
)

// Entry is a fact about an imported disk, as it was before the import.
type Entry struct {
	Kind   EntryKind
	Layer  ashlar.LayerID
	Chunk  uint32
	Record Layer
	Blocks [2]uint32
}

// Span returns where two replicas may differ if they disagree on an entry.
func (e Entry) Span() extent.Span {
	switch e.Kind {
	case HasRecord:
		return extent.Whole(e.Layer)
	case InFamily:
		return extent.Span{Layer: e.Layer, End: extent.BlockSize}
	}
	start := extent.Position(e.Chunk, 0)
	return extent.Span{Layer: e.Layer, Start: start, End: chunkEnd(start)}
}

// Differences returns the changed chunks of two inventories, and the other entries that only one of them has.
func Differences(a, b []Entry) (different []Entry) {
	count := make(map[Entry]int, len(a))
	for _, list := range [][]Entry{a, b} {
		for _, e := range list {
			count[e]++
		}
	}
	for _, list := range [][]Entry{a, b} {
		for _, e := range list {
			if count[e] == 1 || e.Kind == Changed {
				different = append(different, e)
			}
		}
	}
	return different
}

// Unexplained returns the chunks that only one of two replicas has had, given their differences, and some further spans.
// It leaves out what a truncation, merge or deletion explains: the layers whose records differ, and the chunks that a merge has renamed.
func Unexplained(different []Entry, further []extent.Span) []extent.Span {
	explained, exists := map[ashlar.LayerID]bool{}, map[Entry]bool{}
	for _, e := range different {
		explained[e.Layer] = explained[e.Layer] || e.Kind == HasRecord
		exists[e] = true
	}
	spans := slices.Clone(further)
	for _, e := range different {
		if e.Kind == InPair && e.Record.Parent != 0 && exists[Entry{Kind: Exists, Layer: e.Record.Parent, Chunk: e.Chunk}] {
			delete(exists, Entry{Kind: Exists, Layer: e.Layer, Chunk: e.Chunk})
		}
	}
	for _, e := range different {
		if e.Kind == Exists && exists[e] {
			spans = append(spans, e.Span())
		}
	}
	return slices.DeleteFunc(spans, func(s extent.Span) bool { return explained[s.Layer] })
}

// Merging is the generation of an imported layer that was being merged away. It rejects all requests, but its blocks still show.
const Merging = ashlar.Generation(math.MaxUint64)

// Torn returns a new version for blocks in which a write was interrupted before the import.
func Torn(nonce uint64) extent.Version { return extent.Version{Nonce: nonce | 2} }

func isTorn(e *extent.Extent) bool { return e.Version.Epoch == 0 && e.Version.Op == 0 }

// FillHoles returns own runs, with the imported ones of another replica wherever a power loss can have removed or torn a block.
func FillHoles(own, other extent.List) extent.List {
	return choose(own, other, func(a, b *extent.Extent) bool {
		return b.Version.Epoch == 0 && (a == nil || isTorn(a) && !isTorn(b) || a.Kind == extent.Zero && a.Version.Imported() && b.Kind != extent.Zero)
	})
}
