package file

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache/metacachetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// leasedFS returns a view that is given the leases it asks for.
func leasedFS(t *testing.T, g *metacachetest.Leader, drop func(ashlar.Inode, uint64, uint64)) *FS {
	fs := New(Options{Meta: g, Lease: func() time.Duration { return time.Hour }, Drop: drop})
	t.Cleanup(fs.work.End)
	return fs
}

// Whoever waits for a lease may hold pages locked that the kernel waits for when
// it is told to drop the file. It is told to drop what is around them.
func TestDroppingGoesAroundPagesOfWhoWaits(t *testing.T) {
	g := &metacachetest.Leader{}
	locked := make(chan struct{})
	var mu sync.Mutex
	var dropped []metacache.Span
	fs := leasedFS(t, g, func(_ ashlar.Inode, off, n uint64) {
		if n == 0 {
			<-locked // all: the page of the writer below among it
			return
		}
		mu.Lock()
		defer mu.Unlock()
		dropped = append(dropped, metacache.Span{Off: off, End: off + n})
	})
	i, err := fs.hold(t.Context(), 7, Read|Write)
	if err != nil {
		t.Fatal(err)
	}
	end, err := i.use(t.Context(), metacache.Demand{Mode: wire.LeaseShared, Span: metacache.Span{Off: 0, End: 4096}, Paged: true})
	if err != nil {
		t.Fatal(err)
	}
	end()
	let := g.Hold() // it waits at the leader for others' leases, which wait for ours
	wrote := make(chan error, 1)
	h := fs.handle(i, Read|Write)
	go func() {
		before := h.Drops()
		end, err := i.use(t.Context(), metacache.Demand{Mode: wire.LeaseExclusive, Span: metacache.Span{Off: 8192, End: 8200}, Paged: true})
		if err == nil {
			end()
		}
		if h.DroppedSince(before) { // as a mount does
			<-fs.Dropping(7, metacache.Span{Off: 8192, End: 12288})
		}
		wrote <- err
	}()
	metacachetest.Until(t, "it waits", func() bool { return g.Asked(wire.LeaseExclusive) })
	began := time.Now()
	fs.Recall(7, wire.LeaseNone)
	if took := time.Since(began); took >= metacache.DropMax {
		t.Errorf("given back after %v", took)
	}
	fs.Returned([]ashlar.Inode{7})
	mu.Lock()
	if !slices.Contains(dropped, metacache.Span{Off: 0, End: 8192}) || !slices.Contains(dropped, metacache.Span{Off: 12288, End: ashlar.FileSizeMax}) {
		t.Errorf("dropped: %v", dropped)
	}
	mu.Unlock()
	close(locked)
	let()
	if err := <-wrote; err != nil {
		t.Fatal(err)
	}
	// Others may have read its page again before it was written.
	metacachetest.Until(t, "its page is dropped", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return dropped[len(dropped)-1] == metacache.Span{Off: 8192, End: 12288}
	})
}

// An open that is under way knows nothing of the file yet; whoever asks for its
// attributes meanwhile is told what is known under the lease.
func TestAttributesAreToldWhileAnOpenIsUnderWay(t *testing.T) {
	fs := leasedFS(t, &metacachetest.Leader{}, nil)
	var e wire.Entry
	if err := fs.Do(t.Context(), ashlar.Cred{Checked: true}, &wire.AcquireLease{Inode: 7, Mode: wire.LeaseShared}, &e); err != nil {
		t.Fatal(err)
	}
	if _, err := fs.hold(t.Context(), 7, Read); err != nil {
		t.Fatal(err)
	}
	if got, ok := fs.Known(7); !ok || got != e.Attr {
		t.Errorf("%+v, %v", got, ok)
	}
}

// A write is in the pages of a cache above before its request gets here: if they are
// dropped in between and read again, nothing here tells that from a read before it.
func TestADropBeforeAWriteArrivedIsReported(t *testing.T) {
	fs := leasedFS(t, &metacachetest.Leader{}, func(ashlar.Inode, uint64, uint64) {})
	i, err := fs.hold(t.Context(), 7, Read|Write)
	if err != nil {
		t.Fatal(err)
	}
	h := fs.handle(i, Read|Write)
	if h.DroppedSince(h.Drops()) {
		t.Error("a drop is reported, but there was none")
	}
	use := func(mode wire.LeaseMode) {
		t.Helper()
		end, err := i.use(t.Context(), metacache.Demand{Mode: mode, Span: metacache.Span{Off: 8192, End: 8200}, Paged: true})
		if err != nil {
			t.Fatal(err)
		}
		end()
	}
	use(wire.LeaseShared)
	fs.Recall(7, wire.LeaseNone) // the write is in its page, and on its way here
	fs.Returned([]ashlar.Inode{7})
	use(wire.LeaseShared) // the page is read again, without it
	before := h.Drops()   // and now it is here
	use(wire.LeaseExclusive)
	if !h.DroppedSince(before) {
		t.Error("the drop is not reported")
	}
}
