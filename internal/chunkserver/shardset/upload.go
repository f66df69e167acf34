package shardset

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// uploadTimeout is how long an unsealed shard waits for its next request.
const uploadTimeout = 2 * callTimeout

// uploads receives the new shards of one disk.
type uploads struct {
	store    *shardstore.Store
	reporter *reporter
	clock    clock.Clock

	mu    sync.Mutex
	idle  map[wire.ShardAddr]upload // a request removes its upload while it works on it
	seals map[*wire.SealShard]chan struct{}
}

type upload struct {
	*shardstore.Writer
	used clock.Time
}

func newUploads(store *shardstore.Store, r *reporter) *uploads {
	return &uploads{store: store, reporter: r, clock: r.cfg.Clock, idle: map[wire.ShardAddr]upload{}, seals: map[*wire.SealShard]chan struct{}{}}
}

// take returns an upload that has received exactly n bytes.
func (u *uploads) take(a wire.ShardAddr, n uint32) (*shardstore.Writer, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	up, ok := u.idle[a]
	if !ok || up.Len() != n {
		return nil, notReady("write shard", a.Stripe, errors.New("the disk lacks the earlier part of the shard"))
	}
	delete(u.idle, a)
	return up.Writer, nil
}

func (u *uploads) put(a wire.ShardAddr, w *shardstore.Writer) {
	u.mu.Lock()
	old, replaced := u.idle[a]
	u.idle[a] = upload{w, u.clock.Now()}
	u.mu.Unlock()
	if replaced {
		old.Close()
	}
}

func (u *uploads) write(ctx context.Context, m *wire.WriteShard) (err error) {
	var w *shardstore.Writer
	if m.Off == 0 {
		w, err = u.create(ctx, m.ShardAddr)
	} else {
		w, err = u.take(m.ShardAddr, m.Off)
	}
	if err != nil {
		return err
	}
	if err := w.Write(m.Data, nil); err != nil {
		w.Close()
		return err
	}
	u.put(m.ShardAddr, w)
	return nil
}

func (u *uploads) create(ctx context.Context, a wire.ShardAddr) (*shardstore.Writer, error) {
	v, err := u.reporter.adopt(ctx, a.Stripe.Set, 0)
	if err != nil {
		return nil, err
	}
	return u.store.Create(shardstore.SlotOf(v.set(a.Stripe.Set), a.Position), a.Stripe)
}

func (u *uploads) seal(ctx context.Context, m *wire.SealShard) error {
	w, err := u.take(m.ShardAddr, m.Stripe.ShardSize)
	if err != nil {
		return err
	}
	defer w.Close()
	if _, err := u.reporter.adopt(ctx, m.Stripe.Set, m.Epoch); err != nil {
		return err
	}
	// The seal is registered before the epoch is checked. So either fence sees the seal, or the seal sees the newer epoch.
	done := make(chan struct{})
	u.mu.Lock()
	u.seals[m] = done
	u.mu.Unlock()
	defer func() {
		u.mu.Lock()
		delete(u.seals, m)
		u.mu.Unlock()
		close(done)
	}()
	if d := u.reporter.view.Load().duty(m.Disk, m.Stripe.Set, m.Position); d.Role != wire.HolderComplete || d.set.Epoch != m.Epoch {
		return ashlar.E("seal shard", ashlar.WrongEpoch, m.Stripe.String(), errors.New("the shard set has changed"))
	}
	return w.Seal(&m.Info)
}

// fence returns when the disk can gain no further shard from an epoch before the given one.
func (u *uploads) fence(ctx context.Context, set wire.ShardSetID, epoch ashlar.Epoch) error {
	if _, err := u.reporter.adopt(ctx, set, epoch); err != nil {
		return err
	}
	var older []chan struct{}
	u.mu.Lock()
	for m, done := range u.seals {
		if m.Stripe.Set == set && m.Epoch < epoch {
			older = append(older, done)
		}
	}
	u.mu.Unlock()
	for _, done := range older {
		if !await(ctx, done) {
			return ctx.Err()
		}
	}
	return nil
}

// expire removes the uploads that were idle for at least the given time.
func (u *uploads) expire(idle time.Duration) {
	var expired []upload
	now := u.clock.Now()
	u.mu.Lock()
	for a, up := range u.idle {
		if now.Sub(up.used) >= idle {
			expired = append(expired, up)
			delete(u.idle, a)
		}
	}
	u.mu.Unlock()
	for _, up := range expired {
		up.Close()
	}
}
