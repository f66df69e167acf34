package placement

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// rig is a cluster in which node i has disk i.
type rig struct {
	*world
	t        *testing.T
	released map[int]bool // nodes of a release that reports no changes
}

func newRig(t *testing.T, nodes, replicas int, released ...int) *rig {
	r := &rig{world: newWorld(), t: t, released: map[int]bool{}}
	for _, i := range released {
		r.released[i] = true
	}
	r.ok(SetPool(&r.mem, &wire.SetPool{Name: DefaultPool, Replicas: uint8(replicas)}))
	for i := 1; i <= nodes; i++ {
		r.start(i)
	}
	r.ok(r.settle())
	return r
}

func (r *rig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
	r.mem.Commit()
}

func (r *rig) start(i int) { r.ok(r.startAs(i, r.session+1)) }

// startAs registers a node whose disk was opened so many times.
func (r *rig) startAs(i int, owner uint64) error {
	r.session++
	name, id := string(rune('a'+i)), wire.UUID{byte(i)}
	m := &wire.Register{Name: name, Addr: name, Incarnation: ashlar.Incarnation(r.session), UUID: id, Disks: []wire.DiskInfo{{UUID: id, Owner: owner}}}
	track := func() {
		if !r.released[i] {
			r.ok(Track(&r.mem, id, m.Incarnation))
		}
	}
	track()
	_, err := Register(&r.mem, r.now, func(ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(r.session), nil }, m)
	if err == nil {
		track()
	}
	return err
}

func (r *rig) stop(nodes ...int) {
	for _, i := range nodes {
		n := r.view().Nodes[ashlar.NodeID(i)]
		r.ok(NodesDown(&r.mem, r.now, []ExpiredSession{{n.ID, n.Session}}))
	}
}

// write changes a group if it has a primary, and tells whether it did.
func (r *rig) write(v *View, g *Group) bool {
	n, up := v.Primary(g)
	if up && !r.released[int(n.ID)] {
		r.ok(Changed(&r.mem, n.ID, g.ID, g.Epoch))
	}
	return up
}

func (r *rig) promote() {
	v := r.view()
	candidates := v.Candidates()
	for _, id := range v.NodeIDs() {
		r.ok(Promote(&r.mem, r.now, candidates[id]))
	}
}

func (r *rig) unavailable() (n int) {
	v := r.view()
	for _, g := range v.Groups {
		if _, up := v.Primary(g); !up {
			n++
		}
	}
	return n
}

func TestAnIdleClusterSurvivesAnyShutdownWithOneNodeDead(t *testing.T) {
	for _, order := range [][]int{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
		const dead = 3
		r := newRig(t, 3, 2)
		r.stop(order...)
		r.start(2)
		r.start(1)
		r.promote()
		if n := r.unavailable(); n > 0 {
			t.Fatalf("stopped in order %v: %d groups are unavailable", order, n)
		}
		r.ok(SetDisk(&r.mem, r.now, &wire.SetDisk{Disk: dead, Remove: true, Force: true}))
		r.ok(SetNode(&r.mem, &wire.SetNode{Name: r.view().Nodes[dead].Name, Remove: true}))
		r.ok(r.settle())
		for _, g := range r.view().Groups {
			if g.Count(ashlar.InSync) != 2 {
				t.Fatalf("stopped in order %v: pg %d is not redundant again", order, g.ID)
			}
		}
	}
}

func TestAMemberThatMayHaveMissedAChangeIsNotPromoted(t *testing.T) {
	for name, tc := range map[string]struct {
		released []int
		between  func(*rig)
	}{
		"a change was reported": {nil, func(r *rig) {
			v := r.view()
			for _, g := range v.Groups {
				r.write(v, g)
			}
		}},
		"the primary does not track changes": {[]int{2}, func(*rig) {}},
		"the replica does not track changes": {[]int{1}, func(*rig) {}},
		"the primary was downgraded":         {nil, func(r *rig) { r.released[2] = true; r.start(2) }},
		"the list is of another epoch": {nil, func(r *rig) {
			for _, g := range r.view().Groups {
				g.Epoch++
				putGroup(&r.mem, g)
			}
		}},
		"its disk was rolled back": {nil, func(r *rig) { r.ok(r.startAs(1, 0)) }},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 2, 2, tc.released...)
			r.stop(1)
			tc.between(r)
			r.stop(2)
			r.start(1)
			r.promote()
			if n, all := r.unavailable(), len(r.view().Groups); n != all {
				t.Errorf("%d of %d groups are served by it", all-n, all)
			}
			err := SetDisk(&r.mem, r.now, &wire.SetDisk{Disk: 2, Remove: true, Force: true})
			if ashlar.KindOf(err) != ashlar.Busy {
				t.Errorf("removing the last in-sync disk: %v", err)
			}
		})
	}
}

func TestAChangeReportOfAnEarlierEpochIsRefused(t *testing.T) {
	r := newRig(t, 2, 2)
	r.stop(1)
	g := r.view().Groups[0]
	r.start(1)
	if err := Changed(&r.mem, 2, g.ID, g.Epoch); ashlar.KindOf(err) != ashlar.WrongEpoch {
		t.Fatal(err)
	}
}

func TestRemovingTheLastInSyncDiskPromotesAnUpToDateMember(t *testing.T) {
	r := newRig(t, 2, 2)
	r.stop(1, 2)
	r.start(1)
	r.ok(SetDisk(&r.mem, r.now, &wire.SetDisk{Disk: 2, Remove: true, Force: true}))
	if n := r.unavailable(); n > 0 {
		t.Fatalf("%d groups are unavailable", n)
	}
}

func TestARolledBackLastCopyYieldsToAnUpToDateMember(t *testing.T) {
	r := newRig(t, 2, 2)
	r.stop(1, 2)
	r.ok(r.startAs(2, 0))
	v := r.view()
	for _, g := range v.Groups {
		if g.Members[g.Primary()].Disk != 1 || g.Count(ashlar.InSync) != 1 || v.UpToDate(g, 2) {
			t.Fatalf("pg %d: %v", g.ID, g.Members)
		}
	}
}

func TestAnUncleanDiskAwaitsOnlyABetterReplica(t *testing.T) {
	r := newRig(t, 2, 2)
	awaits := func(live, unclean bool) bool {
		return r.view().AwaitsCleanReplica(wire.UUID{2}, func(ashlar.NodeID) bool { return live }, func(wire.UUID) bool { return unclean })
	}
	if awaits(true, false) || !awaits(false, false) || awaits(false, true) {
		t.Error("with another in-sync member it must wait just for a clean member that is not running yet")
	}
	r.stop(1, 2)
	if r.start(1); !awaits(true, false) {
		t.Error("it does not wait for the promotion of an up-to-date member")
	}
	if r.promote(); awaits(true, false) {
		t.Error("it waits although it left the in-sync set")
	}
}

// The model counts the writes that each replica has. Whatever happens, an in-sync replica has all.
func TestInSyncMembersHaveEveryWrite(t *testing.T) {
	type replica struct {
		group ashlar.PGID
		disk  ashlar.DiskID
	}
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 2))
		r := newRig(t, 3, 2+int(seed%2))
		written, has := map[ashlar.PGID]int{}, map[replica]int{}
		for step := range 120 {
			v, node := r.view(), 1+rng.IntN(3)
			g := v.Groups[rng.IntN(4)]
			switch rng.IntN(7) {
			case 0, 1:
				r.stop(node)
			case 2:
				r.released[node] = rng.IntN(5) == 0
				r.start(node)
			case 3:
				r.promote()
			case 4:
				r.now += int64(time.Minute)
				r.ok(r.tick())
			case 5:
				if r.write(v, g) {
					written[g.ID]++
					for _, m := range g.Members {
						if m.State == ashlar.InSync {
							has[replica{g.ID, m.Disk}]++
						}
					}
				}
			case 6:
				r.ok(r.syncAll(g))
				for _, m := range r.view().Group(g.ID).Members {
					if m.State == ashlar.InSync {
						has[replica{g.ID, m.Disk}] = written[g.ID]
					}
				}
			}
			for _, g := range r.view().Groups {
				for _, m := range g.Members {
					if m.State == ashlar.InSync && has[replica{g.ID, m.Disk}] != written[g.ID] {
						t.Fatalf("seed %d, step %d: disk %d is in-sync in pg %d and missed a write", seed, step, m.Disk, g.ID)
					}
				}
			}
		}
	}
}

func FuzzUpToDateRecords(f *testing.F) {
	f.Add(key.Encode(&upToDate{Group: 1, Epoch: 2, Disks: []ashlar.DiskID{3}}))
	f.Add(key.Encode(&tracking{Incarnations: []ashlar.Incarnation{1, 3}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, r := range []key.Record{new(upToDate), new(tracking)} {
			if key.Decode(b, r) == nil && string(key.Encode(r)) != string(b) {
				t.Fatalf("%x is read as %+v", b, r)
			}
		}
	})
}

func TestCleanupWaitsOnlyWhileAMemberThatJustLeftIsUpToDate(t *testing.T) {
	r := newRig(t, 2, 2)
	delayed := func(after time.Duration) bool { v := r.view(); return v.DelaysCleanup(v.Groups[0], r.now+int64(after)) }
	if delayed(0) {
		t.Error("it waits although all members are in sync")
	}
	r.stop(1)
	if !delayed(0) || delayed(CleanupDelay) {
		t.Errorf("it waits at once: %v; after the delay: %v", delayed(0), delayed(CleanupDelay))
	}
	if r.start(1); !delayed(0) {
		t.Error("it does not wait for a syncing member")
	}
	if v := r.view(); !r.write(v, v.Groups[0]) || delayed(0) {
		t.Error("it waits for a member that has missed a write")
	}
}

func TestACatchupOutdatesOnlyItsOwnReplica(t *testing.T) {
	r := newRig(t, 3, 3)
	r.stop(1, 2)
	r.start(1)
	g := r.view().Groups[0]
	r.ok(Changed(&r.mem, 1, g.ID, g.Epoch))
	if v := r.view(); v.UpToDate(g, 1) || !v.UpToDate(g, 2) {
		t.Errorf("up to date: the member that reported %v, the other %v", v.UpToDate(g, 1), v.UpToDate(g, 2))
	}
	if disks, err := UpToDateDisks(&r.mem, g.ID); err != nil || !slices.Equal(disks, []ashlar.DiskID{2}) {
		t.Errorf("the up-to-date disks are %v: %v", disks, err)
	}
}
