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
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// removalClock advances by a hard disk's seek whenever its node removes a chunk.
type removalClock struct {
	clock.Clock
	removed atomic.Int64
}

func (c *removalClock) Now() clock.Time {
	return c.Clock.Now().Add(time.Duration(c.removed.Load()) * 8 * time.Millisecond)
}

// newSlowRemovals returns a group whose layer 5 has more chunks than one step removes, and whose layer 6 has one.
func newSlowRemovals(t *testing.T) (c *testbed, chunks uint32) {
	c = newTestbedWith(t, 2, func(n *node) {
		clk := &removalClock{Clock: n.clk}
		n.clk, n.shown = clk, errfs.Wrap(n.fs, func(op errfs.Op) error {
			if op.Kind == errfs.Remove && strings.Contains(op.Path, "/chunks/") {
				clk.removed.Add(1)
			}
			return nil
		})
	})
	c.makeGroup(1, 0, 1)
	for ; chunks < 50; chunks++ {
		c.mustWrite(1, 5, chunks, 0, pattern(4096, 1))
	}
	c.mustWrite(1, 6, 0, 0, pattern(4096, 2))
	return c, chunks
}

// finishSteps repeats a request as the leader does, and checks how many chunks are left on each replica.
func (c *testbed) finishSteps(t *testing.T, m wire.Message, left int) {
	t.Helper()
	err := c.hard(1, func(ctx context.Context, _ *ashlar.Group, addr string, _ bool) error {
		for {
			if err := c.asMaster(ctx, addr, m, nil); ashlar.KindOf(err) != ashlar.Busy {
				return err
			}
		}
	})
	if err != nil || c.inSync(1) != 2 {
		t.Fatalf("%d replicas are in sync: %v", c.inSync(1), err)
	}
	for _, n := range c.nodes {
		if files := chunkFiles(t, n.fs, "disk/chunks"); len(files) != left {
			t.Errorf("%s has the chunks %v, want %d", n.name, files, left)
		}
	}
}

func TestADeletionOnSlowDisksRunsInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, chunks := newSlowRemovals(t)
		m := &wire.DeleteLayers{Group: 1, Epoch: c.groupNow(1).Epoch, Layers: []ashlar.LayerID{5}, Term: 1}
		wantKind(t, c.fromLeader(1, m), ashlar.Busy)
		c.mustRead(1, 6, 0, 0, pattern(4096, 2))
		_, err := c.read(1, 5, chunks-1, 0, 4096)
		wantKind(t, err, ashlar.WrongGeneration)
		c.finishSteps(t, m, 1)
	})
}

// I-10
func TestBetweenTheStepsOfATruncationOnlyTheRemainingDataIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, chunks := newSlowRemovals(t)
		m := &wire.Cut{Group: 1, Epoch: c.groupNow(1).Epoch, Layer: 5, Gen: 2, Truncate: true, From: 1, Term: 1}
		wantKind(t, c.fromLeader(1, m), ashlar.Busy)
		c.mustWrite(1, 5, 0, 0, pattern(4096, 3))
		for _, chunk := range []uint32{1, chunks - 1} {
			_, err := c.read(1, 5, chunk, 0, 4096)
			wantKind(t, err, ashlar.WrongGeneration)
			wantKind(t, c.write(1, 5, chunk, 0, pattern(4096, 3)), ashlar.WrongGeneration)
		}
		c.finishSteps(t, m, 2)
	})
}

// impatientClock skips the wait between the first probe of a member and memberSlow.
type impatientClock struct {
	clock.Clock
	skipped    atomic.Bool
	waitsAgain func() // called at each later wait of memberTimeout
}

func (c *impatientClock) AfterFunc(d time.Duration, f func()) func() bool {
	switch {
	case d > memberSlow-3*memberTimeout && d < memberSlow:
		c.skipped.Store(true)
		d = 0
	case d == memberTimeout && c.skipped.Load():
		c.waitsAgain()
	}
	return c.Clock.AfterFunc(d, f)
}

func TestAReplicaIsDroppedInALongSyncOnlyIfItMakesNoProgress(t *testing.T) {
	for name, x := range map[string]struct{ synced, inSync int }{"progress": {1, 2}, "no progress": {0, 1}} {
		runInBubble(t, name, func(t *testing.T) {
			var syncs atomic.Int64
			held := make(chan struct{})
			release := sync.OnceFunc(func() { close(held) })
			defer release()
			c := newTestbedWith(t, 2, func(n *node) {
				if n.name == "n1" {
					clk := &impatientClock{Clock: n.clk, waitsAgain: release}
					if x.synced == 0 {
						clk.waitsAgain = func() {}
					}
					n.clk = clk
					return
				}
				n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
					if op.Kind == errfs.Sync && strings.Contains(op.Path, "/chunks/") && syncs.Add(1) > int64(x.synced) {
						<-held
					}
					return nil
				})
			})
			c.makeGroup(1, 0, 1)
			c.mustWrite(1, 5, 0, 0, pattern(4096, 1))
			c.mustWrite(1, 5, 1, 0, pattern(4096, 1))
			g := c.groupNow(1)
			if err := c.once(1, &wire.Sync{Address: c.address(&g, 5, 0)}, nil); err != nil {
				t.Fatal(err)
			}
			if n := c.inSync(1); n != x.inSync {
				t.Errorf("%d replicas are in sync, want %d", n, x.inSync)
			}
		})
	}
}

func TestTheStepsOfAMergeShrinkOnASlowDisk(t *testing.T) {
	var s takeSize
	for _, x := range []struct {
		perChunk time.Duration
		want     int
	}{{time.Millisecond, takeMax}, {100 * time.Millisecond, 2}, {time.Second, 1}} {
		for range takeMax {
			s.adapt(x.perChunk * time.Duration(s.chunks()))
		}
		if s.chunks() != x.want {
			t.Errorf("at %v a chunk, a step has %d chunks, want %d", x.perChunk, s.chunks(), x.want)
		}
	}
}
