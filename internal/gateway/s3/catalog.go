package s3

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// snapshotAgeMax bounds how long a change can go unnoticed if a watch is stuck at an old leader.
	snapshotAgeMax = state.S3CacheAge
	// throttleInterval is the least time between the reads that unauthenticated requests cause.
	throttleInterval = 25 * time.Millisecond
	// watchPause is the pause after a failed watch.
	watchPause = 500 * time.Millisecond
)

// catalog caches the configuration records of buckets, S3 keys and trusted proxies.
//
// One goroutine reads them, so concurrent refreshes share a read. A read that finds no change costs
// one small request.
type catalog struct {
	conf    *Config
	docs    ashlar.DocumentStore
	current atomic.Pointer[snapshot] // never nil
	wake    chan struct{}

	mu   sync.Mutex
	next *pendingRead // the read that has not begun yet, or nil
}

type pendingRead struct {
	done     chan struct{}
	snapshot *snapshot
	err      error
}

func newCatalog(conf *Config, docs ashlar.DocumentStore) *catalog {
	c := &catalog{conf: conf, docs: docs, wake: make(chan struct{}, 1)}
	c.current.Store(&snapshot{began: conf.Clock.Now().Add(-snapshotAgeMax)})
	return c
}

// recent returns a snapshot that is younger than snapshotAgeMax.
func (c *catalog) recent(ctx context.Context) (*snapshot, error) {
	if s := c.current.Load(); c.conf.Clock.Now().Sub(s.began) < snapshotAgeMax {
		return s, nil
	}
	return c.refresh(ctx)
}

// refresh returns a snapshot that has every change from before the call.
func (c *catalog) refresh(ctx context.Context) (*snapshot, error) {
	c.mu.Lock()
	if c.next == nil {
		c.next = &pendingRead{done: make(chan struct{})}
		c.wake <- struct{}{} // run has taken the previous signal before it cleared next
	}
	read := c.next
	c.mu.Unlock()
	select {
	case <-read.done:
		return read.snapshot, read.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// refreshThrottled is refresh for a caller who is not authenticated.
func (c *catalog) refreshThrottled(ctx context.Context) (*snapshot, error) {
	asked := c.conf.Clock.Now()
	if wait := c.current.Load().began.Add(throttleInterval).Sub(asked); wait > 0 && !clock.Sleep(ctx, c.conf.Clock, wait) {
		return nil, ctx.Err()
	}
	if s := c.current.Load(); asked.Before(s.began) {
		return s, nil
	}
	return c.refresh(ctx)
}

// run carries out the reads until ctx ends.
func (c *catalog) run(ctx context.Context) {
	for {
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		read := c.next
		c.next = nil
		c.mu.Unlock()
		if read.snapshot, read.err = c.read(ctx); read.err == nil {
			c.current.Store(read.snapshot)
		}
		close(read.done)
	}
}

// watch refreshes the catalog whenever a record with the prefix changes, until ctx ends.
func (c *catalog) watch(ctx context.Context, prefix string) {
	for ctx.Err() == nil {
		s, err := c.refresh(ctx)
		if err == nil {
			_, err = c.docs.WatchDocuments(ctx, prefix, s.revision)
		}
		if err != nil { // requests read for themselves meanwhile, and report the error
			clock.Sleep(ctx, c.conf.Clock, watchPause)
		}
	}
}

func (c *catalog) read(ctx context.Context) (*snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	old, began := c.current.Load(), c.conf.Clock.Now()
	_, revision, err := c.docs.Documents(ctx, admin.BucketDocuments+"/") // no document has this prefix
	if err != nil {
		return nil, err
	}
	if old.buckets != nil && revision == old.revision {
		s := *old
		s.began = began
		return &s, nil
	}
	buckets, _, err := c.docs.Documents(ctx, admin.BucketDocuments)
	if err != nil {
		return nil, err
	}
	keys, _, err := c.docs.Documents(ctx, admin.S3KeyDocuments)
	if err != nil {
		return nil, err
	}
	d, err := state.Find(ctx, c.docs, wire.ProxiesDocument)
	if err != nil {
		return nil, err
	}
	var proxies wire.TrustedProxies
	if d.Version != 0 { // a damaged record fails all requests, because a proxy's address could pass for a client's
		if err := state.Decode(d, &proxies); err != nil {
			return nil, err
		}
	}
	encryption, err := state.ReadEncryption(ctx, c.docs)
	if err != nil && !errors.Is(err, ashlar.Corrupt) {
		return nil, err
	}
	s := old.update(c.conf, buckets, keys)
	s.proxies = proxies.Networks
	s.encrypted = encryption.Required
	s.began, s.revision = began, revision
	return s, nil
}
