package main

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
)

// load is requests of one size at a fixed depth.
type load struct {
	depth, size int
	// at returns the place of request i.
	at func(i uint64) place
	// It ends after count requests or after the time, whichever is set and comes first.
	count uint64
	time  time.Duration
}

// outcome is what a load has achieved.
type outcome struct {
	requests uint64
	slowest  time.Duration
}

// worker has the buffer of one request.
type worker struct {
	data []byte
	crcs []uint32
}

// operations numbers the writes.
var operations atomic.Uint64

func (l load) run(request func(w *worker, p place) error) (outcome, error) {
	var next atomic.Uint64
	var wg sync.WaitGroup
	var stop atomic.Bool
	if l.time > 0 {
		defer time.AfterFunc(l.time, func() { stop.Store(true) }).Stop()
	}
	outcomes, errs := make([]outcome, l.depth), make([]error, l.depth)
	for n := range l.depth {
		wg.Go(func() {
			w := &worker{data: make([]byte, l.size)}
			_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(w.data)
			w.crcs = checksum.Append(nil, 0, w.data)
			var o outcome
			for i := next.Add(1) - 1; errs[n] == nil && !stop.Load() && (l.count == 0 || i < l.count); i = next.Add(1) - 1 {
				start := time.Now()
				errs[n] = request(w, l.at(i))
				o = outcome{o.requests + 1, max(o.slowest, time.Since(start))}
			}
			outcomes[n] = o
		})
	}
	wg.Wait()
	var total outcome
	for _, o := range outcomes {
		total = outcome{total.requests + o.requests, max(total.slowest, o.slowest)}
	}
	return total, errors.Join(errs...)
}

func (l load) read(s subject) (outcome, error) {
	return l.run(func(w *worker, p place) error { return s.read(p, w.data) })
}

func (l load) write(s subject, durable bool) (outcome, error) {
	return l.run(func(w *worker, p place) error {
		// Each write differs, so that its checksums do not compress.
		op := operations.Add(1)
		w.data[0], w.data[1], w.data[2] = byte(op), byte(op>>8), byte(op>>16)
		w.crcs[0] = checksum.Of(w.data[:ashlar.BlockSize])
		if err := s.write(p, w.data, w.crcs, op); err != nil || !durable {
			return err
		}
		return s.sync(p)
	})
}

// sequential goes through a layer in steps, and starts again at its end.
func sequential(layer ashlar.LayerID, size, step uint64) func(uint64) place {
	return func(i uint64) place { return place{layer: layer, offset: i * step % size} }
}

// shuffled visits each piece of a layer once in a pass, in a random order. Concurrent requests thus do not overlap.
func shuffled(layer ashlar.LayerID, size, step uint64) func(uint64) place {
	order := make([]uint32, size/step)
	for i := range order {
		order[i] = uint32(i)
	}
	rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	return func(i uint64) place { return place{layer: layer, offset: uint64(order[i%uint64(len(order))]) * step} }
}

// uniform draws each place anew, so that blocks die in no order. Request i keeps to the blocks with its
// remainder, so that concurrent requests hardly ever overlap.
func uniform(layer ashlar.LayerID, size uint64) func(uint64) place {
	const lanes = 1024
	return func(i uint64) place {
		return place{layer: layer, offset: (rand.Uint64N(size/ashlar.BlockSize/lanes)*lanes + i*389%lanes) * ashlar.BlockSize}
	}
}

// fill writes a whole layer.
func fill(s subject, layer ashlar.LayerID, size uint64) error {
	_, err := load{depth: 1, size: mib, at: sequential(layer, size, mib), count: size / mib}.write(s, false)
	return errors.Join(err, s.settle())
}
