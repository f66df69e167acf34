package chunkserver

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Unresolved blocks and incomplete chunks are retried in each new epoch, and after a pause. The pause is
// retryShare times as long as the last failed attempts, within these bounds.
const (
	retryShare         = 100
	unresolvedRetryMin = 5 * time.Second
	unresolvedRetryMax = 10 * time.Minute
)

// restoringMax is how many missing files a disk copies from other replicas at once.
const restoringMax = 4

// repairQueue repairs the known damage of an in-sync replica in the background, one chunk at a time.
type repairQueue struct {
	t          *replica
	readErrors readErrors
	// restoring says that incomplete chunks await their repair. It changes under mu.
	restoring atomic.Bool

	mu         sync.Mutex
	pending    map[wire.ChunkKey]bool // chunks with more damage than a request has met
	written    map[wire.ChunkKey]bool // chunks that beforeWrite has repaired in writtenIn
	writtenIn  ashlar.Epoch
	running    bool
	unfinished bool         // incomplete chunks await a retry
	epoch      ashlar.Epoch // of the last run
	due        clock.Time   // of the next retry
}

func (q *repairQueue) add(k chunkstore.Key) {
	q.mu.Lock()
	q.pending[wire.ChunkKey{Layer: k.Layer, Index: k.Index}] = true
	q.mu.Unlock()
	q.poll()
}

// beforeWrite repairs the damaged records and unresolved blocks of a write's chunk, while the only other copies are on
// syncing replicas. The write would change such a copy, which could then no longer match a digest (I-16).
func (q *repairQueue) beforeWrite(ctx context.Context, w *wire.Write) error {
	t, name := q.t, wire.ChunkKey{Layer: w.Layer, Index: w.Chunk}
	t.mu.Lock()
	needed := t.hasOnlySyncingPeers()
	if t.mu.Unlock(); !needed {
		return nil
	}
	k := t.key(name)
	if !q.needsRepair(k, w) {
		return nil
	}
	err := t.withChunk(ctx, k, w.Epoch, func() error {
		if !q.needsRepair(k, w) { // another write has been first
			return nil
		}
		err := t.repairer(w.Epoch).AllReplicas(t.localJob(w.Epoch), k)
		if unlessDamage(err) != nil && !errors.Is(err, ashlar.NoSpace) { // the write may use the reserve
			return err
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.writtenIn != w.Epoch {
			q.written, q.writtenIn = map[wire.ChunkKey]bool{}, w.Epoch
		}
		q.written[name] = true
		return nil
	})
	return retryIfCanceled(err)
}

// needsRepair reports whether a write would meet damaged records, or unresolved blocks that beforeWrite has not
// tried in its epoch.
func (q *repairQueue) needsRepair(k chunkstore.Key, w *wire.Write) bool {
	q.mu.Lock()
	tried := q.writtenIn == w.Epoch && q.written[wire.ChunkKey{Layer: k.Layer, Index: k.Index}]
	q.mu.Unlock()
	lost, err := chunkstore.LostRecords(q.t.d.store, k, w.Off, w.Len)
	return lost != nil || err != nil || !tried && q.t.d.store.Unresolved().Has(k)
}

// noteMissing updates q.restoring. A chunk without a source does not count. A chunk is also listed as
// unresolved during its repair, so a run never clears the flag before its end.
func (q *repairQueue) noteMissing() {
	t := q.t
	awaited := func(k wire.ChunkKey) bool { return !t.d.store.Unresolved().Has(t.key(k)) }
	q.mu.Lock()
	defer q.mu.Unlock()
	q.restoring.Store(q.running && q.restoring.Load() || slices.ContainsFunc(t.d.store.Incomplete(t.group), awaited))
}

// addIncomplete adds the chunks that have lost their files or records.
func (q *repairQueue) addIncomplete() {
	keys := setOf(q.t.d.store.Incomplete(q.t.group))
	q.mu.Lock()
	maps.Copy(q.pending, keys)
	q.mu.Unlock()
	q.poll()
}

// poll starts a run if there may be work.
func (q *repairQueue) poll() {
	t := q.t
	q.readErrors.dropResolved(t.d.store.Unresolved())
	t.mu.Lock()
	cfg, phase := t.sm.Config(), t.sm.Phase()
	e, at := cfg.Epoch, cfg.Index(t.d.number())
	ready := t.recovered && (phase == replication.Serving || phase == replication.Following && at >= 0 && cfg.Members[at].State == ashlar.InSync)
	t.mu.Unlock()

	q.mu.Lock()
	defer q.mu.Unlock()
	// A copy from the primary or a merge can restore a header outside of a run. It gets time to complete the chunk.
	if !q.running && !q.unfinished && len(t.d.store.Unresolved().Pending(t.group)) > 0 {
		q.unfinished, q.due = true, max(q.due, t.l.s.clk.Now().Add(unresolvedRetryMin))
	}
	retry := e != q.epoch || (q.unfinished || q.restoring.Load() || t.d.store.Unresolved().Count(t.group) > 0) && !t.l.s.clk.Now().Before(q.due)
	if !ready || q.running || !retry && len(q.pending) == 0 {
		return
	}
	pending, newEpoch := q.pending, e != q.epoch
	q.pending, q.epoch = map[wire.ChunkKey]bool{}, e
	q.running = t.l.spawn(func() {
		recorded := func(k wire.ChunkKey) bool { return t.d.store.Unresolved().Has(t.key(k)) }
		if newEpoch {
			maps.Copy(pending, setOf(t.d.store.Incomplete(t.group)))
		} else if retry {
			maps.Copy(pending, setOf(slices.DeleteFunc(t.d.store.Incomplete(t.group), recorded)))
		}
		if retry {
			maps.Copy(pending, setOf(t.d.store.Unresolved().Pending(t.group)))
		}
		if newEpoch && phase == replication.Serving { // only the previous primary may have recorded them as unresolved
			maps.Copy(pending, setOf(slices.DeleteFunc(chunkstore.DamagedChunks(t.d.store, t.group), recorded)))
		}
		if newEpoch {
			forgetGone(t, e)
		}
		q.run(e, pending, retry)
	})
}

func (q *repairQueue) run(e ashlar.Epoch, pending map[wire.ChunkKey]bool, retry bool) {
	t, clk := q.t, q.t.l.s.clk
	ctx := t.localJob(e)
	keys := slices.Collect(maps.Keys(pending))
	for _, c := range t.d.store.Unresolved().In(t.group) {
		if retry && !pending[c.ChunkKey] {
			keys = append(keys, c.ChunkKey)
		}
	}
	sortKeys(keys)
	for _, k := range keys { // the audit does not report the files that were missing before a restart
		chunkstore.CountMissing(t.d.store, t.key(k))
	}
	q.noteMissing()
	defer q.noteMissing()
	var wasted time.Duration
	for _, k := range keys {
		if ctx.Err() != nil {
			break
		}
		done, err := q.throttle(ctx, t.key(k))
		began := clk.Now()
		if err == nil {
			err = q.repair(ctx, t.key(k), e, pending[k])
			done()
		}
		if err != nil {
			wasted += clk.Now().Sub(began)
		}
		if errors.Is(err, errTruncating) {
			q.add(t.key(k))
		}
		if unlessDamage(err) != nil && ctx.Err() == nil && !ashlar.KindOf(err).Retryable() {
			t.l.s.log.Warn("cannot repair a damaged chunk", "chunk", t.key(k).String(), "disk", t.d.path, "err", err)
		}
	}
	unfinished := len(t.d.store.Incomplete(t.group)) > 0 || len(t.d.store.Unresolved().Pending(t.group)) > 0
	q.mu.Lock()
	defer q.mu.Unlock()
	firstFailure := unfinished && !q.unfinished && t.d.store.Unresolved().Count(t.group) == 0
	if q.running, q.unfinished = false, unfinished; retry && len(keys) > 0 || firstFailure {
		q.due = clk.Now().Add(min(max(retryShare*wasted, unresolvedRetryMin), unresolvedRetryMax))
	}
}

// throttle applies the limits of a resync to a chunk whose file is missing, because a disk can lose all its
// files. The only in-sync replica does not wait, so that it records its unresolved blocks early.
func (q *repairQueue) throttle(ctx context.Context, k chunkstore.Key) (done func(), err error) {
	t := q.t
	t.mu.Lock()
	pool, alone := t.sm.Config().Pool, t.sm.Config().Count(ashlar.InSync) < 2
	t.mu.Unlock()
	size := int(chunkstore.MissingBytes(t.d.store, k))
	if size == 0 || alone {
		return func() {}, nil
	}
	for ; size > 0; size -= ashlar.IOMax { // the pace adapts only between calls
		if err := t.d.spend(ctx, pool, min(size, ashlar.IOMax)); err != nil {
			return nil, err
		}
	}
	select {
	case t.d.restoring <- struct{}{}:
		return func() { <-t.d.restoring }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// repair repairs the unresolved blocks of a chunk, or all of it. The primary passes the result on.
func (q *repairQueue) repair(ctx context.Context, k chunkstore.Key, e ashlar.Epoch, all bool) error {
	t, r := q.t, q.t.repairer(e)
	if !all || !r.Primary {
		r.Ordered, r.Patient = false, false // no request waits
		if err := t.guarded(e, func() error { return r.Retry(ctx, k) }); !r.Primary || err != nil && r.Repaired == 0 {
			return err
		}
	}
	_, err := t.repairChunk(ctx, k, e)
	return err
}
