package index

import (
	"math"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/coding"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
)

const (
	// NoLimit is a limit of ScanExtents that is never reached.
	NoLimit = math.MaxInt
	// shortRange is the longest range that ScanExtents expects to be one extent.
	shortRange = 32 << 10
)

// ScanExtents appends up to limit extents of a part that overlap [lo, hi). It bypasses the cache.
func (x *Index) ScanExtents(list extent.List, p Part, lo, hi uint64, limit int) (extent.List, error) {
	if x.isNew(p.Serial) {
		return list, nil
	}
	if hi-lo > shortRange {
		return x.scanExtents(list, p, lo, hi, limit)
	}
	// Small writes of one size leave extents that end where the next lookups do. Getting such a row costs
	// far less than a scan, which reads a block at each level of the engine.
	aligned := &x.cache.aligned[p.stamp()]
	if aligned.Load() {
		if e, ok, err := x.extentEndingAt(p, hi); err != nil || ok && e.Start <= lo {
			return append(list, e), err
		}
	}
	before := len(list)
	list, err := x.scanExtents(list, p, lo, hi, limit)
	aligned.Store(len(list) == before+1 && list[before].Start <= lo && list[before].End == hi)
	return list, err
}

func (x *Index) extentEndingAt(p Part, end uint64) (e extent.Extent, ok bool, err error) {
	key := p.extentKey(end)
	value, ok, err := x.rows.get(key)
	if ok && err == nil {
		e, err = decodeExtent(key, value)
	}
	return e, ok, err
}

func (x *Index) scanExtents(list extent.List, p Part, lo, hi uint64, limit int) (extent.List, error) {
	err := x.scan(p.extentKey(lo+1), p.extentKey(extent.Endless+1), func(key, value []byte) error {
		e, err := decodeExtent(key, value)
		if err != nil {
			return err
		}
		if e.Start < hi {
			list = append(list, e)
		}
		limit--
		return stopIf(e.End >= hi || limit == 0)
	})
	return list, err
}

func decodeExtent(key, value []byte) (extent.Extent, error) {
	r := coding.NewReader(value)
	e := extent.Read(r, be.Uint64(key[partKeySize:]))
	return e, malformed(key, r.Finish())
}

// ScanBlocks is like ScanExtents, but stops at a block boundary soon after the limit. It also returns the
// position up to which the list is complete, which is hi unless the limit was reached.
func (x *Index) ScanBlocks(list extent.List, p Part, lo, hi uint64, limit int) (_ extent.List, end uint64, err error) {
	before := len(list)
	if list, err = x.ScanExtents(list, p, lo, hi, limit); err != nil || len(list)-before < limit {
		return list, hi, err
	}
	if end = min(hi, extent.RoundUp(max(lo, list[len(list)-1].Start)+1)); list.End() < end {
		list, err = x.ScanExtents(list, p, list.End(), end, NoLimit)
	}
	return list, end, err
}

// Overlaps divides new extents into runs, and calls f with each run and the old extents of a part that it
// overlaps. No old extent is passed twice. After about limit old extents it clips the run, and returns the
// position at which it has stopped. Otherwise it returns extent.Endless.
func (x *Index) Overlaps(p Part, list extent.List, limit int, f func(run, old extent.List)) (uint64, error) {
	var old extent.List
	for len(list) > 0 {
		n := 0
		for old = old[:0]; n < len(list) && (n == 0 || list[n].Start < old.End()); {
			lo := max(list[n].Start, old.End())
			for n++; n < len(list) && list[n].Start == list[n-1].End; {
				n++
			}
			hi := list[n-1].End
			if lo >= hi {
				continue
			}
			var end uint64
			var err error
			if old, end, err = x.ScanBlocks(old, p, lo, hi, max(1, limit-len(old))); err != nil {
				return 0, err
			}
			if end < hi {
				f(extent.List(nil).AppendClipped(list[:n], 0, end), old)
				return end, nil
			}
		}
		f(list[:n], old)
		list, limit = list[n:], limit-len(old)
	}
	return extent.Endless, nil
}
