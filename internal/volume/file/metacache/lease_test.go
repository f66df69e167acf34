package metacache

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/volume/file/background"
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache/metacachetest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func newTree(t *testing.T, g *metacachetest.Leader, left *atomic.Int64, drop func(ashlar.Inode, uint64, uint64)) *Tree {
	return treeOf(t, Options{Meta: g, Lease: func() time.Duration { return time.Duration(left.Load()) }, Drop: drop})
}

func treeOf(t *testing.T, o Options) *Tree {
	if o.Clock == nil {
		o.Clock, o.Logger = clock.Real, slog.New(slog.DiscardHandler)
	}
	if o.Files == nil {
		o.Files = &metacachetest.Files{}
	}
	o.Work = background.New(o.Clock, 0)
	t.Cleanup(o.Work.End)
	return New(o)
}

// An answer to what was asked before a lease was given back gives none, however
// late it comes; nor does one that comes while it is on its way back.
func TestALateAnswerGivesNoLease(t *testing.T) {
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
	l := &tree.leases
	a, o := metacachetest.File(7, 1), &wire.Object{}
	early := l.ask()
	tree.learn(l.ask(), &a, o, wire.LeaseShared)
	if tree.Holds(7) != wire.LeaseShared {
		t.Fatal("an answer gives no lease")
	}
	if got := tree.Recall(7, wire.LeaseNone); got.Mode != wire.LeaseNone {
		t.Fatalf("kept %v", got.Mode)
	}
	meanwhile := l.ask()
	tree.learn(meanwhile, &a, o, wire.LeaseShared)
	if _, ok := tree.Known(7); ok {
		t.Error("answered under a lease that is on its way back")
	}
	tree.Returned([]ashlar.Inode{7})
	for _, asked := range []uint64{early, meanwhile} {
		if tree.learn(asked, &a, o, wire.LeaseExclusive); tree.Holds(7) != wire.LeaseNone {
			t.Fatal("a late answer gave a lease")
		}
	}
	// One that is not known here may be on its way in an answer.
	asked := l.ask()
	tree.Recall(9, wire.LeaseNone)
	tree.Returned([]ashlar.Inode{9})
	b := metacachetest.File(9, 1)
	if tree.learn(asked, &b, o, wire.LeaseShared); tree.Holds(9) != wire.LeaseNone {
		t.Fatal("a lease was learnt of after it was recalled")
	}
	// A hello names what is held; nothing that was asked before adds to it.
	asked = l.ask()
	tree.learn(l.ask(), &a, o, wire.LeaseShared)
	if got := tree.Leases(); len(got) != 1 || got[0] != (wire.HeldLease{Inode: 7, Mode: wire.LeaseShared}) {
		t.Fatalf("hello: %v", got)
	}
	if tree.learn(asked, &b, o, wire.LeaseShared); tree.Holds(9) != wire.LeaseNone {
		t.Fatal("a lease was learnt of after the hello")
	}
	if len(l.m) != 1 {
		t.Errorf("%d leases are remembered", len(l.m))
	}
}

// An operation without an answer may have removed what a name led to, which is not known here:
// nothing is said of any inode from before it.
func TestNothingIsKnownAfterANameMayHaveBeenReplaced(t *testing.T) {
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
	a := metacachetest.File(7, 1)
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	if _, ok := tree.Known(7); !ok {
		t.Fatal("an answer is not remembered")
	}
	tree.doubt(&wire.Rename{OldParent: 1, OldName: "a", NewParent: 1, NewName: "b"})
	if _, ok := tree.Known(7); ok {
		t.Error("it is said to be as it was")
	}
}

// The kernel holds the page of a write locked only if it did not have all of it: of
// two writers that wait, the page of one can be read, and is dropped in time though
// the other's can not be.
func TestThePageOfAWaitingWriterIsDroppedIfItCanBe(t *testing.T) {
	locked := make(chan struct{})
	var dropped atomic.Bool
	g := &metacachetest.Leader{}
	let := g.Hold()
	tree := newTree(t, g, metacachetest.Hour(), func(_ ashlar.Inode, off, n uint64) {
		switch {
		case off <= 4096 && (n == 0 || off+n > 4096): // in order: what is behind the locked page waits
			<-locked
		case off == 8192:
			dropped.Store(true)
		}
	})
	var writers sync.WaitGroup
	for _, s := range []Span{{4096, 4100}, {8192, 8200}} {
		writers.Go(func() {
			end, err := tree.Use(t.Context(), 7, Demand{Mode: wire.LeaseExclusive, Span: s, Paged: true})
			if err == nil {
				end()
			}
		})
	}
	metacachetest.Until(t, "both wait", func() bool { return len(tree.leases.written(7)) == 2 })
	if !tree.Drop(7) || !dropped.Load() {
		t.Error("given back with a page that can be read")
	}
	close(locked)
	let()
	writers.Wait()
}

// On a busy machine the next session may be lost, too, before all is dropped that
// was known in the first.
func TestASessionIsLostWhileCachesAreDroppedForTheLast(t *testing.T) {
	gate := make(chan struct{})
	var drops atomic.Int32
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), func(ino ashlar.Inode, _, _ uint64) {
		if ino == 7 {
			drops.Add(1)
			<-gate
		}
	})
	a := metacachetest.File(7, 1)
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	tree.ExpireLeases()
	metacachetest.Until(t, "it is being dropped", func() bool { return drops.Load() == 1 })
	tree.ExpireLeases()
	close(gate)
	metacachetest.Until(t, "both are over", func() bool {
		tree.leases.mu.Lock()
		defer tree.leases.mu.Unlock()
		return len(tree.leases.m) == 0
	})
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	if _, ok := tree.Known(7); !ok {
		t.Error("nothing is known under the third session")
	}
}

// The kernel's pages do not end with the session's lease: they are dropped when
// it is about to (I-6), and nothing is answered from here any more.
func TestCachesAreDroppedBeforeTheSessionsLeaseIsOver(t *testing.T) {
	var left atomic.Int64
	left.Store(int64(leaseMargin + 20*time.Millisecond))
	var drops, names atomic.Int32
	tree := newTree(t, &metacachetest.Leader{}, &left, func(ino ashlar.Inode, _, _ uint64) {
		if ino == everyName {
			names.Add(1)
		} else {
			drops.Add(1)
		}
	})
	a := metacachetest.File(7, 1)
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	if _, ok := tree.Known(7); !ok || drops.Load() > 0 {
		t.Fatal("not known under a lease")
	}
	left.Store(int64(leaseMargin / 2))
	metacachetest.Until(t, "it is dropped", func() bool { return drops.Load() == 1 })
	if names.Load() != 1 {
		t.Error("names in answers on their way are kept")
	}
	if _, ok := tree.Known(7); ok || tree.View().Keep(7) > 0 {
		t.Error("caches above are filled again when they were dropped")
	}
	left.Store(0)
	if _, ok := tree.Known(7); ok {
		t.Error("answered when the lease was over")
	}
	left.Store(int64(time.Minute)) // renewed in time after all
	if _, ok := tree.Known(7); !ok {
		t.Error("forgotten although the session lives")
	}
	tree.ExpireLeases()
	if _, ok := tree.Known(7); ok {
		t.Error("answered after the session was lost")
	}
	metacachetest.Until(t, "it is dropped again", func() bool { return drops.Load() == 2 && tree.Holds(7) == wire.LeaseNone })
	if names.Load() < 2 {
		t.Error("names are kept that the lost session knew")
	}
}

// A reader does not fill again what was dropped because the session's lease is
// about to be over; what one has read that began before is dropped once more.
// What caches above give back is taken in: they wait for that.
func TestNothingIsReadBetweenDroppingAndTheEndOfTheSessionsLease(t *testing.T) {
	left := metacachetest.Hour()
	var drops atomic.Int32
	tree := newTree(t, &metacachetest.Leader{}, left, func(ino ashlar.Inode, _, _ uint64) {
		if ino != everyName {
			drops.Add(1)
		}
	})
	use := func(ctx context.Context, mode wire.LeaseMode, cached bool) (func(), error) {
		return tree.Use(ctx, 7, Demand{Mode: mode, Span: Span{0, 4096}, Paged: true, Cached: cached})
	}
	end, err := use(t.Context(), wire.LeaseExclusive, false)
	if err != nil {
		t.Fatal(err)
	}
	left.Store(int64(leaseMargin / 2))
	tree.work.Go(tree.watchLease) // the other one sleeps for an hour
	metacachetest.Until(t, "it is dropped", func() bool { return drops.Load() > 0 })
	ctx, cancel := context.WithTimeout(t.Context(), 4*LeasePause)
	defer cancel()
	if _, err := use(ctx, wire.LeaseShared, false); err == nil {
		t.Fatal("read after caches were dropped")
	}
	n := drops.Load()
	metacachetest.Until(t, "what is being read is dropped again", func() bool { return drops.Load() > n })
	end()
	n = drops.Load()
	metacachetest.Until(t, "and when it is read", func() bool { return drops.Load() > n })
	back, err := use(t.Context(), wire.LeaseExclusive, true)
	if err != nil {
		t.Fatal(err)
	}
	back()
	left.Store(int64(time.Hour))
	if end, err = use(t.Context(), wire.LeaseShared, false); err != nil {
		t.Fatal(err)
	}
	end()
}

// Whoever copies uses two leases, and may have one while the other is given
// back: that one does not wait for the first.
func TestALeaseIsReturnedBeforeOthersOfItsBatchAreReady(t *testing.T) {
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), nil)
	use := func(ino ashlar.Inode) (func(), error) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		return tree.Use(ctx, ino, Demand{Mode: wire.LeaseShared, Span: Span{0, 4096}})
	}
	both := []ashlar.Inode{9, 7}
	for _, ino := range both {
		a := metacachetest.File(ino, 1)
		tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	}
	first, err := use(7)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		tree.GiveBack(both)
	}()
	metacachetest.Until(t, "the used one waits", func() bool {
		tree.leases.mu.Lock()
		defer tree.leases.mu.Unlock()
		g := tree.leases.m[7].giving
		return g != nil && g.gate
	})
	second, err := use(9)
	if err != nil {
		t.Fatal("the other lease is not returned: ", err)
	}
	second()
	first()
	<-done
}

// Reads of many pages of a file may be stuck at a chunkserver, and others come
// and wait for its lease: each drop in the kernel waits for some of them, and is
// not asked for again and again.
func TestAPageThatCanNotBeDroppedHoldsFewThreads(t *testing.T) {
	stuck := make(chan struct{})
	var now, most, all atomic.Int32
	g := &metacachetest.Leader{}
	let := g.Hold()
	tree := newTree(t, g, metacachetest.Hour(), func(_ ashlar.Inode, _, n uint64) {
		for k := now.Add(1); ; {
			if m := most.Load(); k <= m || most.CompareAndSwap(m, k) {
				break
			}
		}
		if n == 0 {
			all.Add(1)
		}
		<-stuck
		now.Add(-1)
	})
	for range 20 { // recalls of it
		go tree.Drop(7)
	}
	var readers sync.WaitGroup
	for k := range uint64(4 * dropsOfOne) { // come one by one: what is around them changes
		readers.Add(1)
		go func() {
			defer readers.Done()
			end, err := tree.Use(t.Context(), 7, Demand{Mode: wire.LeaseShared, Span: Span{k << 13, k<<13 + 1}, Paged: true})
			if err == nil {
				end()
			}
		}()
		metacachetest.Until(t, "it waits", func() bool { return uint64(len(tree.leases.around(7))) > k })
	}
	metacachetest.Until(t, "drops are under way", func() bool { return now.Load() > 1 })
	last := now.Load()
	metacachetest.Until(t, "no more are begun", func() bool {
		was := last
		_ = tree.work.WaitAtMost(t.Context(), nil, 20*DropLook)
		last = now.Load()
		return last == was
	})
	if n := most.Load(); n > dropsOfOne+1 || all.Load() > 1 {
		t.Errorf("%d drops at a time, %d of all", n, all.Load())
	}
	close(stuck)
	let()
	readers.Wait()
	metacachetest.Until(t, "all are over", func() bool {
		tree.drops.mu.Lock()
		defer tree.drops.mu.Unlock()
		return len(tree.drops.m) == 0
	})
}

// Files of which a page can not be dropped hold up no others when the session's
// lease is about to be over.
func TestStuckPagesHoldUpNoOtherFilesWhenTheSessionsLeaseIsOver(t *testing.T) {
	left, stuck := metacachetest.Hour(), make(chan struct{})
	var drops atomic.Int32
	tree := newTree(t, &metacachetest.Leader{}, left, func(ino ashlar.Inode, _, _ uint64) {
		if ino != everyName {
			drops.Add(1)
			<-stuck
		}
	})
	defer close(stuck)
	const files = 3 * DropsMax
	for ino := range ashlar.Inode(files) {
		a := metacachetest.File(ino+1, 1)
		tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	}
	left.Store(int64(leaseMargin / 2))
	tree.work.Go(tree.watchLease)
	began := time.Now()
	metacachetest.Until(t, "all are dropped", func() bool { return drops.Load() >= files })
	if took := time.Since(began); took >= DropMax {
		t.Errorf("after %v", took)
	}
}

func TestUnusedLeasesAreReturnedFromALowerLimit(t *testing.T) {
	tree := treeOf(t, Options{Meta: &metacachetest.Leader{}, Files: &metacachetest.Files{}, Lease: func() time.Duration { return time.Hour }})
	const limit = 100
	tree.LimitLeases(limit)
	for ino := ashlar.Inode(1); ino <= limit+2*evictBatch; ino++ {
		a := metacachetest.File(ino, 1)
		tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	}
	metacachetest.Until(t, "some are returned", func() bool { return len(tree.Leases()) < limit+2*evictBatch })
}

// A mount has more files open than it may hold leases: it gives back some that
// are open, too, and the leader knows that they are.
func TestLeasesOfOpenFilesAreGivenBackWhenThereAreTooMany(t *testing.T) {
	open := &metacachetest.Files{Open: true}
	tree := treeOf(t, Options{Meta: &metacachetest.Leader{}, Files: open, Lease: func() time.Duration { return time.Hour }})
	const files = LeasesMax + evictBatch + 10
	for ino := ashlar.Inode(1); ino <= files; ino++ {
		a := metacachetest.File(ino, 1)
		tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	}
	metacachetest.Until(t, "some are given back", func() bool {
		tree.leases.mu.Lock()
		n, evicting := len(tree.leases.m), tree.leases.evicting
		tree.leases.mu.Unlock()
		if n < LeasesMax+evictBatch {
			return !evicting
		}
		tree.kickEvict()
		return false
	})
	open.Lock()
	defer open.Unlock()
	n := 0
	for ino := ashlar.Inode(1); ino <= files; ino++ {
		if tree.Holds(ino) == wire.LeaseNone && !open.Registered[ino] {
			n++
		}
	}
	if n > 0 {
		t.Errorf("%d files are open without a lease and without the leader's knowledge", n)
	}
}

// Others wait for a lease for as long as the kernel takes to drop what it has of
// the file: it would show it.
func TestALeaseIsNotGivenBackBeforeCachesAreDropped(t *testing.T) {
	dropped := make(chan struct{})
	var warned counting
	tree := treeOf(t, Options{
		Meta: &metacachetest.Leader{}, Clock: fast{clock.Real}, Logger: slog.New(&warned),
		Drop: func(ashlar.Inode, uint64, uint64) { <-dropped },
	})
	a := metacachetest.File(7, 1)
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	given := make(chan struct{})
	go func() {
		defer close(given)
		tree.Recall(7, wire.LeaseNone)
	}()
	metacachetest.Until(t, "the kernel takes long", func() bool { return background.IsClosed(given) || warned.n.Load() >= 3 })
	if background.IsClosed(given) {
		t.Error("given back although the kernel has the file cached")
	}
	close(dropped)
	<-given
}

// Nor is a file used under the next session before: the kernel would show what it was, and
// write what was stored through a mapping.
func TestAFileIsNotUsedInTheNextSessionBeforeCachesAreDropped(t *testing.T) {
	dropped := make(chan struct{})
	var warned counting
	tree := treeOf(t, Options{
		Meta: &metacachetest.Leader{}, Clock: fast{clock.Real}, Logger: slog.New(&warned), Lease: func() time.Duration { return time.Hour },
		Drop: func(ashlar.Inode, uint64, uint64) { <-dropped },
	})
	a := metacachetest.File(7, 1)
	tree.learn(tree.leases.ask(), &a, &wire.Object{}, wire.LeaseShared)
	tree.ExpireLeases()
	used := make(chan error, 1)
	go func() {
		end, err := tree.Use(t.Context(), 7, Demand{Mode: wire.LeaseShared})
		if err == nil {
			end()
		}
		used <- err
	}()
	metacachetest.Until(t, "the kernel takes long", func() bool { return len(used) > 0 || warned.n.Load() >= 4 })
	if len(used) > 0 {
		t.Error("used although the kernel has cached what it was before")
	}
	close(dropped)
	if err := <-used; err != nil {
		t.Fatal(err)
	}
}

// fast is a clock a thousand times as fast.
type fast struct{ clock.Clock }

func (c fast) Now() clock.Time { return 1000 * c.Clock.Now() }

func (c fast) AfterFunc(d time.Duration, f func()) (stop func() bool) {
	return c.Clock.AfterFunc(d/1000, f)
}

// counting counts what is logged.
type counting struct {
	slog.Handler
	n atomic.Int32
}

func (c *counting) Enabled(context.Context, slog.Level) bool { return true }

func (c *counting) Handle(context.Context, slog.Record) error {
	c.n.Add(1)
	return nil
}

// A use that is under way when a recall looks for what it has to write and to
// drop may end after that, and leave data and pages behind. It looks again.
func TestARecallLooksAgainAfterAUseThatWasUnderWay(t *testing.T) {
	var drops atomic.Int64
	var end func()
	tree := newTree(t, &metacachetest.Leader{}, metacachetest.Hour(), func(_ ashlar.Inode, _, n uint64) {
		if n == 0 && drops.Add(1) == 1 {
			end()
		}
	})
	var err error
	if end, err = tree.Use(t.Context(), 7, Demand{Mode: wire.LeaseExclusive, Span: Span{0, 4096}}); err != nil {
		t.Fatal(err)
	}
	tree.Recall(7, wire.LeaseNone)
	if n := drops.Load(); n != 2 {
		t.Errorf("pages were dropped %d times, want once during the use and once after it", n)
	}
	tree.Returned([]ashlar.Inode{7})
}

// While a name is being taken away, the leader is asked for it: it may have taken
// it away already, and what the name led to is Stale to whoever is sent there.
func TestANameThatIsBeingTakenAwayIsNotAnsweredFromHere(t *testing.T) {
	cred := ashlar.Cred{Checked: true}
	for what, take := range map[string]func(*Tree) error{
		"remove": func(tree *Tree) error { _, err := tree.Remove(t.Context(), cred, 7, "f", false); return err },
		"rename over it": func(tree *Tree) error {
			_, _, err := tree.Rename(t.Context(), cred, &wire.Rename{OldParent: 7, OldName: "g", NewParent: 7, NewName: "f"})
			return err
		},
		"rename it": func(tree *Tree) error {
			_, _, err := tree.Rename(t.Context(), cred, &wire.Rename{OldParent: 7, OldName: "f", NewParent: 7, NewName: "g"})
			return err
		},
	} {
		g := &metacachetest.Leader{}
		tree := newTree(t, g, metacachetest.Hour(), nil)
		d := metacachetest.File(7, 1)
		d.Type = ashlar.TypeDir
		tree.learn(tree.leases.ask(), &d, nil, wire.LeaseShared)
		tree.leases.mu.Lock()
		tree.leases.name(7, "f", 9, 1)
		tree.leases.mu.Unlock()
		if !tree.View().Leads(7, "f", 9) {
			t.Fatal("the name is not known")
		}
		let := g.Hold()
		done := make(chan error, 1)
		go func() { done <- take(tree) }()
		metacachetest.Until(t, what+": asked of the leader", func() bool { return !tree.View().Leads(7, "f", 9) })
		let()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if n := len(tree.leases.changing); n > 0 {
			t.Errorf("%s: %d names are still being changed", what, n)
		}
	}
}

func TestAHintHasOneSlashBeforeTheName(t *testing.T) {
	for dir, want := range map[string]string{"main:/": "main:/file", "main:/dir": "main:/dir/file", "": ""} {
		l := leases{m: map[ashlar.Inode]*Lease{1: {}}}
		l.m[1].hint = dir
		if got := l.hintOf(1, "file"); got != want {
			t.Errorf("in %q: got %q, want %q", dir, got, want)
		}
	}
}
