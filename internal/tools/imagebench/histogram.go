package imagebench

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// histogram counts durations in log-linear buckets, 32 per power of two. Its quantiles are accurate to 3
// percent.
type histogram struct{ n [64 * 32]atomic.Uint64 }

const subBucketBits = 5 // bits after the leading one that select the bucket

func (h *histogram) add(d time.Duration) { h.n[bucketOf(uint64(max(d, 1)))].Add(1) }

func bucketOf(ns uint64) int {
	e := bits.Len64(ns) - 1
	if e < subBucketBits {
		return int(ns)
	}
	return (e-subBucketBits+1)<<subBucketBits + int(ns>>(e-subBucketBits)&(1<<subBucketBits-1))
}

// bucketTop returns the longest duration of a bucket.
func bucketTop(b int) uint64 {
	if b < 1<<subBucketBits {
		return uint64(b)
	}
	e, m := b>>subBucketBits-1, uint64(b&(1<<subBucketBits-1)|1<<subBucketBits)
	return (m+1)<<e - 1
}

func (h *histogram) count() (n uint64) {
	for i := range h.n {
		n += h.n[i].Load()
	}
	return n
}

// quantile returns the q-quantile in nanoseconds.
func (h *histogram) quantile(q float64) uint64 {
	left := uint64(q*float64(h.count())+0.5) + 1
	top := uint64(0)
	for i := range h.n {
		n := h.n[i].Load()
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
