package rpc

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// batchWait is how long a sync waits for its batch before it is also sent separately (a hedged request).
// One hung disk delays the whole batch, so this must be well below the timeouts that detect failures.
const batchWait = 250 * time.Millisecond

// SyncBatches holds syncs that were sent in one message per node. K identifies a sync, including its epoch.
// A batch only ever reports success. All errors come from separate requests. The nil value has no syncs.
type SyncBatches[K comparable] map[K]batchEntry

type batchEntry struct {
	*batch
	index int
}

type batch struct {
	ended  context.Context // done when the call has returned
	waited context.Context // done then, or after batchWait
	synced []bool          // valid once ended is done; nil if the call has failed
}

func (e batchEntry) succeeded() bool {
	return e.ended.Err() != nil && e.synced != nil && e.synced[e.index]
}

// StartSyncBatches calls send in the background for each address that has several syncs. It leaves out the syncs
// beyond wire.SyncBatchMax.
func StartSyncBatches[K comparable](clk clock.Clock, byAddr map[string][]K, send func(addr string, syncs []K, reply wire.Message) error) SyncBatches[K] {
	all := SyncBatches[K]{}
	for _, addr := range slices.Sorted(maps.Keys(byAddr)) { // a simulation must be repeatable
		syncs := byAddr[addr]
		if addr == "" || len(syncs) < 2 {
			continue
		}
		syncs = syncs[:min(len(syncs), wire.SyncBatchMax)]
		b := startBatch(clk, len(syncs), func(reply wire.Message) error { return send(addr, syncs, reply) })
		for i, key := range syncs {
			all[key] = batchEntry{b, i}
		}
	}
	return all
}

func startBatch(clk clock.Clock, n int, send func(reply wire.Message) error) *batch {
	ended, end := context.WithCancel(context.Background())
	waited, endWait := context.WithCancel(ended)
	b := &batch{ended: ended, waited: waited}
	stop := clk.AfterFunc(batchWait, endWait)
	go func() {
		defer end()
		defer stop()
		var reply wire.SyncBatchReply
		if send(&reply) == nil && len(reply.Synced) == n {
			b.synced = reply.Synced
		}
	}()
	return b
}

// Do returns nil if a sync succeeds in its batch. It calls separately if the sync is in no batch,
// has not succeeded there, or is late.
func (b SyncBatches[K]) Do(ctx context.Context, key K, separately func(context.Context) error) error {
	e, ok := b[key]
	if !ok {
		return separately(ctx)
	}
	select {
	case <-e.waited.Done():
	case <-ctx.Done():
	}
	if e.succeeded() {
		return nil
	}
	// A late batch still counts, because the separate request may have to sync newer writes too.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ended, func() {
		if e.succeeded() {
			cancel()
		}
	})()
	if err := separately(ctx); !e.succeeded() {
		return err
	}
	return nil
}
