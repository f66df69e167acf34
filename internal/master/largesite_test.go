package master

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func TestUpgradedMastersCreateManyGroupsAndListThemInPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, disks, groups = 5, 26, 5 * 26 * placement.GroupsPerLargeDisk / 2
		c := newCluster(t, 3, func(cfg *Config) { cfg.Replicas, cfg.Dead = 2, time.Hour })
		c.startAll()
		for n := range byte(nodes) {
			var ids []byte
			for d := range byte(disks) {
				ids = append(ids, 1+n*disks+d)
			}
			f := c.fakeServer("s"+string('1'+n), 1, ids...)
			f.snapshot(func() {
				for i := range f.disks {
					f.disks[i].Total, f.disks[i].Free = 20e12, 20e12
				}
			})
		}
		leader := masterconn.NewLeader(c.observer, c.addrs(), clock.Real, testLogger("status"))
		conn := adminconn.New(leaderRoute{Leader: leader}, adminconn.Options{})
		eventually(t, "all groups are created", func() bool {
			st, err := conn.Summary(c.ctx())
			return err == nil && len(st.Groups) == 0 && st.Pools[0].Groups == groups
		})
		paged, err := conn.Status(c.ctx())
		if err != nil {
			t.Fatal(err)
		}
		if len(paged.Groups) != groups || paged.Groups[groups-1].ID != groups {
			t.Errorf("the pages have %d groups, want %d", len(paged.Groups), groups)
		}
		if err := leader.Call(c.ctx(), &wire.GetGroups{}, &wire.GroupsReply{}); ashlar.KindOf(err) != ashlar.TooBig {
			t.Errorf("asking for all groups at once: %v", err)
		}
	})
}

// leaderRoute sends reads to the leader.
type leaderRoute struct {
	adminconn.Route
	Leader *masterconn.Leader
}

func (r leaderRoute) Do(ctx context.Context, req, reply wire.Message) error {
	return r.Leader.Call(ctx, req, reply)
}

// mapStore is a store without range scans, so the first view of it is empty.
type mapStore map[string][]byte

func (m mapStore) Get(k []byte) ([]byte, bool, error) { v, ok := m[string(k)]; return v, ok, nil }

func (mapStore) Scan(_, _ []byte, _ bool, _ func(k, v []byte) bool) error { return nil }

func TestAChangeOfAGroupConcernsOnlyItsOldAndNewNodes(t *testing.T) {
	t.Parallel()
	var c viewCache
	store := mapStore{}
	apply := func(index uint64, group ashlar.PGID, node ashlar.NodeID) {
		g := &placement.Group{Slots: make([]placement.Slot, 1)}
		g.ID, g.Members = group, []ashlar.Member{{Disk: 1, Node: node, State: ashlar.InSync}}
		c.record(index, []kv.Op{{Key: key.Group(group)}})
		store[string(key.Group(group))] = key.Encode(g)
	}
	refresh := func(revision uint64) {
		if err := c.refresh(&readTx{store: store}, revision); err != nil {
			t.Fatal(err)
		}
	}
	refresh(1)
	apply(2, 7, 1)
	apply(3, 5, 2)
	refresh(2) // the snapshot is ahead of the revision
	apply(4, 7, 3)
	refresh(4)
	if want := (map[ashlar.NodeID]uint64{1: 4, 2: 3, 3: 4}); !maps.Equal(c.nodeChanged, want) || c.allChanged != 1 {
		t.Errorf("the nodes last changed at %v, and all at %d", c.nodeChanged, c.allChanged)
	}
	if v := c.view; len(v.Groups) != 2 || v.Groups[0].ID != 5 || !v.Group(7).On(3) || len(c.pending) > 0 {
		t.Errorf("the view has %d groups, and %d changes are pending", len(v.Groups), len(c.pending))
	}
}
