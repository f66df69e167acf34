package kv

import (
	"sync"
	"sync/atomic"
)

// Limits of a keyCache.
const (
	keyCacheMax    = 4096
	cachedBytesMax = 1 << 10 // bytes of a key and its value
)

// keyCache is a write-through cache for the lookups of one instance and its views. Most requests
// read the same few keys: their session, their volume and its settings.
//
// It numbers the batches. An entry is correct for every state from its batch since up to batch begun.
// A view shows a state from its batch [Snap.after] up to batch begun. So a view may use an entry
// if since <= after, and may add one if after == begun.
type keyCache struct {
	committed atomic.Uint64 // the last batch that the engine is known to have

	mu      sync.Mutex
	begun   uint64 // the last batch that the engine may have
	entries map[string]*cachedValue
}

type cachedValue struct {
	value []byte
	found bool
	since uint64
}

// get returns a copy of the value that a view has for key, if that is cached.
func (c *keyCache) get(key []byte, after uint64) (value []byte, found, cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[string(key)]
	if e == nil || e.since > after {
		return nil, false, false
	}
	if e.found {
		value = append([]byte{}, e.value...)
	}
	return value, e.found, true
}

// add caches a copy of the value that a view has read from the engine.
func (c *keyCache) add(key, value []byte, found bool, after uint64) {
	if len(key)+len(value) > cachedBytesMax || checkKey(key) != nil { // the store's own keys change without an Op
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if after != c.begun {
		return
	}
	if c.entries == nil {
		c.entries = map[string]*cachedValue{}
	} else if len(c.entries) >= keyCacheMax {
		clear(c.entries)
	}
	c.entries[string(key)] = &cachedValue{append([]byte(nil), value...), found, after}
}

// apply updates the cached keys that ops change, and then calls commit, which passes ops to the
// engine. The caller holds Store.applyMu.
func (c *keyCache) apply(ops []Op, commit func() error) error {
	c.mu.Lock()
	c.begun++
	batch := c.begun
	for _, op := range ops {
		if len(op.Key)+len(op.Value) > cachedBytesMax {
			delete(c.entries, string(op.Key))
		} else if e := c.entries[string(op.Key)]; e != nil {
			*e = cachedValue{append(e.value[:0], op.Value...), !op.Delete, batch}
		}
	}
	c.mu.Unlock()
	err := commit()
	if err != nil {
		c.mu.Lock()
		clear(c.entries)
		c.mu.Unlock()
	}
	c.committed.Store(batch)
	return err
}
