package repository

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// unreadableMax limits [Backup.Unreadable]. A backup with this many ranges may have more, so no increment follows it.
const unreadableMax = 10000

// addRange appends a range, or extends the last one.
func addRange(ranges []stream.Range, r stream.Range) []stream.Range {
	if n := len(ranges) - 1; n >= 0 && ranges[n].Inode == r.Inode && ranges[n].Offset <= r.Offset && r.Offset <= ranges[n].Offset+ranges[n].Size {
		ranges[n].Size = max(ranges[n].Size, r.Offset+r.Size-ranges[n].Offset)
		return ranges
	}
	if len(ranges) == unreadableMax {
		return ranges
	}
	return append(ranges, r)
}

// sortRanges sorts ranges, and joins those that overlap. It keeps the length of a list that has reached the limit.
func sortRanges(ranges []stream.Range) (joined []stream.Range) {
	slices.SortFunc(ranges, func(a, b stream.Range) int {
		return cmp.Or(cmp.Compare(a.Inode, b.Inode), cmp.Compare(a.Offset, b.Offset))
	})
	if len(ranges) == unreadableMax {
		return ranges
	}
	for _, r := range ranges {
		joined = addRange(joined, r)
	}
	return joined
}

// noteUnreadable records the ranges that a record leaves unreadable. A clone inherits those of its original.
func (w *writer) noteUnreadable(r *stream.Record) {
	note := func(lost stream.Range) {
		w.open.unreadable = addRange(w.open.unreadable, lost)
		w.manifest.Backup.Unreadable = addRange(w.manifest.Backup.Unreadable, lost)
	}
	switch r.Kind {
	case stream.Unreadable:
		note(stream.Range{Inode: r.Inode, Offset: r.Offset, Size: r.Size})
	case stream.Clone:
		for _, ranges := range [][]stream.Range{w.inherited, w.manifest.Backup.Unreadable} {
			for _, lost := range ranges {
				if lost.Inode == r.Source {
					note(stream.Range{Inode: r.Inode, Offset: lost.Offset, Size: lost.Size})
				}
			}
		}
	}
}
