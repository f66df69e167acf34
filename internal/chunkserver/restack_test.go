package chunkserver

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs/errfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestACatchUpRemovesTheRecordOfALayerThatWasDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.makeGroup(1, 0, 1)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		c.freeze(5, 10, 11)
		c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Offline })
		c.remove(11)
		c.merge(5, 10)
		c.change(1, func(g *ashlar.Group) { g.Members[1].State = ashlar.Syncing })
		c.eventually("in-sync", func() bool { return c.inSync(1) == 2 })
		if got := c.nodes[1].cs.disks[0].store.Stacks(1); len(got) != 1 || got[0].Layer != 10 {
			t.Errorf("the member has the records %v", got)
		}
		c.lead(1)
		c.mustRead(1, 10, 0, 0, want)
	})
}

// I-10: the layer that is frozen afterwards takes no late write.
func TestRestoringStacksCanBeRepeatedButNotInALaterEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 1)
		c.makeGroup(1, 0)
		want := pattern(4096, 1)
		c.mustWrite(1, 5, 0, 0, want)
		g, store := c.groupNow(1), c.nodes[0].cs.disks[0].store
		m := &wire.RestoreStacks{Disk: store.UUID(), Group: 1, Epoch: g.Epoch, Layers: []wire.Ancestry{
			{Layer: 10, Merged: []ashlar.LayerID{5, 8}}, {Layer: 20, Parent: 10}, {Layer: 21, Parent: 10},
		}}
		for range 2 {
			var reply wire.LayerPage
			err := c.asMaster(t.Context(), g.Members[0].Addr, m, &reply)
			if err != nil || !slices.Equal(reply.Stacks, []wire.Stacked{{Layer: 10, Parent: 5}}) || store.Generation(1, 5) != 2 {
				t.Fatalf("unmerged %v, generation %d, %v", reply.Stacks, store.Generation(1, 5), err)
			}
		}
		wantKind(t, c.write(1, 5, 0, 0, want), ashlar.WrongGeneration)
		c.change(1, func(*ashlar.Group) {})
		c.merge(5, 10)
		wantKind(t, c.asMaster(t.Context(), g.Members[0].Addr, m, nil), ashlar.Conflict)
		c.mustRead(1, 20, 0, 0, want)
		c.mustRead(1, 21, 0, 0, want)
	})
}

// I-16, I-17
func TestAMergeOnTheLastReplicaWaitsForAReadError(t *testing.T) {
	for page, bad := range map[string]int64{"data": testDataOff, "header": 0} {
		for name, passes := range map[string]bool{"temporary": true, "permanent": false} {
			runInBubble(t, page+" "+name, func(t *testing.T) {
				var failing atomic.Bool
				c := newTestbedWith(t, 1, func(n *node) {
					n.shown = errfs.Wrap(n.fs, func(op errfs.Op) error {
						if !strings.HasSuffix(op.Path, "a.00000000") || op.Off >= bad+4096 || op.Off+int64(op.Len) <= bad {
							return nil
						}
						if op.Kind == errfs.Write { // the drive replaces the sector
							failing.Store(false)
						} else if op.Kind == errfs.Read && failing.Load() {
							return syscall.EIO
						}
						return nil
					})
				})
				c.makeGroup(1, 0)
				c.mustWrite(1, 5, 0, 0, pattern(8192, 1))
				c.freeze(5, 10)
				want := pattern(8192, 2)
				c.mustWrite(1, 10, 0, 0, want)
				c.freeze(10, 20)
				n := c.nodes[0]
				n.close(t)
				failing.Store(true)
				m := &wire.RestoreStacks{Disk: n.cs.disks[0].store.UUID(), Group: 1, Epoch: c.groupNow(1).Epoch, Layers: []wire.Ancestry{
					{Layer: 5, Merged: []ashlar.LayerID{10}}, {Layer: 20, Parent: 5},
				}}
				wantKind(t, c.asMaster(t.Context(), n.addr, m, new(wire.LayerPage)), ashlar.Corrupt)
				if failing.Store(!passes); !passes {
					<-time.After(time.Minute)
				}
				if err := c.asMaster(t.Context(), n.addr, m, new(wire.LayerPage)); err != nil {
					t.Fatal(err)
				}
				if passes {
					c.mustRead(1, 20, 0, 0, want)
				} else {
					c.wantUnreadable(20, 0)
				}
			})
		}
	}
}
