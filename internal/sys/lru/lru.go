// Package lru is a cache that is bounded by the total size of its values. It approximates
// least-recently-used eviction with two generations, so a hit usually changes nothing.
package lru

import "sync"

// Cache maps keys to values. Its methods may be called concurrently.
type Cache[K comparable, V any] struct {
	capacity int

	mu            sync.Mutex
	recent, older map[K]entry[V]
	recentSize    int
}

type entry[V any] struct {
	value V
	size  int
}

// New returns a cache whose values have a total size of about capacity at most.
func New[K comparable, V any](capacity int) *Cache[K, V] {
	return &Cache[K, V]{capacity: capacity, recent: map[K]entry[V]{}}
}

// Get returns the value of a key.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.recent[key]
	if !ok {
		if e, ok = c.older[key]; ok {
			c.add(key, e)
		}
	}
	return e.value, ok
}

// Put sets the value of a key.
func (c *Cache[K, V]) Put(key K, value V, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(key, entry[V]{value, size})
}

func (c *Cache[K, V]) add(key K, e entry[V]) {
	if c.recentSize += e.size - c.recent[key].size; c.recentSize > c.capacity/2 {
		c.recent, c.older, c.recentSize = map[K]entry[V]{}, c.recent, e.size
	}
	c.recent[key] = e
}
