package placement

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layoutWorld is a world whose nodes can restart with other disks and racks.
type layoutWorld struct {
	*world
	t *testing.T
}

// newLayout starts the nodes n1, n2 and so on. Each letter of a node's string is a disk.
func newLayout(t *testing.T, replicas uint8, domain ashlar.Domain, nodes ...string) layoutWorld {
	w := layoutWorld{newWorld(), t}
	w.ok(SetPool(&w.mem, &wire.SetPool{Name: DefaultPool, Replicas: replicas, Domain: domain}))
	for i, disks := range nodes {
		w.start(fmt.Sprint("n", i+1), "", disks)
	}
	w.now += int64(ShortTime)
	w.ok(w.settle())
	return w
}

func (w layoutWorld) ok(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
	w.mem.Commit()
}

func (w layoutWorld) start(node, rack, disks string) {
	w.t.Helper()
	w.session++
	m := &wire.Register{Name: node, Addr: node, Rack: rack, Incarnation: ashlar.Incarnation(w.session), UUID: wire.UUID{node[1]}}
	for _, d := range []byte(disks) {
		m.Disks = append(m.Disks, wire.DiskInfo{UUID: wire.UUID{d}, Owner: w.session})
	}
	_, err := Register(&w.mem, w.now, func(ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(w.session), nil }, m)
	w.ok(err)
}

func (w layoutWorld) setPool(m wire.SetPool) {
	w.t.Helper()
	m.Name, m.Update = DefaultPool, true
	w.ok(SetPool(&w.mem, &m))
}

// worst returns the state of the group with the least redundancy.
func (w layoutWorld) worst() (state string) {
	v, least := w.view(), ashlar.ReplicasMax+1
	for _, g := range v.Groups {
		if s, copies := v.State(g, v.Pools[0], nil); copies < least || copies == least && s != StateOK {
			state, least = s, copies
		}
	}
	return state
}

func (w layoutWorld) sharing() Sharing {
	v := w.view()
	return NewExplainer(v, w.facts()).Sharing(v.Pools[0])
}

func TestReplicasThatComeToShareADomainAreMovedApart(t *testing.T) {
	for _, c := range []struct {
		name   string
		domain ashlar.Domain
		nodes  []string
		change func(w layoutWorld)
		shared string
	}{
		{"a disk moves to another node", ashlar.DomainNode, []string{"a", "b", "c"}, func(w layoutWorld) {
			w.ok(w.lose("n2"))
			w.start("n1", "", "ab")
		}, "node n1"},
		{"a node gets another rack", ashlar.DomainRack, []string{"a", "b", "c"}, func(w layoutWorld) {
			w.start("n1", "r1", "a")
			w.start("n2", "r1", "b")
		}, "rack r1"},
		{"the pool gets another rule", ashlar.DomainDisk, []string{"abc", "d"}, func(w layoutWorld) {
			w.setPool(wire.SetPool{Domain: ashlar.DomainNode})
		}, "node n1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newLayout(t, 2, c.domain, c.nodes...)
			w.setPool(wire.SetPool{Pause: true})
			c.change(w)
			w.ok(w.settle())
			if s := w.sharing(); w.worst() != StateAtRisk || s.Stuck || strings.Join(s.Domains, ",") != c.shared {
				t.Fatalf("the pool is %s, with %+v", w.worst(), s)
			}
			w.setPool(wire.SetPool{Resume: true})
			w.ok(w.tick())
			if got := w.moves(nil); !strings.Contains(got, "copying (domain)") || !strings.Contains(got, "the same failure domain, "+c.shared) {
				t.Errorf("the moves are explained as:\n%s", got)
			}
			w.ok(w.settle())
			if w.worst() != StateOK || w.sharing().Groups != 0 {
				t.Errorf("the pool is %s:\n%s", w.worst(), w.groups(true))
			}
		})
	}
}

func TestReplicasThatCannotBeMovedApartAreKeptAndReported(t *testing.T) {
	w := newLayout(t, 2, ashlar.DomainDisk, "ab")
	w.setPool(wire.SetPool{Domain: ashlar.DomainNode})
	w.start("n1", "", "abc") // rebalancing must not begin moves that can never end
	w.ok(w.settle())
	for _, g := range w.view().Groups {
		if len(g.Members) != 2 || g.Count(ashlar.InSync) != 2 {
			t.Fatalf("a group does not have exactly its two replicas:\n%s", w.groups(true))
		}
	}
	if s := w.sharing(); w.worst() != StateAtRisk || !s.Stuck {
		t.Errorf("the pool is %s, with %+v", w.worst(), s)
	}
	if v := w.view(); v.CanEmpty(&Facts{}, 1) || v.mayDrain("", "", func(d *Disk) bool { return d.ID == 1 }) == nil {
		t.Error("a drain that can never end is allowed")
	}
	w.start("n2", "", "d")
	w.ok(w.settle())
	if w.worst() != StateOK {
		t.Errorf("with a second node the pool is %s:\n%s", w.worst(), w.groups(true))
	}
}

func TestFewerReplicasKeepThoseThatAreApart(t *testing.T) {
	w := newLayout(t, 3, ashlar.DomainDisk, "ab", "c")
	w.setPool(wire.SetPool{Replicas: 2, Domain: ashlar.DomainNode})
	w.ok(w.tick())
	if w.worst() != StateOK {
		t.Errorf("the pool is %s:\n%s", w.worst(), w.groups(true))
	}
}

// After any changes of racks and rules, no step of the masters takes a failure domain from a
// group that needs it, and every group ends with all the domains that it can have.
func TestRepairNeverLowersRedundancyAndEnds(t *testing.T) {
	for seed := range uint64(8) {
		r, disks := rand.New(rand.NewPCG(seed, 2)), []string{"ab", "c", "d", "e"}
		w := newLayout(t, 2, ashlar.DomainDisk, disks...)
		for range 12 {
			if i := r.IntN(6); i < len(disks) {
				w.start(fmt.Sprint("n", i+1), fmt.Sprint("r", r.IntN(3)), disks[i])
			} else {
				w.setPool(wire.SetPool{Replicas: uint8(2 + r.IntN(2)), Domain: ashlar.Domain(1 + r.IntN(3))})
			}
			before := w.view()
			w.now += int64(time.Second)
			w.ok(w.tick())
			for _, g := range before.Groups[:r.IntN(len(before.Groups))] {
				w.ok(w.syncAll(w.view().Group(g.ID)))
			}
			after, p := w.view(), before.Pools[0]
			for _, g := range before.Groups {
				if was, is := before.Redundancy(p, g), after.Redundancy(p, after.Group(g.ID)); is < min(was, int(p.Replicas)) {
					t.Fatalf("seed %d: pg %d went from %d to %d failure domains", seed, g.ID, was, is)
				}
			}
		}
		w.ok(w.settle())
		v := w.view()
		p := v.Pools[0]
		for _, g := range v.Groups {
			if got, want := v.Redundancy(p, g), min(int(p.Replicas), v.UsableDomains(p, p.Domain)); got != want {
				t.Fatalf("seed %d: pg %d ends in %d failure domains, want %d:\n%s", seed, g.ID, got, want, w.groups(true))
			}
		}
	}
}

func TestASlowDiskIsPrimaryOnlyIfNoFastReplicaIsInSync(t *testing.T) {
	w := newLayout(t, 2, ashlar.DomainNode, "a", "b", "c")
	w.slow = func(d ashlar.DiskID) bool { return d == 1 }
	w.ok(w.settle())
	if v := w.view(); v.primaries[1] != 0 || v.Slots(1) != GroupsPerDisk {
		t.Fatalf("disk 1 is slow:\n%s", w.disks())
	}
	w.ok(w.lose("n2"))
	w.ok(w.settle())
	if w.worst() != StateAtRisk || w.view().primaries[1] == 0 {
		t.Fatalf("without n2 the pool is %s:\n%s", w.worst(), w.disks())
	}
	w.start("n2", "", "b")
	w.slow = func(ashlar.DiskID) bool { return true }
	w.ok(w.settle()) // the role does not circle among slow disks
	w.slow = nil
	w.ok(w.settle())
	if v := w.view(); min(v.primaries[1], v.primaries[2], v.primaries[3]) == 0 {
		t.Errorf("no disk is slow any more:\n%s", w.disks())
	}
}
