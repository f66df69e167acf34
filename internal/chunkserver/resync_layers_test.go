package chunkserver

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A syncing replica applies writes and truncations while its layers are incomplete or outdated. These
// tests make such a change at the worst moment of a resynchronization. I-5

// fillingPair is a countedPair whose second node is no member yet.
type fillingPair struct {
	countedPair
	slow atomic.Pointer[errfs.Op] // the next such operation of the first node takes a while
}

func newFillingPair(t *testing.T) *fillingPair {
	p := new(fillingPair)
	p.testbed = newTestbedWith(t, 2, func(n *node) {
		if n.name == "n2" {
			n.intercept = p.countRequest
			return
		}
		n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
			if s := p.slow.Load(); s != nil && op.Kind == s.Kind && strings.HasSuffix(op.Path, s.Path) && p.slow.CompareAndSwap(s, nil) {
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				defer cancel()
				<-ctx.Done()
			}
			return nil
		})
	})
	p.makeGroup(1, 0)
	return p
}

// join resynchronizes the second node. It calls each step before the first request that the step accepts.
func (p *fillingPair) join(steps ...func(wire.Message) bool) {
	var mu sync.Mutex
	p.setIntercept(func(m wire.Message) error {
		if mu.TryLock() { // a step's own requests pass
			if len(steps) > 0 && steps[0](m) {
				steps = steps[1:]
			}
			mu.Unlock()
		}
		return nil
	})
	p.change(1, func(g *ashlar.Group) {
		g.Members = append(g.Members, ashlar.Member{Disk: p.leader.byName["n2"].disks[0], State: ashlar.Syncing})
	})
	p.eventually("in sync", func() bool { return p.inSync(1) == 2 })
	if mu.Lock(); len(steps) > 0 {
		p.tb.Fatalf("%d steps were not run", len(steps))
	}
}

// before returns a step that calls f before a request of type M.
func before[M wire.Message](f func()) func(wire.Message) bool {
	return func(m wire.Message) bool {
		if isMessage[M](m) {
			f()
		}
		return isMessage[M](m)
	}
}

func (p *fillingPair) check(err error) {
	if err != nil {
		p.tb.Error(err)
	}
}

// truncate cuts a layer to 100 bytes.
func (p *fillingPair) truncate(l ashlar.LayerID) {
	p.check(p.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
		return p.asMaster(ctx, addr, &wire.Cut{Group: 1, Epoch: g.Epoch, Layer: l, Gen: 2, Truncate: true, From: 1, Cuts: []wire.ChunkCut{{Len: 100}}, Term: 1}, nil)
	}))
}

func TestAResyncResendsAPartialWriteThatThePrimaryAppliesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(128, 1))
		p.freeze(5, 10, 11)
		var writing sync.WaitGroup
		p.join(before[*wire.CopyBatch](func() {
			p.slow.Store(&errfs.Op{Kind: errfs.Create, Path: "a.00000000"})
			writing.Go(func() { p.check(p.write(1, 10, 0, 128, pattern(64, 2))) })
			p.eventually("the new replica has the write", func() bool { return len(chunkFiles(t, p.nodes[1].fs, "disk/chunks")) == 1 })
		}))
		writing.Wait()
		p.wantSameContents()
	})
}

func TestAResyncRepeatsALayerRecordThatThePrimaryChangesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(128, 1))
		p.mustWrite(1, 5, 1, 0, pattern(128, 2))
		p.freeze(5, 10, 11)
		var truncating sync.WaitGroup
		p.join(func(m wire.Message) bool {
			if c, ok := m.(*wire.Catchup); !ok || len(c.Stacks) == 0 {
				return false
			}
			p.slow.Store(&errfs.Op{Kind: errfs.Read, Path: "5.00000000"})
			truncating.Go(func() { p.truncate(10) })
			p.eventually("the new replica has truncated", func() bool { return p.store(1).Generation(1, 10) == 2 })
			return true
		})
		truncating.Wait()
		p.wantSameContents()
	})
}

func TestAResyncResendsAPartialWriteOverABlockThatItHasResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(128, 1))
		p.freeze(5, 10, 11)
		p.join(before[*wire.CopyBatch](func() {
			p.check(p.write(1, 10, 0, 128, pattern(64, 2)))
			p.freeze(10, 20, 21)
		}), before[*wire.Copy](func() { p.check(p.write(1, 20, 0, 192, pattern(64, 3))) }))
		p.wantSameContents()
	})
}

func TestAResyncRemovesAChunkThatATruncationHasBuiltFromDeletedData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.put(5, 1)
		p.put(7, 0)
		p.freeze(5, 10, 11)
		p.join(before[*wire.CopyBatch](func() { p.truncate(10) }))
		p.wantSameContents()
	})
}

func TestAWriteDuringAResyncDoesNotHideAMissedRename(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.mustWrite(1, 5, 0, 0, pattern(256<<10, 1))
		p.freeze(5, 10)
		p.awaitCommits()
		if err := p.store(0).Take(1, 5, 10, 0, 1, p.groupNow(1).Epoch+1, nil); err != nil {
			t.Fatal(err)
		}
		p.change(1, func(*ashlar.Group) {})
		p.leave()
		p.merge(5, 10)
		p.mustWrite(1, 10, 0, 0, pattern(4096, 2)) // so that the chunk is listed as changed
		var once sync.Once
		p.setIntercept(func(m wire.Message) (err error) {
			if isMessage[*wire.FindChunks](m) {
				once.Do(func() { err = p.write(1, 10, 0, 0, pattern(4096, 3)) })
			}
			return err
		})
		p.comeBack()
	})
}

// The replica is full, and a client creates a chunk again that the replica is about to remove.
func TestMakingSpaceDoesNotAdvanceTheResumePoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCountedPair(t)
		p.put(6, 0, 1)
		p.put(9, 1)
		p.leave()
		p.mustWrite(1, 6, 0, 0, pattern(4096, 2))
		p.change(1, func(*ashlar.Group) {})
		var step atomic.Int32
		p.setIntercept(func(m wire.Message) error {
			switch {
			case isMessage[*wire.Copy](m) && step.CompareAndSwap(0, 1):
				return ashlar.NoSpace
			case isMessage[*wire.ChunkKeys](m) && step.CompareAndSwap(1, 2):
			case isMessage[*wire.SyncCopies](m) && step.CompareAndSwap(2, 3):
				return p.write(1, 9, 0, 0, pattern(4096, 3))
			case isMessage[*wire.FindChunks](m) && step.CompareAndSwap(3, 4):
				return ashlar.Invalid
			}
			return nil
		})
		if p.comeBack(); step.Load() != 4 {
			t.Errorf("only %d steps were run", step.Load())
		}
	})
}

func TestAResyncReplacesAChunkThatATruncationHasBuiltAndAWriteHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.put(5, 1)
		p.put(7, 0)
		p.freeze(5, 10, 11)
		p.join(before[*wire.CopyBatch](func() {
			p.truncate(10)
			p.check(p.hard(1, func(ctx context.Context, g *ashlar.Group, addr string, _ bool) error {
				w := p.makeWrite(g, 10, 0, 128<<10, pattern(4096, 1), p.nextSeq())
				w.Gen = 2
				return p.client.Call(ctx, addr, w, nil)
			}))
		}))
		p.wantSameContents()
	})
}

func TestAResyncLeavesNoRecordOfALayerThatIsDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFillingPair(t)
		p.put(7, 0)
		p.truncate(5)
		p.join(before[*wire.CopyBatch](func() { p.remove(5) }))
		p.wantSameContents()
	})
}

// The returning replica has missed a fold. The primary fails after it has sent the layer records.
func TestTheNextPrimarySendsAMissedFoldToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(countedPair)
		p.testbed = newTestbedWith(t, 3, func(n *node) {
			if n.name == "n2" {
				n.intercept = p.countRequest
			}
		})
		p.makeGroup(1, 0, 1, 2)
		want := pattern(256<<10, 1)
		p.mustWrite(1, 5, 0, 0, want)
		p.freeze(5, 10)
		p.mustWrite(1, 10, 0, 0, want[:4096])
		p.awaitCommits()
		for _, i := range []int{0, 2} {
			if err := p.store(i).Fold(chunkstore.Key{Group: 1, Layer: 10}, p.groupNow(1).Epoch+1, nil); err != nil {
				t.Fatal(err)
			}
		}
		p.change(1, func(*ashlar.Group) {})
		p.leave()
		p.merge(5, 10)
		var reached atomic.Bool
		p.setIntercept(func(m wire.Message) error {
			if isMessage[*wire.GetChunkTotals](m) {
				reached.Store(true)
				return ashlar.NotReady
			}
			return nil
		})
		p.state(1, 1, ashlar.Syncing)
		p.eventually("the layer records were sent", reached.Load)
		p.testbed.leave(0)
		p.setIntercept(nil)
		p.eventually("in sync", func() bool { return p.inSync(1) == 2 })
		p.wantStored(10, want, 1)
	})
}

func TestAResyncWithoutAListOfChangesResendsEachLayerOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const top = 210 // its chunk is on the third page of the listing
		p, copies := newFillingPair(t), 0
		p.mustWrite(1, 10, 0, 0, pattern(128, 1))
		p.freeze(10, 20, 21)
		p.join(before[*wire.CopyBatch](func() {
			p.store(0).ForgetDeletions(1, p.groupNow(1).Epoch)
		}), before[*wire.ListLayersIn](func() {
			for l := ashlar.LayerID(20); l < top; l += 10 {
				p.freeze(l, l+10, l+11)
				p.check(p.write(1, l+10, 0, 128, pattern(64, byte(l))))
			}
		}), func(m wire.Message) bool {
			if c, ok := m.(*wire.Copy); ok && c.Layer == top {
				copies++
			}
			return isMessage[*wire.CatchupEnd](m)
		})
		if p.wantSameContents(); copies != 1 {
			t.Errorf("the top layer was sent %d times", copies)
		}
	})
}

// Only the primary has merged the chunk, and no replica has block 0. I-15
func TestAFullReplicaKeepsTheChunkBelowUnresolvedBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.leader.describesLayers.Store(true)
		c.freeze(5, 10)
		c.awaitCommits()
		c.leave(1)
		c.mustWrite(1, 6, 0, 0, pattern(4096, 2))
		if err := c.nodes[0].cs.disks[0].store.Take(1, 5, 10, 0, 1, c.groupNow(1).Epoch+1, nil); err != nil {
			t.Fatal(err)
		}
		c.nodes[0].damageChunk(t, 10, "file")
		member := c.nodes[1]
		member.damageChunk(t, 5, "blocks")
		c.wantUnreadable(10, 0)
		var refused atomic.Int32
		var freed atomic.Bool
		member.intercept = func(m wire.Message) error {
			if !freed.Load() && (isMessage[*wire.Copy](m) || isMessage[*wire.CopyBatch](m) || isMessage[*wire.StoreBlocks](m)) {
				refused.Add(1)
				return ashlar.NoSpace
			}
			return nil
		}
		member.start()
		c.eventually("the primary has tried to make space", func() bool { return refused.Load() >= 3 })
		if !member.cs.disks[0].store.Has(chunkstore.Key{Group: 1, Layer: 5}) {
			t.Error("the replica has removed the lower chunk")
		}
		freed.Store(true)
		c.eventually("in sync again", func() bool { return c.inSync(1) == 2 })
		c.lead(1)
		c.wantUnreadable(10, 0)
	})
}
