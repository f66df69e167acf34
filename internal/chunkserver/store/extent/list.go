package extent

import (
	"slices"
	"sort"
)

// List is extents in ascending order that do not overlap.
type List []Extent

// Overlapping returns the extents that overlap [lo, hi), unchanged. It shares the list's memory.
func (l List) Overlapping(lo, hi uint64) List {
	l = l[sort.Search(len(l), func(i int) bool { return l[i].End > lo }):]
	return l[:sort.Search(len(l), func(i int) bool { return l[i].Start >= hi })]
}

// AppendClipped appends the parts of other extents that lie within [lo, hi).
func (l List) AppendClipped(other List, lo, hi uint64) List {
	if lo >= hi {
		return l
	}
	other = other.Overlapping(lo, hi)
	for i := range other {
		l = append(l, other[i].Slice(lo, hi))
	}
	return l
}

// Over returns the extents of l, and the parts of lower that show between them. It may return one of the two lists.
func (l List) Over(lower List) List {
	if len(lower) == 0 {
		return l
	}
	if len(l) == 0 {
		return lower
	}
	out, at := make(List, 0, len(l)+len(lower)+1), uint64(0)
	for i := range l {
		out = append(out.AppendClipped(lower, at, l[i].Start), l[i])
		at = l[i].End
	}
	return out.AppendClipped(lower, at, Endless)
}

// WithoutErased returns the list without its Erased extents. It does not change l.
func (l List) WithoutErased() List {
	for i := range l {
		if l[i].Kind == Erased {
			return slices.DeleteFunc(slices.Clone(l), func(e Extent) bool { return e.Kind == Erased })
		}
	}
	return l
}

// Uncovered returns the smallest range that contains all gaps of the list within [lo, hi). The range is
// empty if there is no gap.
func (l List) Uncovered(lo, hi uint64) (uint64, uint64) {
	for i := 0; i < len(l) && l[i].Start <= lo; i++ {
		lo = max(lo, l[i].End)
	}
	for i := len(l) - 1; i >= 0 && l[i].End >= hi; i-- {
		hi = min(hi, l[i].Start)
	}
	return lo, max(lo, hi)
}

// End returns the end of the last extent, or 0.
func (l List) End() uint64 {
	if len(l) == 0 {
		return 0
	}
	return l[len(l)-1].End
}
