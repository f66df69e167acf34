package fair

import "container/list"

// Cache is the eviction order of a cache that clients share. When it is full, a client that has
// its equal share replaces its own oldest entry. Any other client replaces the oldest entry of
// all. The zero value is empty. It is not safe for concurrent use.
type Cache[K comparable, V any] struct {
	all     list.List // of *Entry, oldest first
	clients map[K]*list.List
}

// Entry is a value in a Cache.
type Entry[K comparable, V any] struct {
	Value V

	client          K
	inAll, inClient *list.Element
}

// Add adds the newest entry. If the cache had limit entries, it also returns the one that it evicted.
func (c *Cache[K, V]) Add(client K, v V, limit int) (added, evicted *Entry[K, V]) {
	if c.all.Len() >= limit {
		evicted = c.Oldest()
		if own := c.clients[client]; own != nil && own.Len() >= limit/len(c.clients) {
			evicted = own.Front().Value.(*Entry[K, V])
		}
		c.Remove(evicted)
	}
	if c.clients == nil {
		c.clients = map[K]*list.List{}
	}
	if c.clients[client] == nil {
		c.clients[client] = list.New()
	}
	added = &Entry[K, V]{Value: v, client: client}
	added.inAll, added.inClient = c.all.PushBack(added), c.clients[client].PushBack(added)
	return added, evicted
}

// Oldest returns the oldest entry, or nil if the cache is empty.
func (c *Cache[K, V]) Oldest() *Entry[K, V] {
	if c.all.Len() == 0 {
		return nil
	}
	return c.all.Front().Value.(*Entry[K, V])
}

// Touch makes an entry of the cache the newest.
func (c *Cache[K, V]) Touch(e *Entry[K, V]) {
	c.all.MoveToBack(e.inAll)
	c.clients[e.client].MoveToBack(e.inClient)
}

// Remove removes an entry of the cache.
func (c *Cache[K, V]) Remove(e *Entry[K, V]) {
	own := c.clients[e.client]
	c.all.Remove(e.inAll)
	if own.Remove(e.inClient); own.Len() == 0 {
		delete(c.clients, e.client)
	}
}
