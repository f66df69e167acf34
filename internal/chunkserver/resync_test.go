package chunkserver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/checksum"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// work is what two nodes have done.
type work struct {
	opened   int // chunk files
	syncs    int // of chunk files, their directories and whole file systems
	requests int
	bytes    int // of the requests, without payloads
}

// countedPair is group 1 on two nodes whose work is counted. The first node is the primary.
type countedPair struct {
	*testbed
	countMu sync.Mutex
	count   work
	// intercept sees each request before the second node does. An error is the answer.
	intercept func(wire.Message) error
}

// interceptor passes the requests for a node through a function.
type interceptor struct {
	Handlers
	f func(wire.Message) error
}

func (i interceptor) Handle(k wire.Kind, h rpc.Handler) {
	i.Handlers.Handle(k, func(ctx context.Context, r *rpc.Request) (wire.Message, error) {
		if err := i.f(r.Msg); err != nil {
			return nil, err
		}
		return h(ctx, r)
	})
}

func newCountedPair(t *testing.T) *countedPair {
	p := new(countedPair)
	p.testbed = newTestbedWith(t, 2, func(n *node) {
		n.shown = errfs.Wrap(n.fs, p.countOperation)
		if n.name == "n2" {
			n.intercept = p.countRequest
		}
	})
	p.makeGroup(1, 0, 1)
	p.awaitEpoch()
	return p
}

func (p *countedPair) countOperation(op errfs.Op) error {
	p.countMu.Lock()
	defer p.countMu.Unlock()
	switch ofChunk := strings.HasPrefix(op.Path, "disk/chunks/"); {
	case ofChunk && op.Kind&(errfs.Open|errfs.Create) != 0:
		p.count.opened++
	case ofChunk && op.Kind&(errfs.Sync|errfs.SyncDir) != 0, op.Kind == errfs.SyncAll:
		p.count.syncs++
	}
	return nil
}

func (p *countedPair) countRequest(m wire.Message) error {
	b, _ := wire.Encode(nil, m)
	p.countMu.Lock()
	switch m.(type) {
	case *wire.Ping, *wire.ReplicaCommit, *wire.SyncCopies, *wire.Adopt: // their number depends on time
	default:
		p.count.requests, p.count.bytes = p.count.requests+1, p.count.bytes+len(b)
	}
	intercept := p.intercept
	p.countMu.Unlock()
	if intercept == nil {
		return nil
	}
	return intercept(m)
}

func (p *countedPair) setIntercept(f func(wire.Message) error) {
	p.countMu.Lock()
	defer p.countMu.Unlock()
	p.intercept = f
}

func (p *countedPair) store(i int) *chunkstore.Disk { return p.nodes[i].cs.disks[0].store }

// awaitEpoch waits until the members that are not offline have recorded the present epoch.
func (p *countedPair) awaitEpoch() {
	g := p.groupNow(1)
	for i, m := range g.Members {
		p.eventually("the epoch is recorded", func() bool {
			rec, _ := p.store(i).Group(1)
			return rec.Config.Epoch >= g.Epoch || m.State == ashlar.Offline
		})
	}
}

// put stores a small chunk on the disks of nodes, in the present epoch.
func (p *countedPair) put(layer ashlar.LayerID, nodes ...int) {
	data := pattern(1000, byte(layer))
	w := &chunkstore.Write{Len: 1000, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: testChunk, Epoch: p.groupNow(1).Epoch}
	for _, i := range nodes {
		if err := p.store(i).Write(chunkstore.Key{Group: 1, Layer: layer}, w); err != nil {
			p.tb.Fatal(err)
		}
	}
}

// fill gives nodes n small files. Each has been truncated once, so it has a layer record.
func (p *countedPair) fill(n int, nodes ...int) {
	var gens []wire.ObjectGen
	for l := range ashlar.LayerID(n) {
		p.put(1000+l, nodes...)
		gens = append(gens, wire.ObjectGen{Layer: 1000 + l, Gen: 2})
	}
	for _, i := range nodes {
		if err := p.store(i).SetGenerations(1, gens); err != nil {
			p.tb.Fatal(err)
		}
		if err := p.store(i).SyncGroup(1); err != nil {
			p.tb.Fatal(err)
		}
	}
}

// leave takes the second node out of the group.
func (p *countedPair) leave() {
	p.awaitEpoch()
	p.state(1, 1, ashlar.Offline)
	p.awaitEpoch()
}

// comeBack returns the work of the second node's resync, and checks its result.
func (p *countedPair) comeBack() (w work, sent uint64) {
	p.tb.Helper()
	p.countMu.Lock()
	p.count = work{}
	p.countMu.Unlock()
	before := p.sent(0)
	p.state(1, 1, ashlar.Syncing)
	p.eventually("in-sync", func() bool { return p.inSync(1) == 2 })
	p.countMu.Lock()
	w = p.count
	p.countMu.Unlock()
	p.wantSameContents()
	return w, p.sent(0) - before
}

func (p *countedPair) wantSameContents() {
	p.tb.Helper()
	own, theirs := p.contents(0), p.contents(1)
	for i := range min(len(own), len(theirs)) { // the last entries differ if the lengths do
		if own[i] != theirs[i] {
			p.tb.Fatalf("the primary has %.200s, the member has %.200s", own[i], theirs[i])
		}
	}
}

// contents describes the chunks and layer records of a node.
func (p *countedPair) contents(i int) (out []string) {
	d := p.store(i)
	keys, err := d.Keys(1, wire.ChunkKey{}, 1<<20)
	if err != nil {
		p.tb.Fatal(err)
	}
	for _, k := range keys {
		sum, whole, err := d.Digest(chunkstore.Key{Group: 1, Layer: k.Layer, Index: k.Index})
		out = append(out, fmt.Sprint(k, sum, whole, err))
	}
	// Layer 0 only records the last power loss.
	return append(out, fmt.Sprint(d.LayerRecords(1, wire.LayerRange{First: 1, Last: allLayers.Last}, 1<<20)))
}

// countChunksListed counts the requests by which a full comparison lists chunks.
func (p *countedPair) countChunksListed() (count func() int) {
	n := 0
	p.setIntercept(func(m wire.Message) error {
		if _, ok := m.(*wire.ChunkKeys); ok {
			p.countMu.Lock()
			defer p.countMu.Unlock()
			n++
		}
		return nil
	})
	return func() int {
		p.countMu.Lock()
		defer p.countMu.Unlock()
		return n
	}
}

func TestTheWorkOfACatchUpFollowsTheChangesAndNotTheSizeOfTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		measure := func(files, changes int) work {
			p := newCountedPair(t)
			p.fill(files, 0, 1)
			p.leave()
			for i := range ashlar.LayerID(changes) {
				p.put(100_000+i, 0)
				p.remove(1000 + 3*i)
			}
			w, sent := p.comeBack()
			if sent != uint64(changes)*ashlar.BlockSize {
				t.Errorf("%d files, %d new: %d bytes were sent", files, changes, sent)
			}
			return w
		}
		// Both sizes are above the number of chunks that stay open.
		if w := measure(3*chunkstore.HandlesDefault, 0); w.opened > 0 || w.bytes > 1000 {
			t.Errorf("nothing changed: %+v", w)
		}
		small, large, more := measure(200, 5), measure(2000, 5), measure(2000, 50)
		if 2*large.requests > 3*small.requests || 2*large.opened > 3*small.opened || 2*large.bytes > 3*small.bytes {
			t.Errorf("ten times the files: %+v, was %+v", large, small)
		}
		if more.requests > 12*large.requests || more.opened > 12*large.opened || more.bytes > 12*large.bytes {
			t.Errorf("ten times the changes: %+v, was %+v", more, large)
		}
	})
}

func TestARestartOpensNoChunkThatDidNotChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.fill(300, 0, 1)
		for _, n := range p.nodes {
			n.stop()
		}
		p.dead(1)
		p.nodes[0].start()
		p.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		listed := p.countChunksListed()
		p.countMu.Lock()
		p.count = work{}
		p.countMu.Unlock()
		p.nodes[1].start()
		p.eventually("in-sync", func() bool { return p.inSync(1) == 2 })
		full := listed()
		p.countMu.Lock()
		defer p.countMu.Unlock()
		if p.count.opened > 4 || p.sent(0) != 4096 || full > 0 {
			t.Errorf("%+v, %d bytes were sent, %d pages of chunks listed", p.count, p.sent(0), full)
		}
	})
}

func TestAFullCopySendsAndSyncsSmallChunksInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const files = 4 * backlogChunks
		p := newCountedPair(t)
		p.leave()
		p.fill(files, 0)
		if w, _ := p.comeBack(); w.requests > files/10 || w.syncs > files/10 {
			t.Errorf("%d small chunks: %+v", files, w)
		}
		n, crashed := p.nodes[1], p.nodes[1].fs.CrashClone(nil)
		n.kill()
		n.fs, n.shown, n.boot = crashed, nil, "boot 2"
		p.dead(0)
		p.nodes[1].start()
		p.wantSameContents()
	})
}

// The member has an earlier chunk of the same name, with data where the primary's has none.
func TestAWholeCopyLeavesOutRegionsThatNeitherReplicaHasWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stale = 40 << 20
		p, k := newCountedPair(t), chunkstore.Key{Group: 1, Layer: 5}
		write := func(node int, off uint32, seed byte) {
			data := pattern(1000, seed)
			w := &chunkstore.Write{Off: off, Len: 1000, Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: ashlar.ChunkSizeMax, Epoch: p.groupNow(1).Epoch}
			if err := p.store(node).Write(k, w); err != nil {
				t.Fatal(err)
			}
		}
		write(1, 0, 1)
		write(1, stale, 1)
		p.leave()
		write(0, 0, 2)
		if w, _ := p.comeBack(); w.requests > 20 {
			t.Errorf("one small chunk: %+v", w)
		}
		want := []chunkstore.Region{{Len: ashlar.RegionSize}, {Off: stale, Len: ashlar.RegionSize}}
		if got, err := p.store(1).ChangedRegions(k, 0); err != nil || !slices.Equal(got, want) {
			t.Errorf("the member has records of %v, want %v: %v", got, want, err)
		}
	})
}

func TestALargeChunkArrivesWholeInGrowingUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.leave()
		k, epoch := chunkstore.Key{Group: 1, Layer: 5}, p.groupNow(1).Epoch
		const size, n = 16 << 20, 900_000
		for off := uint32(0); off < size; off += 1 << 20 {
			data := pattern(n+int(off>>20)*4096, byte(off>>20))
			w := &chunkstore.Write{Off: off, Len: uint32(len(data)), Data: data, Sums: checksum.Append(nil, 0, data), ChunkSize: size, Epoch: epoch}
			if err := p.store(0).Write(k, w); err != nil {
				t.Fatal(err)
			}
		}
		p.comeBack()
		own, _ := p.store(0).End(k, 0, size)
		if theirs, err := p.store(1).End(k, 0, size); err != nil || own != theirs {
			t.Errorf("the copy ends at %d, want %d: %v", theirs, own, err)
		}
	})
}

// I-11: the list of changes knows nothing of these two chunks.
func TestADigestMismatchRunsTheFullComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.fill(20, 0, 1)
		p.put(7, 1)
		p.put(8, 0)
		p.leave()
		listed := p.countChunksListed()
		if _, sent := p.comeBack(); sent != ashlar.BlockSize || listed() == 0 {
			t.Errorf("%d bytes were sent, %d pages of chunks listed", sent, listed())
		}
	})
}

// A client creates a chunk again of which the member has an old version, so the names are the same.
func TestAWriteDuringACatchUpDoesNotHideAnOldChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.put(7, 1)
		p.leave()
		p.put(8, 0)
		var once sync.Once
		p.setIntercept(func(m wire.Message) (err error) {
			if _, ok := m.(*wire.FindChunks); ok {
				once.Do(func() { err = p.write(1, 7, 0, 128<<10, pattern(4096, 1)) })
			}
			return err
		})
		p.comeBack()
	})
}

func TestAnInterruptedCopyOfAnOldChunkIsCompleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(testChunk, 1))
		p.awaitCommits()
		p.leave()
		if err := p.store(1).Delete(chunkstore.Key{Group: 1, Layer: 5}); err != nil {
			t.Fatal(err)
		}
		var once sync.Once
		p.setIntercept(func(m wire.Message) (err error) {
			if c, ok := m.(*wire.Copy); ok && c.Off > 0 {
				once.Do(func() { err = ashlar.NoSpace })
			}
			return err
		})
		p.comeBack()
	})
}

func TestAMemberOfAnOlderReleaseIsComparedInFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.setIntercept(func(m wire.Message) error {
			if m.Kind() >= (*wire.SyncCopies)(nil).Kind() && m.Kind() <= (*wire.RenewEpoch)(nil).Kind() {
				return ashlar.Unsupported
			}
			return nil
		})
		p.mustWrite(1, 5, 0, 0, pattern(4096, 1))
		p.mustWrite(1, 6, 0, 0, pattern(4096, 2))
		p.freeze(5, 10, 11)
		p.leave()
		p.remove(6, 11)
		p.mustWrite(1, 10, 0, 100, pattern(100, 3))
		p.comeBack()
	})
}

func TestAMissedSnapshotSendsNoData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		p.awaitCommits()
		p.leave()
		p.freeze(5, 10)
		if _, sent := p.comeBack(); sent > 0 {
			t.Errorf("%d bytes were sent", sent)
		}
	})
}

func TestAMemberThatTookPartInAMergeIsNotSentItAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.leader.mu.Lock()
		p.leader.renews = true
		p.leader.mu.Unlock()
		for i := range uint32(3) {
			p.mustWrite(1, 5, i, 0, pattern(64<<10, 1))
		}
		p.freeze(5, 10)
		before := p.groupNow(1).Epoch
		p.merge(5, 10)
		p.eventually("the epoch is renewed", func() bool { return p.groupNow(1).Epoch > before })
		p.leave()
		if _, sent := p.comeBack(); sent > 0 {
			t.Errorf("%d bytes were sent", sent)
		}
	})
}

// The member misses a step that is labelled with the next epoch, is in sync in that epoch, and fails
// before the merge is repeated. I-5
func TestAMemberThatMissedAFillBeforeANewEpochIsSentIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(64<<10, 1))
		p.freeze(5, 10)
		p.mustWrite(1, 10, 0, 256<<10, pattern(256<<10, 2))
		p.awaitCommits()
		if err := p.store(0).Fill(chunkstore.Key{Group: 1, Layer: 10}, 0, 64<<10, p.groupNow(1).Epoch+1); err != nil {
			t.Fatal(err)
		}
		p.change(1, func(*ashlar.Group) {})
		p.leave()
		p.merge(5, 10)
		p.comeBack()
	})
}

// One replica has folded a chunk. The other has not, is in sync in the next epoch, and fails before
// the merge is repeated. I-5
func TestAMemberThatMissedAFoldBeforeANewEpochIsSentIt(t *testing.T) {
	for name, meanwhile := range map[string]func(p *countedPair){
		"the merge waits": func(*countedPair) {},
		"the merge ends":  func(p *countedPair) { p.merge(5, 10) },
	} {
		runInBubble(t, name, func(t *testing.T) {
			p := newCountedPair(t)
			p.mustWrite(1, 5, 0, 0, pattern(256<<10, 1))
			p.freeze(5, 10)
			p.mustWrite(1, 10, 0, 0, pattern(4096, 2))
			p.awaitCommits()
			if err := p.store(0).Fold(chunkstore.Key{Group: 1, Layer: 10}, p.groupNow(1).Epoch+1, nil); err != nil {
				t.Fatal(err)
			}
			p.change(1, func(*ashlar.Group) {})
			p.leave()
			meanwhile(p)
			p.comeBack()
		})
	}
}
