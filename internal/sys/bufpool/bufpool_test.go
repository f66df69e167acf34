package bufpool_test

import (
	"testing"

	"github.com/ashlarfs/ashlar/internal/sys/bufpool"
)

func TestGetRoundsTheCapacityUp(t *testing.T) {
	for _, headroom := range []int{0, 32} {
		p := bufpool.New(1<<20, headroom)
		for _, c := range []struct{ n, size int }{
			{0, 4096}, {1, 4096}, {4096, 4096}, {4097, 8192}, {8192, 8192}, {1 << 20, 1 << 20}, {1<<20 + 1, 1<<20 + 1},
		} {
			b := p.Get(c.n)
			if b == nil || len(b) != headroom+c.n || cap(b) != headroom+c.size {
				t.Errorf("headroom %d: Get(%d) has length %d and capacity %d", headroom, c.n, len(b), cap(b))
			}
			p.Put(b)
		}
	}
}

// A buffer in the wrong class would be extended beyond its memory by Get.
func TestPutIgnoresOtherCapacities(t *testing.T) {
	p := bufpool.New(1<<20, 32)
	p.Put(nil)
	for _, size := range []int{1, 32, 4096, 4127, 4129, 8192, 2<<20 + 32} {
		other := make([]byte, size)
		p.Put(other)
		if b := p.Get(max(size-32, 0)); &b[0] == &other[0] {
			t.Errorf("a buffer of %d bytes was reused", size)
		}
	}
}

func TestReuseDoesNotAllocate(t *testing.T) {
	p := bufpool.New(1<<20, 0)
	// The average is rounded down, which hides the few buffers that the race detector drops.
	if n := testing.AllocsPerRun(1000, func() { p.Put(p.Get(5000)) }); n != 0 {
		t.Errorf("%v allocations for each Get and Put", n)
	}
}
