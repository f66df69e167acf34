// Package imagebench measures the throughput and latency of an image through the client library.
package imagebench

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Result is a measurement. Latencies are in microseconds.
type Result struct {
	Requests uint64  `json:"requests"`
	Seconds  float64 `json:"seconds"`
	IOPS     float64 `json:"iops"`
	Bytes    float64 `json:"bytes_per_second"`
	P50      float64 `json:"p50_us"`
	P95      float64 `json:"p95_us"`
	P99      float64 `json:"p99_us"`
	P999     float64 `json:"p999_us"`
	Max      float64 `json:"max_us"`
}

// Options describes a workload.
type Options struct {
	BlockSize   uint64 // of a request; not 0
	Span        uint64 // bytes at the start of the image that are used
	Depth       int    // requests in flight
	ReadPercent int    // the other requests write
	Duration    time.Duration
	Sequential  bool // otherwise offsets are random
	Sync        bool // each write waits for stable storage
}

// Bench is a workload on an open image.
type Bench struct {
	o      Options
	img    *client.Image
	blocks uint64
	next   atomic.Uint64 // counts requests, for sequential offsets
	times  histogram
}

// New checks that the requests fit the image.
func New(img *client.Image, name string, o Options) (*Bench, error) {
	b := &Bench{o: o, img: img, blocks: min(o.Span, img.Size()) / o.BlockSize}
	if b.blocks == 0 || o.BlockSize%uint64(img.BlockSize()) != 0 {
		return nil, cmderr.Usagef("image %s has a size of %s and a block size of %d bytes; the request size %s must be a multiple of the block size and no larger than the image",
			name, config.FormatSize(img.Size()), img.BlockSize(), config.FormatSize(o.BlockSize))
	}
	return b, nil
}

// Size returns the size of the range that the workload uses.
func (b *Bench) Size() uint64 { return b.blocks * b.o.BlockSize }

// fillRequest is the size of a write by Fill.
const fillRequest = 1 << 20

// Fill writes the whole range and syncs it, so that reads reach the disks. It calls progress concurrently
// with the size of each write.
func (b *Bench) Fill(ctx context.Context, progress func(n int)) error {
	total := b.Size()
	e, ectx := errgroup.WithContext(ctx)
	e.SetLimit(8)
	for off := uint64(0); off < total && ectx.Err() == nil; off += fillRequest {
		e.Go(func() error {
			p := noise(int(min(fillRequest, total-off)), off)
			defer progress(len(p))
			return b.img.WriteAt(ectx, p, off, false)
		})
	}
	if err := e.Wait(); err != nil {
		return err
	}
	return b.img.Sync(ctx)
}

// noise returns n incompressible bytes.
func noise(n int, seed uint64) []byte {
	p, r := make([]byte, n), rand.NewPCG(seed, 1)
	for i := 0; i+8 <= n; i += 8 {
		v := r.Uint64()
		for k := range 8 {
			p[i+k] = byte(v >> (8 * k))
		}
	}
	return p
}

// Run measures. It may be called once.
func (b *Bench) Run(ctx context.Context) (*Result, error) {
	began := time.Now()
	end := began.Add(b.o.Duration)
	e, ectx := errgroup.WithContext(ctx)
	for w := range b.o.Depth {
		e.Go(func() error {
			p, r := noise(int(b.o.BlockSize), ^uint64(w)), rand.New(rand.NewPCG(uint64(w), 7))
			for first := true; ectx.Err() == nil; first = false {
				t := time.Now()
				if t.After(end) && !first { // a short run on a busy machine still has a result
					return nil
				}
				k := b.next.Add(1) % b.blocks
				if !b.o.Sequential {
					k = r.Uint64N(b.blocks)
				}
				var err error
				if r.IntN(100) < b.o.ReadPercent {
					err = b.img.ReadAt(ectx, p, k*b.o.BlockSize)
				} else {
					err = b.img.WriteAt(ectx, p, k*b.o.BlockSize, b.o.Sync)
				}
				if err != nil {
					return err
				}
				b.times.add(time.Since(t))
			}
			return ectx.Err()
		})
	}
	if err := e.Wait(); err != nil {
		return nil, err
	}
	took := time.Since(began).Seconds()
	n := b.times.count()
	us := func(q float64) float64 { return float64(b.times.quantile(q)) / 1e3 }
	return &Result{
		Requests: n, Seconds: took, IOPS: float64(n) / took, Bytes: float64(n*b.o.BlockSize) / took,
		P50: us(0.5), P95: us(0.95), P99: us(0.99), P999: us(0.999), Max: us(1),
	}, nil
}
