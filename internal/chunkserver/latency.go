package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file measures the latency of disks and links. The leader compares the figures of all
// nodes. See docs/internals/protocol/cluster.md, "Latency reports".

const (
	// latencyEvery is the interval of pings and reports, and their timeout.
	latencyEvery = time.Second
	// windowSize is how many samples make one figure.
	windowSize = 8
	// requestBytes is what each request adds to a disk's load, so that small requests count too.
	requestBytes = 64 << 10
	// scratchName is a temporary file in a disk's directory.
	scratchName = "probe.tmp"
)

// window holds the latest samples of a measurement.
type window[T time.Duration | uint64] struct {
	samples [windowSize]T
	added   int
}

func (w *window[T]) add(sample T) {
	w.samples[w.added%windowSize] = sample
	w.added++
}

func (w *window[T]) full() bool { return w.added >= windowSize }

// low returns the lower quartile of a full window. Bursts of load and scheduling delays raise
// some samples. A slow device raises nearly all of them.
func (w *window[T]) low() T {
	sorted := w.samples
	slices.Sort(sorted[:])
	return sorted[windowSize/4]
}

func (w *window[T]) mean() (sum T) {
	for _, s := range w.samples {
		sum += s
	}
	return sum / windowSize
}

// diskLatency is the recent latency and load of an open disk. mu is a leaf.
type diskLatency struct {
	mu         sync.Mutex
	rotational bool
	sync, read window[time.Duration]
	load       window[uint64]
	counts     meter.Counts // at the last sample
	at         clock.Time
}

// add takes the duration of a probe, and the disk's counters after it.
func (l *diskLatency) add(now clock.Time, probe time.Duration, counts meter.Counts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before, elapsed, first := l.counts, now.Sub(l.at), l.at == 0
	l.counts, l.at = counts, now
	if first || elapsed <= 0 {
		return
	}
	var read time.Duration
	if n := counts[meter.Read].Requests - before[meter.Read].Requests; n > 0 {
		read = time.Duration((counts[meter.Read].Seconds - before[meter.Read].Seconds) / float64(n) * float64(time.Second))
	}
	sum, old := counts.Sum(), before.Sum()
	l.sync.add(probe)
	l.read.add(read)
	l.load.add(uint64(float64(sum.Bytes-old.Bytes+(sum.Requests-old.Requests)*requestBytes) / elapsed.Seconds()))
}

// figures returns false until there are enough samples.
func (l *diskLatency) figures(id ashlar.DiskID) (wire.DiskLatency, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return wire.DiskLatency{Disk: id, Rotational: l.rotational, Sync: l.sync.low(), Read: l.read.low(), Load: l.load.mean()}, l.sync.full()
}

// findMedium notes whether the disk spins. It may wait for the disk.
func (w *watch) findMedium() {
	if is := w.d.s.cfg.Rotational; is != nil && is(w.d.path) {
		w.d.pace.setRotational()
		w.latency.mu.Lock()
		defer w.latency.mu.Unlock()
		w.latency.rotational = true
	}
}

// probe times a small synced write. The probe is the same on every disk, unlike the requests of
// clients. It also shows when a disk without requests has recovered, or has died.
func (w *watch) probe() {
	if w.over.Err() != nil || w.gaveUp() || w.store.Failed() != nil || w.position.get().Term == 0 {
		return
	}
	clk := w.d.s.clk
	began := clk.Now()
	switch err := w.position.rewrite(); {
	case err == nil:
		now := clk.Now()
		w.latency.add(now, now.Sub(began), w.fs.Meter.Counts())
	case isDiskFailure(err):
		// The cause may be one bad sector, so another file decides.
		if err := writeScratchFile(w.fs, path.Join(w.store.Dir(), scratchName)); isDiskFailure(err) && w.over.Err() == nil {
			w.store.GiveUp(err)
		}
	}
}

func isDiskFailure(err error) bool { return vfs.OfDisk(err) && vfs.Judge(err) == vfs.Failed }

// writeScratchFile creates, syncs and removes a file.
func writeScratchFile(fsys vfs.FS, name string) error {
	f, _, err := fsys.OpenOrCreate(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, ashlar.BlockSize), 0)
	return cmp.Or(err, f.Sync(), f.Close(), fsys.Remove(name))
}

// link is a node that this chunkserver pings.
type link struct {
	wire.PingTarget
	trips window[time.Duration]
}

// latencyLoop pings other nodes, and reports the latency of disks and links to the leader.
func (l *incarnation) latencyLoop() {
	tick := l.s.clk.NewTicker(latencyEvery)
	defer tick.Stop()
	var links []*link
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-tick.C():
		}
		var pings sync.WaitGroup
		for _, k := range links {
			pings.Go(func() { l.ping(k) })
		}
		pings.Wait()
		links = l.reportLatency(links)
	}
}

func (l *incarnation) ping(k *link) {
	ctx, cancel := context.WithTimeout(l.ctx, latencyEvery)
	defer cancel()
	began := l.s.clk.Now()
	if err := l.s.cfg.RPC.Call(ctx, k.Addr, &wire.Ping{}, nil); err != nil && !errors.Is(err, ashlar.Unsupported) {
		k.trips = window[time.Duration]{} // the node is unreachable, not slow
		return
	}
	k.trips.add(l.s.clk.Now().Sub(began))
}

func handlePing(context.Context, *rpc.Request) (wire.Message, error) { return nil, nil }

// reportLatency sends one report, and returns the links to measure next. A failed report needs
// no handling: another follows, and renewals detect a lost session.
func (l *incarnation) reportLatency(links []*link) []*link {
	m := &wire.ReportLatency{Session: l.session}
	for _, d := range l.present {
		if figures, ok := d.watch.latency.figures(d.number()); ok {
			m.Disks = append(m.Disks, figures)
		}
	}
	for _, k := range links {
		if k.trips.full() {
			m.Links = append(m.Links, wire.RoundTrip{Node: k.Node, Time: k.trips.low()})
		}
	}
	ctx, cancel := context.WithTimeout(l.ctx, latencyEvery)
	defer cancel()
	var reply wire.PingTargets
	if l.s.cfg.Leader.Call(ctx, m, &reply) != nil {
		return links
	}
	next := make([]*link, len(reply.Targets))
	for i, target := range reply.Targets {
		next[i] = &link{PingTarget: target}
		if j := slices.IndexFunc(links, func(k *link) bool { return k.PingTarget == target }); j >= 0 {
			next[i].trips = links[j].trips
		}
	}
	return next
}
