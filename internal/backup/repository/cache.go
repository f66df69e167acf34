package repository

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/ashlarfs/ashlar/internal/backup/store"
)

// rereadsPerBackup is the number of cached manifests that each backup reads again, to notice damage.
const rereadsPerBackup = 4

// Cache keeps the manifests of one job in memory, so that the requests of a backup do not grow
// with the number of earlier backups. The zero value is an empty cache.
type Cache struct {
	mu        sync.Mutex
	manifests map[string][]byte // by object name
	names     []string          // in the order in which they were cached
}

// ForBackup returns a view of a store for the steps of one backup. The view reads manifests from the
// cache, and repeats a listing only after it has changed the store. A verification must not use it.
func (c *Cache) ForBackup(s store.Store) store.Store {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := c.names[:min(len(c.names), rereadsPerBackup)]
	for _, name := range oldest {
		delete(c.manifests, name)
	}
	c.names = c.names[len(oldest):]
	return &cachedStore{Store: s, cache: c, rereads: oldest, listings: map[string][]store.Object{}}
}

func (c *Cache) get(name string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.manifests[name]
}

// add ignores everything but an intact manifest.
func (c *Cache) add(name string, data []byte) {
	if sum, ok := strings.CutSuffix(path.Base(name), manifestSuffix); !ok || sumOf(data) != sum {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.manifests == nil {
		c.manifests = map[string][]byte{}
	}
	if c.manifests[name] == nil {
		c.manifests[name], c.names = data, append(c.names, name)
	}
}

// dropStale removes the manifests that the listing of a prefix lacks, or has with another size.
func (c *Cache) dropStale(prefix string, objects []store.Object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	listed := map[string]bool{}
	for _, o := range objects {
		if b := c.manifests[o.Name]; b != nil && int64(len(b)) == o.Size {
			listed[o.Name] = true
		}
	}
	c.names = slices.DeleteFunc(c.names, func(name string) bool {
		stale := strings.HasPrefix(name, prefix) && !listed[name]
		if stale {
			delete(c.manifests, name)
		}
		return stale
	})
}

type cachedStore struct {
	store.Store
	cache *Cache

	mu       sync.Mutex                // is held during a listing, so that a concurrent change discards it
	listings map[string][]store.Object // by prefix
	rereads  []string                  // the manifests to read during the first listing
}

func (s *cachedStore) List(ctx context.Context, prefix string) ([]store.Object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	objects, ok := s.listings[prefix]
	if !ok {
		var err error
		if objects, err = s.listAndReread(ctx, prefix); err != nil {
			return nil, err
		}
		s.cache.dropStale(prefix, objects)
		s.listings[prefix] = objects
	}
	return slices.Clone(objects), nil
}

// listAndReread saves a round trip to the store. A manifest that it cannot read stays out of the cache,
// so the caller reads it again and gets the error.
func (s *cachedStore) listAndReread(ctx context.Context, prefix string) ([]store.Object, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, name := range s.rereads {
		wg.Go(func() { _, _ = s.Read(ctx, name, 0, store.ToEnd) })
	}
	s.rereads = nil
	return s.Store.List(ctx, prefix)
}

func (s *cachedStore) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if b := s.cache.get(name); b != nil && offset == 0 && length == store.ToEnd {
		return b, nil
	}
	b, err := s.Store.Read(ctx, name, offset, length)
	if err == nil {
		s.cache.add(name, b)
	}
	return b, err
}

func (s *cachedStore) Create(ctx context.Context, name string, data []byte) error {
	defer s.forgetListings()
	err := s.Store.Create(ctx, name, data)
	if err == nil {
		s.cache.add(name, data)
	}
	return err
}

func (s *cachedStore) Delete(ctx context.Context, name string) error {
	defer s.forgetListings()
	return s.Store.Delete(ctx, name)
}

func (s *cachedStore) forgetListings() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.listings)
}
