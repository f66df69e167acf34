package chunkserver

import (
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// fakeHealth is the part of a fakeLeader that deals with damage.
type fakeHealth struct {
	older     bool // the leader is older than 0.12.0
	removed   []ashlar.DiskID
	last      wire.ReportHealth
	ambiguous []wire.ReportAmbiguous
	events    []wire.Event
	restoring []wire.UUID

	deleted, freed []ashlar.LayerID
	merging        []ashlar.LayerID // that an unfinished merge removes
	onlyDeleted    bool             // the leader is older than 0.15.0
}

// serveHealth serves the requests about damage and deleted layers. f.mu must be held.
func (f *fakeLeader) serveHealth(req, reply wire.Message) (served bool, err error) {
	h := &f.health
	switch m := req.(type) {
	case *wire.ReportEvent:
		h.events = append(h.events, m.Event)
		return true, nil
	case *wire.GetStatus:
		var st wire.Status
		for id := range f.nodes {
			if !slices.Contains(h.removed, id) {
				st.Disks = append(st.Disks, wire.DiskStatus{ID: uint32(id)})
			}
		}
		return true, reply.(*wire.StatusReply).Set(&st)
	case *wire.FindDeletedLayers:
		reply.(*wire.DeletedLayers).Layers = slices.DeleteFunc(slices.Clone(m.Layers), func(id ashlar.LayerID) bool { return !slices.Contains(h.deleted, id) })
	case *wire.FindObsoleteLayers:
		if h.onlyDeleted {
			return true, ashlar.Unsupported
		}
		obsolete := slices.Concat(h.deleted, h.merging)
		reply.(*wire.DeletedLayers).Layers = slices.DeleteFunc(slices.Clone(m.Layers), func(id ashlar.LayerID) bool { return !slices.Contains(obsolete, id) })
	case *wire.FreeLayers:
		h.freed = append(h.freed, m.Layers...)
	case *wire.ReportMissingFiles:
		h.restoring = m.Disks
	case *wire.ReportHealth:
		h.last = *m
	case *wire.ReportAmbiguous:
		h.ambiguous = append(h.ambiguous, *m)
	case *wire.FindRemovedDisks:
		for _, id := range m.Disks {
			if rep, n := reply.(*wire.RemovedDisks), f.nodes[id]; n != nil {
				rep.Online = append(rep.Online, wire.DiskAddr{Disk: id, Addr: n.addr})
			}
		}
		reply.(*wire.RemovedDisks).Disks = slices.DeleteFunc(slices.Clone(m.Disks), func(id ashlar.DiskID) bool { return h.older || !slices.Contains(h.removed, id) })
	default:
		return false, nil
	}
	if h.older {
		err = ashlar.Unsupported
	}
	return true, err
}

func (c *testbed) health() (h fakeHealth) {
	c.leader.locked(func() { h = c.leader.health })
	return h
}

func TestAPrimaryReportsAGroupUntilItServesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ready atomic.Bool
		c := newTestbedWith(t, 2, func(n *node) {
			n.intercept = func(m wire.Message) error {
				if _, ok := m.(*wire.Adopt); ok && !ready.Load() {
					return ashlar.NotReady
				}
				return nil
			}
		})
		c.leader.locked(func() { c.leader.ignore = true })
		began := time.Now()
		c.makeGroup(1, 0, 1)
		c.eventually("the report", func() bool { return len(c.health().last.Stalled) == 1 })
		if g := c.health().last.Stalled[0]; time.Since(began) < stalledAfter || !strings.Contains(g.Cause, "record the new epoch; last error: ") {
			t.Errorf("got %+v after %v", g, time.Since(began))
		}
		ready.Store(true)
		c.change(1, func(*ashlar.Group) {})
		c.eventually("the report is withdrawn", func() bool { return len(c.health().last.Stalled) == 0 })
	})
}

func TestAnOlderLeaderDoesNotPreventTheAcceptanceOfBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestbed(t, 2)
		c.leader.locked(func() { c.leader.health = fakeHealth{older: true, removed: []ashlar.DiskID{2}} })
		l := c.nodes[0].cs.incarnation.Load()
		if got, err := l.removedDisks(t.Context(), []ashlar.DiskID{1, 2}); err != nil || !slices.Equal(got, []ashlar.DiskID{2}) {
			t.Errorf("the removed disks are %v: %v", got, err)
		}
		if err := l.reportAmbiguous(t.Context(), chunkstore.Key{Group: 1, Layer: 5}, wire.Origin{Hint: "main:/f"}, 1); err != nil {
			t.Fatal(err)
		}
		c.eventually("the event", func() bool {
			return slices.ContainsFunc(c.health().events, func(e wire.Event) bool { return e.Subject == "main:/f" })
		})
	})
}

func TestUnreadableBlocksAreReportedUntilTheAwaitedDiskRepairsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := damagedTestbed(t, 2, 0, 1)
		c.leave(1)
		c.nodes[0].spoil(3, 9)
		c.wantUnreadable(5, 3)
		c.wantUnreadable(5, 9)
		want := []wire.UnreadableLayer{{Layer: 5, Blocks: 2, Awaits: []ashlar.DiskID{2}}}
		reported := func() bool { return reflect.DeepEqual(c.health().last.Unreadable, want) }
		c.eventually("the report", reported)

		c.nodes[0].stop()
		c.leader.locked(func() { c.leader.health.last = wire.ReportHealth{} })
		c.nodes[0].start()
		c.eventually("the report after a restart", reported)

		c.rejoin(1, 2)
		c.eventually("the report is withdrawn", func() bool { return len(c.health().last.Unreadable) == 0 })
	})
}
