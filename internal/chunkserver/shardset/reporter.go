package shardset

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	reportEvery   = time.Second
	reportTimeout = 5 * time.Second
	// reportGap is the shortest time between two reports.
	reportGap = 20 * time.Millisecond
	// freshFor is how long after its request a reply allows a released disk to delete shards.
	freshFor = 3 * time.Second
)

// reporter sends wire.ReportTier, and caches the reply.
type reporter struct {
	cfg   *Config
	disks []*disk

	view    atomic.Pointer[view]
	asked   atomic.Int64 // the clock.Time at which the last answered report was sent
	next    atomic.Pointer[round]
	wake    chan struct{}
	stopped chan struct{}
}

// round is one report.
type round struct {
	done chan struct{}
	err  error // valid after done is closed
}

func newReporter(cfg *Config) *reporter {
	r := &reporter{cfg: cfg, wake: make(chan struct{}, 1), stopped: make(chan struct{})}
	r.next.Store(&round{done: make(chan struct{})})
	return r
}

func (r *reporter) run(ctx context.Context) {
	defer close(r.stopped)
	tick := r.cfg.Clock.NewTicker(reportEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C():
		case <-r.wake:
		}
		current := r.next.Swap(&round{done: make(chan struct{})})
		hadTier := r.view.Load().hasTier()
		current.err = r.report(ctx)
		close(current.done)
		if hadTier || r.view.Load().hasTier() {
			for _, d := range r.disks {
				d.wake()
			}
		}
		clock.Sleep(ctx, r.cfg.Clock, reportGap)
	}
}

func (v *view) hasTier() bool { return v != nil && (len(v.Policies) > 0 || len(v.Sets) > 0) }

func (r *reporter) report(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	old := r.view.Load()
	request := &wire.ReportTier{Session: r.cfg.Session}
	if old != nil {
		request.Digest = old.Digest
	}
	for _, d := range r.disks {
		// The leader would take the omission of a disk's holdings as proof that it has none.
		if !d.awaitRecovery(ctx) {
			return errOutOfService(d.ID)
		}
		request.Holdings = d.appendHoldings(request.Holdings, old)
		request.ReclaimPools = d.appendReclaimPools(request.ReclaimPools)
		request.StripesEnabled = request.StripesEnabled || d.StripesEnabled != nil && d.StripesEnabled()
	}
	if r.cfg.Groups != nil {
		request.Groups = r.cfg.Groups()
	}
	reply, sent := new(wire.TierMap), r.cfg.Clock.Now()
	if err := r.cfg.CallLeader(ctx, request, reply); err != nil {
		return err
	}
	if old == nil || reply.Digest != old.Digest {
		r.view.Store(newView(reply, r.cfg.Disks))
	}
	r.asked.Store(int64(sent))
	return nil
}

// refresh waits for a report that starts after the call. Its errors have the kind NotReady.
func (r *reporter) refresh(ctx context.Context) (*view, error) {
	next := r.next.Load()
	signal(r.wake)
	var err error
	select {
	case <-next.done:
		err = next.err
	case <-ctx.Done():
		err = ctx.Err()
	case <-r.stopped:
		err = errors.New("the chunkserver is stopping")
	}
	if err != nil {
		return nil, ashlar.E("get the shard sets", ashlar.NotReady, "", err)
	}
	return r.view.Load(), nil
}

// current returns the cached map, or else waits for the first.
func (r *reporter) current(ctx context.Context) (*view, error) {
	if v := r.view.Load(); v != nil {
		return v, nil
	}
	return r.refresh(ctx)
}

// adopt returns a map in which a set has at least the given epoch.
func (r *reporter) adopt(ctx context.Context, id wire.ShardSetID, epoch ashlar.Epoch) (*view, error) {
	reached := func(v *view) bool { return v != nil && v.set(id) != nil && v.set(id).Epoch >= epoch }
	if v := r.view.Load(); reached(v) {
		return v, nil
	}
	v, err := r.refresh(ctx)
	if err == nil && !reached(v) {
		return nil, ashlar.E("get the shard sets", ashlar.WrongEpoch, "", errors.New("the leader does not know the shard set or its epoch"))
	}
	return v, err
}

// fresh returns the map if the leader has just confirmed it, and otherwise nil.
func (r *reporter) fresh() *view {
	if r.cfg.Clock.Now().Sub(clock.Time(r.asked.Load())) > freshFor {
		return nil
	}
	return r.view.Load()
}
