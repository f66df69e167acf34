package metacache

import (
	"sync"
	"testing"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache/metacachetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The kernel keeps a page locked while a read or write of it waits for a lease. An invalidation
// that touches any byte of that page blocks until then.
func TestALeaseIsReturnedAroundALockedPageOfAnySize(t *testing.T) {
	defer func(size uint64) { PageSize = size }(PageSize)
	for _, PageSize = range []uint64{4 << 10, 16 << 10, 64 << 10} {
		const inside = 64<<10 + 4096
		page := Span{inside / PageSize * PageSize, (inside/PageSize + 1) * PageSize}
		unlocked, leader := make(chan struct{}), &metacachetest.Leader{}
		answer := leader.Hold()
		tree := newTree(t, leader, metacachetest.Hour(), func(_ ashlar.Inode, off, n uint64) {
			if off < page.End && (n == 0 || off+n > page.Off) {
				<-unlocked
			}
		})
		var writer sync.WaitGroup
		writer.Go(func() {
			if end, err := tree.Use(t.Context(), 7, Demand{Mode: wire.LeaseExclusive, Span: Span{inside, inside + 8}, Paged: true}); err == nil {
				end()
			}
		})
		metacachetest.Until(t, "the writer waits", func() bool { return len(tree.leases.written(7)) == 1 })
		if !tree.Drop(7) {
			t.Errorf("with pages of %d bytes, the invalidation waits for the locked page", PageSize)
		}
		close(unlocked)
		answer()
		writer.Wait()
	}
}
