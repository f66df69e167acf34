package kv

// Limits of the default block cache, in bytes.
const (
	// CacheDefault is the block cache if Options names none, and the least that CacheFor returns.
	CacheDefault = 64 << 20
	// cacheAutoMax is the most that CacheFor returns.
	cacheAutoMax = 4 << 30
)

// cacheShare is the inverse of the fraction of a machine's memory that the block cache takes by default.
const cacheShare = 32

// CacheFor returns the default size of the block cache on a machine with the given memory.
func CacheFor(memory uint64) int64 {
	return int64(min(max(memory/cacheShare, CacheDefault), cacheAutoMax))
}

// expansion is about how many times larger a block is in the cache than on disk, where it is compressed.
const expansion = 4

// Stats describes the size of a store and the use of its block cache.
type Stats struct {
	DiskBytes  uint64 // all files
	TableBytes uint64 // the current tables
	CacheBytes uint64 // the limit of the cache
	// CacheHits and CacheMisses count reads of blocks since the store was opened.
	CacheHits, CacheMisses uint64
}

// ExceedsCache reports whether the store is too large to be cached completely.
func (s Stats) ExceedsCache() bool { return s.TableBytes*expansion > s.CacheBytes }

// Stats returns the current figures, or zeros if the store is closed.
func (s *Store) Stats() Stats {
	in, err := s.acquire()
	if err != nil {
		return Stats{}
	}
	defer in.release()
	m := in.db.Metrics()
	return Stats{
		DiskBytes: m.DiskSpaceUsage(), TableBytes: uint64(m.Total().TablesSize), CacheBytes: uint64(s.o.CacheBytes),
		CacheHits: uint64(m.BlockCache.Hits), CacheMisses: uint64(m.BlockCache.Misses),
	}
}
