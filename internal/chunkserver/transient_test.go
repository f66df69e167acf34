package chunkserver

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// transientErrors fails random reads of chunk files. The files themselves stay intact.
type transientErrors struct {
	kind string // "errors", "bursts" of errors, or "flips" of a bit

	mu    sync.Mutex
	rng   *rand.Rand
	oneIn int // 0 ends the errors
	// counts has the consecutive failures of each read, or the rest of each node's burst.
	counts map[string]int
}

// transientMax is too few consecutive failures for a bad sector.
const transientMax = 4

// attach makes a stopped node use the errors.
func (e *transientErrors) attach(n *node) {
	n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error { return e.inject(n.name, op) })
}

func (e *transientErrors) inject(node string, op errfs.Op) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.oneIn == 0 || op.Kind != errfs.Read || !strings.HasPrefix(op.Path, "disk/chunks/") {
		return nil
	}
	if e.kind == "bursts" {
		if e.counts[node]--; e.counts[node] >= 0 {
			return syscall.EIO
		}
		if e.rng.IntN(4*e.oneIn) == 0 {
			e.counts[node] = e.rng.IntN(3 * transientMax)
		}
		return nil
	}
	read := fmt.Sprint(node, op.Path, op.Off)
	if e.counts[read]++; e.counts[read] > transientMax || e.rng.IntN(e.oneIn) != 0 {
		delete(e.counts, read)
		return nil
	}
	if e.kind == "flips" {
		return errfs.FlipBit(e.rng.Uint64())
	}
	return syscall.EIO
}

func (e *transientErrors) set(oneIn int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.oneIn = oneIn
}

// transientRun changes a file on two replicas.
type transientRun struct {
	*modelFile
	errs *transientErrors
	away int // the node that is down, or -1
}

// I-16, I-17
func TestTheOnlyReplicaOutlastsAFewBadReadsDuringAWrite(t *testing.T) {
	fail, flipRecord := func(int32) error { return syscall.EIO }, func(read int32) error { return errfs.FlipBit(8*1160 + read) }
	for name, test := range map[string]struct {
		err             func(read int32) error
		firsts, lengths int32  // of the runs of bad reads
		off             uint32 // the write ends at 4096
		damagedHeader   bool
	}{
		"errors, whole block":   {err: fail, firsts: 1, lengths: 20},
		"errors, partial block": {err: fail, firsts: 4, lengths: 16, off: 100},
		"flips in a record":     {err: flipRecord, firsts: 1, lengths: 3},
		"flips in a repair":     {err: flipRecord, firsts: 8, lengths: 2, damagedHeader: true},
	} {
		for length := int32(1); length <= test.lengths; length++ {
			for first := range test.firsts {
				runInBubble(t, fmt.Sprintf("%s/%d from %d", name, length, first), func(t *testing.T) {
					c := newTestbedWith(t, 1, func(n *node) { n.patience = time.Millisecond; n.c.leader.unfinished.Store(true) })
					c.leader.describesLayers.Store(true)
					c.leader.locked(func() { c.leader.renews = true })
					want, n := c.makeGroupWithData(0), c.nodes[0]
					if n.stop(); test.damagedHeader {
						n.overwrite(t, 81, []byte{0xee})
					}
					var reads atomic.Int32
					n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
						if op.Kind == errfs.Read && strings.HasPrefix(op.Path, "disk/chunks/") {
							if read := reads.Add(1) - 1 - first; read >= 0 && read < length {
								return test.err(read)
							}
						}
						return nil
					})
					n.start()
					data := pattern(int(4096-test.off), 9)
					if err := c.write(1, 5, 0, test.off, data); err == nil {
						copy(want[test.off:], data)
					} else if test.off == 0 || ashlar.KindOf(err) != ashlar.Corrupt {
						t.Fatal(err)
					}
					reads.Store(first + length)
					c.mustRead(1, 5, 0, 0, want)
				})
			}
		}
	}
}

// Only a failed write takes a disk out of service, so a dead disk can stay the primary's for a while. I-16
func TestRequestsSucceedWhileThePrimaryReadsNothing(t *testing.T) {
	for name, cached := range map[string][]uint32{"nothing cached": nil, "header cached": {0}, "records cached": {0, 368}} {
		runInBubble(t, name, func(t *testing.T) {
			r, dead := newRunWithDeadDisk(t, 0)
			for _, b := range cached {
				r.mustRead(1, r.top, 0, b*4096, r.want[b*4096:][:4096])
			}
			dead.Store(true)
			r.check(false)
			if !r.writeRandom(369*4096+100, 200) {
				t.Fatal("the write of a part of a block has failed")
			}
			r.check(false)
			dead.Store(false)
			r.checkAllReplicas()
		})
	}
}

// I-17
func TestATruncationFinishesWhileAReplicaReadsNothing(t *testing.T) {
	for victim, name := range []string{"primary", "member"} {
		runInBubble(t, name, func(t *testing.T) {
			r, dead := newRunWithDeadDisk(t, victim)
			dead.Store(true)
			r.truncate(368*4096 + 300)
			r.check(false)
			dead.Store(false)
			r.checkAllReplicas()
		})
	}
}

// newRunWithDeadDisk returns a run in which one node has no open chunk, and fails all reads while dead is set.
func newRunWithDeadDisk(t *testing.T, victim int) (r *transientRun, dead *atomic.Bool) {
	dead = new(atomic.Bool)
	r = &transientRun{modelFile: newModelFile(t, 0, 2, 0, func(n *node) {
		n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
			if op.Kind == errfs.Read && dead.Load() && n == n.c.nodes[victim] {
				return syscall.EIO
			}
			return nil
		})
	})}
	r.nodes[victim].close(t)
	return r, dead
}

// Read errors that pass must leave no trace. I-15, I-16, I-17
func TestTransientReadErrorsLoseNothing(t *testing.T) {
	seeds := *skewSeeds / 5
	if testing.Short() {
		seeds = 8
	}
	for seed := *skewFrom; seed < *skewFrom+seeds; seed++ {
		runInBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			errs := &transientErrors{rng: rand.New(rand.NewPCG(seed, 2)), kind: []string{"errors", "bursts", "flips"}[seed%3], counts: map[string]int{}}
			r := &transientRun{errs: errs, away: -1, modelFile: newModelFile(t, seed, 2, 0, func(n *node) {
				n.c.leader.unfinished.Store(seed%8 >= 6)
				errs.attach(n)
			})}
			errs.set(2 + r.rng.IntN(3))
			for range 14 {
				r.step()
			}
			errs.set(0)
			if r.away >= 0 {
				r.toggle()
			}
			r.checkAllReplicas()
		})
	}
}

func (r *transientRun) step() {
	off := modelBlocks[r.rng.IntN(len(modelBlocks))] * 4096
	switch n := r.rng.IntN(14); {
	case n < 2:
		r.writeRandom(off, 4096)
	case n < 4:
		r.writeRandom(off+100, 200)
	case n < 5:
		r.truncate(off + 300*r.rng.Uint32N(2))
	case n < 6:
		r.rotate()
	case n < 7:
		r.t.Log("read")
		r.check(true)
	case n < 8:
		r.t.Log("sync")
		r.mustSync(r.top)
	case n < 9:
		r.t.Log("scrub")
		for _, node := range r.nodes {
			if g := r.groupNow(1); node.cs != nil && node.addr == g.Members[g.Primary()].Addr {
				_ = node.scrubLayer(r.top) // it may meet the errors
			}
		}
	case n < 11:
		r.toggle()
	default:
		r.restart()
	}
}

// rotate takes a snapshot, changes a block, and merges the layers again.
func (r *transientRun) rotate() {
	if r.away >= 0 { // a merge may wait for that node
		return
	}
	r.awaitInSync()
	lower := r.top
	r.cut(wire.Cut{Heads: []ashlar.LayerID{lower + 1}})
	r.top++
	r.writeRandom(modelBlocks[r.rng.IntN(len(modelBlocks))]*4096, 4096)
	if r.rng.IntN(2) == 0 {
		r.t.Log("merge upwards")
		r.merge(lower, r.top)
		return
	}
	r.t.Log("merge downwards")
	r.cut(wire.Cut{Heads: []ashlar.LayerID{lower + 2}})
	r.top++
	r.mergeDown(lower, lower+1)
}

// toggle stops one of two nodes, or starts it again.
func (r *transientRun) toggle() {
	if r.away >= 0 {
		r.t.Log("rejoin")
		r.nodes[r.away].start()
		r.away = -1
		r.awaitInSync()
		return
	}
	r.awaitInSync()
	r.away = r.rng.IntN(2)
	r.t.Log("leave", r.away)
	r.leave(r.away)
}

// restart empties the caches of a node.
func (r *transientRun) restart() {
	i := r.rng.IntN(2)
	if i == r.away {
		i = 1 - i
	}
	n := r.nodes[i]
	switch how := r.rng.IntN(3); how {
	case 0:
		r.t.Log("kill", i)
		n.kill()
	case 1:
		r.t.Log("stop", i)
		n.stop()
	default:
		r.t.Log("sync, and power loss", i)
		r.mustSync(r.top)
		n.losePower()
		r.errs.attach(n)
	}
	n.start()
	r.eventually("registered", func() bool { return n.cs.incarnation.Load() != nil })
}

func (r *transientRun) check(mayFail bool) {
	for _, b := range modelBlocks {
		switch got, err := r.read(1, r.top, 0, b*4096, 4096); {
		case err == nil && !bytes.Equal(got, r.want[b*4096:][:4096]):
			r.t.Fatalf("wrong data in block %d", b)
		case err != nil && (!mayFail || ashlar.KindOf(err) != ashlar.Corrupt):
			r.t.Fatalf("block %d is unreadable: %v", b, err)
		}
	}
}

func (r *transientRun) checkAllReplicas() {
	for n := range r.nodes {
		r.awaitInSync()
		r.lead(n)
		r.check(false)
	}
}
