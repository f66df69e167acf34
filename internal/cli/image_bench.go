package cli

import (
	"context"
	"errors"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/config"
)

type imageBenchOptions struct {
	block      string
	span       string
	depth      int
	read       int
	time       time.Duration
	sequential bool
	sync       bool
	fill       bool
	overwrite  bool
}

func newImageBenchCmd(g *global) *cobra.Command {
	var o imageBenchOptions
	c := &cobra.Command{
		Use: "bench IMAGE", Short: "measure how fast an image is read and written",
		Long: `Reads and writes an image and tells requests and bytes a second, and how long a
request takes. It measures the cluster and its client library, without iSCSI.

Writing destroys what is on the image: --read below 100 and --fill need
--overwrite. What was never written is read without touching a disk: --fill writes
the range first.

` + exits(exitOK, exitFailed, exitUsage, exitNotFound, exitUnavailable),
		Example: `  ashlar image bench scratch --fill --overwrite
  ashlar image bench scratch --block-size 1MiB --sequential --depth 4
  ashlar image bench scratch --depth 32 --read 70 --overwrite -json`,
		Args: args(1, 1), ValidArgsFunction: g.completeImages,
		RunE: func(c *cobra.Command, a []string) error { return runImageBench(c.Context(), g, o, a[0]) },
	}
	f := c.Flags()
	f.StringVar(&o.block, "block-size", "4KiB", "size of a request")
	f.StringVar(&o.span, "span", "1GiB", "how much of the image is used, from its beginning")
	f.IntVar(&o.depth, "depth", 1, "requests under way at a time, 1 to 1024")
	f.IntVar(&o.read, "read", 100, "per cent of requests that read; the others write")
	f.DurationVar(&o.time, "time", 10*time.Second, "how long to measure")
	f.BoolVar(&o.sequential, "sequential", false, "one request after the other, not at random places")
	f.BoolVar(&o.sync, "sync", false, "writes reach stable storage before they are answered")
	f.BoolVar(&o.fill, "fill", false, "write the range first")
	f.BoolVar(&o.overwrite, "overwrite", false, "allow what is on the image to be destroyed")
	return c
}

// benchResult is what a bench found.
type benchResult struct {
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

func runImageBench(ctx context.Context, g *global, o imageBenchOptions, name string) error {
	block, err := config.ParseSize(o.block)
	if err != nil || block == 0 || block > 64<<20 {
		return usagef("--block-size %q: want at most 64MiB", o.block)
	}
	span, err := config.ParseSize(o.span)
	switch {
	case err != nil || span < block:
		return usagef("--span %q: want at least one block", o.span)
	case o.depth < 1 || o.depth > 1024:
		return usagef("--depth %d: want 1 to 1024", o.depth)
	case o.read < 0 || o.read > 100:
		return usagef("--read %d: want 0 to 100", o.read)
	case (o.read < 100 || o.fill) && !o.overwrite:
		return usagef("this writes to %s and destroys what is on it: say --overwrite if it may", name)
	}
	var r *benchResult
	err = g.images(ctx, func(cl *client.Client) error {
		img, err := cl.OpenImage(ctx, name, client.OpenImage{ReadOnly: !o.overwrite})
		if err != nil {
			return err
		}
		b := &imageBench{o: o, img: img, block: block, blocks: min(span, img.Size()) / block}
		if b.blocks == 0 || block%uint64(img.BlockSize()) != 0 {
			err = usagef("%s has %s in blocks of %d bytes: requests of %s do not fit", name, size(img.Size()), img.BlockSize(), size(block))
		}
		if err == nil && o.fill {
			err = b.fill(ctx, g)
		}
		if err == nil {
			r, err = b.run(ctx)
		}
		return errors.Join(err, img.Close(context.WithoutCancel(ctx)))
	})
	if err != nil {
		return err
	}
	if g.json {
		return printJSON(g.Out, r)
	}
	g.sayf("%.0f IOPS, %.1f MB/s", r.IOPS, r.Bytes/1e6)
	g.sayf("latency in µs: 50%% %.0f, 95%% %.0f, 99%% %.0f, 99.9%% %.0f, at most %.0f", r.P50, r.P95, r.P99, r.P999, r.Max)
	return nil
}

// imageBench is one measurement.
type imageBench struct {
	o      imageBenchOptions
	img    *client.Image
	block  uint64
	blocks uint64
	next   atomic.Uint64
	times  latencies
}

// fillPiece is how much is written at once to fill an image.
const fillPiece = 1 << 20

func (b *imageBench) fill(ctx context.Context, g *global) error {
	total := b.blocks * b.block
	bar := newBar(g, "filling", total, true)
	e, ectx := errgroup.WithContext(ctx)
	e.SetLimit(8)
	for off := uint64(0); off < total && ectx.Err() == nil; off += fillPiece {
		e.Go(func() error {
			p := noise(int(min(fillPiece, total-off)), off)
			defer bar.add(len(p))
			return b.img.WriteAt(ectx, p, off, false)
		})
	}
	err := e.Wait()
	bar.done(err)
	if err == nil {
		err = b.img.Sync(ctx)
	}
	return err
}

// noise is bytes that nothing makes smaller.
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

func (b *imageBench) run(ctx context.Context) (*benchResult, error) {
	began := time.Now()
	end := began.Add(b.o.time)
	e, ectx := errgroup.WithContext(ctx)
	for w := range b.o.depth {
		e.Go(func() error {
			p, r := noise(int(b.block), ^uint64(w)), rand.New(rand.NewPCG(uint64(w), 7))
			for ectx.Err() == nil {
				t := time.Now()
				if t.After(end) {
					return nil
				}
				k := b.next.Add(1) % b.blocks
				if !b.o.sequential {
					k = r.Uint64N(b.blocks)
				}
				var err error
				if r.IntN(100) < b.o.read {
					err = b.img.ReadAt(ectx, p, k*b.block)
				} else {
					err = b.img.WriteAt(ectx, p, k*b.block, b.o.sync)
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
	if n == 0 {
		return nil, ashlar.E("bench", ashlar.Timeout, "", errors.New("not one request was answered"))
	}
	us := func(q float64) float64 { return float64(b.times.quantile(q)) / 1e3 }
	return &benchResult{
		Requests: n, Seconds: took, IOPS: float64(n) / took, Bytes: float64(n*b.block) / took,
		P50: us(0.5), P95: us(0.95), P99: us(0.99), P999: us(0.999), Max: us(1),
	}, nil
}

// latencies counts durations in buckets, 32 to each doubling: quantiles are right
// to 3 per cent.
type latencies struct{ n [64 * 32]atomic.Uint64 }

const latencySteps = 5 // bits of a duration that tell buckets apart, beyond the first

func (l *latencies) add(d time.Duration) { l.n[bucketOf(uint64(max(d, 1)))].Add(1) }

func bucketOf(ns uint64) int {
	e := bits.Len64(ns) - 1
	if e < latencySteps {
		return int(ns)
	}
	return (e-latencySteps+1)<<latencySteps + int(ns>>(e-latencySteps)&(1<<latencySteps-1))
}

// bucketTop returns the longest duration of a bucket.
func bucketTop(b int) uint64 {
	if b < 1<<latencySteps {
		return uint64(b)
	}
	e, m := b>>latencySteps-1, uint64(b&(1<<latencySteps-1)|1<<latencySteps)
	return (m+1)<<e - 1
}

func (l *latencies) count() (n uint64) {
	for i := range l.n {
		n += l.n[i].Load()
	}
	return n
}

// quantile returns the duration in nanoseconds that a share q of all is within.
func (l *latencies) quantile(q float64) uint64 {
	left := uint64(q*float64(l.count())+0.5) + 1
	top := uint64(0)
	for i := range l.n {
		n := l.n[i].Load()
		if n == 0 {
			continue
		}
		top = bucketTop(i)
		if left <= n {
			break
		}
		left -= n
	}
	return top
}
