package index

import (
	"sync/atomic"
	"unsafe"

	"github.com/ashlarfs/ashlar/internal/chunkserver/store/extent"
	"github.com/ashlarfs/ashlar/internal/sys/lru"
)

const (
	// windowExtents is the most extents that the cache keeps for one window.
	windowExtents = 80
	// entrySize is about the memory of a cache entry without its contents.
	entrySize = 160
	// missesPerLoad is the number of misses for which one of the smallest windows is loaded. A part that needs
	// them may be far larger than the cache, and only its busy windows repay their loading.
	missesPerLoad = 16
	// stampBits selects the number of stamps.
	stampBits = 12
)

// windowSizes are the sizes of the ranges that are cached as a whole. Large ones suit long or rare extents.
var windowSizes = [...]uint64{64 << 20, 1 << 20, 64 << 10}

// cache keeps decoded layers and extents.
//
// An entry is valid while the stamp of its layer or part is unchanged. A commit increments the stamps of
// what it changes before it starts and after it ends. While a stamp is odd, lookups bypass the cache.
type cache struct {
	layers  *lru.Cache[LayerKey, cachedLayer]
	windows *lru.Cache[window, cachedWindow]
	stamps  [1 << stampBits]atomic.Uint64
	// levels has the index in windowSizes that has last suited a part.
	levels [1 << stampBits]atomic.Int32
	// aligned says that the last short scan of a part found one extent, which ended with the range.
	aligned [1 << stampBits]atomic.Bool
	misses  atomic.Uint32
}

type cachedLayer struct {
	stamp uint64
	layer *Layer
}

type window struct {
	part        uint64 // the serial number
	start, size uint64
}

type cachedWindow struct {
	stamp   uint64
	extents extent.List
}

func newCache(bytes int) *cache {
	return &cache{layers: lru.New[LayerKey, cachedLayer](bytes / 4), windows: lru.New[window, cachedWindow](bytes - bytes/4)}
}

// stampOf returns the index of the stamp for a number, by Fibonacci hashing.
func stampOf(n uint64) int { return int(n * 0x9e3779b97f4a7c15 >> (64 - stampBits)) }

func (k LayerKey) stamp() int { return stampOf(^(k.Group<<40 ^ uint64(k.ID))) }
func (p Part) stamp() int     { return stampOf(p.Serial) }

// Layer returns a layer, or nil if there is none.
func (x *Index) Layer(k LayerKey) (*Layer, error) {
	if x.isNew(k.Group) {
		return nil, nil
	}
	stamp := x.cache.stamps[k.stamp()].Load()
	if c, ok := x.cache.layers.Get(k); ok && c.stamp == stamp {
		return c.layer, nil
	}
	l := new(Layer)
	if ok, err := x.get(k.key(), l); err != nil || !ok {
		return nil, err
	}
	if stamp%2 == 0 {
		x.cache.layers.Put(k, cachedLayer{stamp, l}, 2*entrySize+len(l.Attributes))
	}
	return l, nil
}

// Moves returns a number that changes before extents move between parts. Lookups in several parts are
// consistent if it is the same before and after them.
func (x *Index) Moves() uint64 { return x.moves.Load().commit }

// Extents returns extents of a part that include all those that overlap [lo, hi). The caller must not change them.
func (x *Index) Extents(p Part, lo, hi uint64) (extent.List, error) {
	if x.isNew(p.Serial) {
		return nil, nil
	}
	moving := x.moves.Load().running
	list, err := x.committedExtents(p, lo, hi)
	if moving != nil {
		list = moving[p].Overlapping(lo, hi).Over(list).WithoutErased()
	}
	return list, err
}

func (x *Index) committedExtents(p Part, lo, hi uint64) (extent.List, error) {
	stamp, hint := x.cache.stamps[p.stamp()].Load(), &x.cache.levels[p.stamp()]
	level := int(hint.Load())
	windowAt := func(level int) (window, bool) {
		size := windowSizes[level%len(windowSizes)]
		w := window{p.Serial, lo &^ (size - 1), size}
		return w, stamp%2 == 0 && hi <= w.start+size
	}
	for i := range windowSizes {
		if w, usable := windowAt(level + i); usable {
			if c, ok := x.cache.windows.Get(w); ok && c.stamp == stamp {
				return c.extents.Overlapping(lo, hi), nil
			}
		}
	}
	if w, usable := windowAt(level); usable && (level < len(windowSizes)-1 || x.cache.misses.Add(1)%missesPerLoad == 0) {
		list, err := x.ScanExtents(nil, p, w.start, w.start+w.size, windowExtents+1)
		if err != nil {
			return nil, err
		}
		if len(list) <= windowExtents {
			if len(list) <= 1 {
				hint.Store(int32(max(level-1, 0)))
			}
			x.cache.windows.Put(w, cachedWindow{stamp, list}, memorySize(list))
			return list.Overlapping(lo, hi), nil
		}
		hint.Store(int32(min(level+1, len(windowSizes)-1)))
	}
	list, err := x.ScanExtents(nil, p, lo, hi, NoLimit)
	if len(list) <= 1 && hi-lo > windowSizes[level] {
		hint.Store(int32(max(level-1, 0)))
	}
	return list, err
}

func memorySize(list extent.List) int {
	size := entrySize + cap(list)*int(unsafe.Sizeof(extent.Extent{}))
	for i := range list {
		size += cap(list[i].Sums) + len(list[i].Stripe)
	}
	return size
}
