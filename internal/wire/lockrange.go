package wire

import "slices"

// LockRangesMax is the most ranges that one owner holds of an inode.
const LockRangesMax = 4096

// LockRange is a locked range, both ends included.
type LockRange struct {
	Start, End uint64
	Type       LockType
	PID        uint32
	Since      int64 // operation time at which it was granted
}

// LockRanges is what an owner has locked of an inode: in order, without overlaps, and two
// that touch differ in type or process.
type LockRanges []LockRange

// Fields codes ranges and checks them.
func (l *LockRanges) Fields(c *Codec) {
	List(c, (*[]LockRange)(l), LockRangesMax, func(c *Codec, e *LockRange) {
		U64(c, &e.Start)
		U64(c, &e.End)
		U8(c, &e.Type)
		U32(c, &e.PID)
		I64(c, &e.Since)
	})
	if !c.Reading() || c.Err() != nil {
		return
	}
	for i, e := range *l {
		if e.Type != Shared && e.Type != Exclusive || e.Start > e.End || i > 0 && (*l)[i-1].End >= e.Start {
			c.Fail("invalid locked range %d: bytes %d to %d, type %d", i, e.Start, e.End, e.Type)
			return
		}
	}
}

// Lay returns the ranges of an owner after n was laid over them: what they had
// of its range is replaced, or with type Unlocked removed, and ranges that
// touch and are alike become one. It does not change l.
func (l LockRanges) Lay(n LockRange) LockRanges {
	out := make(LockRanges, 0, len(l)+2)
	placed := n.Type == Unlocked
	for _, r := range l {
		if r.Start > n.End && !placed {
			out, placed = out.join(n), true
		}
		if r.End < n.Start || r.Start > n.End {
			out = out.join(r)
			continue
		}
		if r.Start <= n.Start && r.End >= n.End && r.Type == n.Type && r.PID == n.PID {
			return l // it has it already
		}
		if r.Start < n.Start {
			left := r
			left.End = n.Start - 1
			out = out.join(left)
		}
		if r.End > n.End {
			if !placed {
				out, placed = out.join(n), true
			}
			right := r
			right.Start = n.End + 1
			out = out.join(right)
		}
	}
	if !placed {
		out = out.join(n)
	}
	return out
}

// join appends a range that begins after the last one ends.
func (l LockRanges) join(r LockRange) LockRanges {
	if k := len(l) - 1; k >= 0 && l[k].End+1 == r.Start && l[k].Type == r.Type && l[k].PID == r.PID {
		l[k].End, l[k].Since = r.End, min(l[k].Since, r.Since)
		return l
	}
	return append(l, r)
}

// Meets returns the first range that keeps others from locking [start, end]
// with a type, and whether there is one.
func (l LockRanges) Meets(start, end uint64, t LockType) (LockRange, bool) {
	k, _ := slices.BinarySearchFunc(l, start, func(r LockRange, at uint64) int {
		if r.End < at {
			return -1
		}
		return 1
	})
	for ; k < len(l) && l[k].Start <= end; k++ {
		if t == Exclusive || l[k].Type == Exclusive {
			return l[k], true
		}
	}
	return LockRange{}, false
}

// Exclusive tells whether any of [start, end] is locked exclusively.
func (l LockRanges) Exclusive(start, end uint64) bool {
	_, ok := l.Meets(start, end, Shared)
	return ok
}

// Covers tells whether all of [start, end] is locked with exactly a type.
func (l LockRanges) Covers(start, end uint64, t LockType) bool {
	for _, r := range l {
		if r.End < start {
			continue
		}
		if r.Start > start || r.Type != t {
			return false
		}
		if r.End >= end {
			return true
		}
		start = r.End + 1
	}
	return false
}
