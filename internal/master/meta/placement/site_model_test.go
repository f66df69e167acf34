package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	hardDisk = 20e12 // bytes
	// hardDiskRate is what a modelled disk reads and writes for copies, in bytes per second. It is half
	// of the disk's sequential speed, which leaves time for seeks and clients.
	hardDiskRate = 100e6
)

// countedTx counts the keys that an operation reads and writes.
type countedTx struct {
	metatest.Mem
	keys, written int
}

func (c *countedTx) Get(k []byte) ([]byte, bool) { c.keys++; return c.Mem.Get(k) }

func (c *countedTx) Set(k, v []byte) {
	c.keys++
	c.written += len(k) + len(v) + 8
	c.Mem.Set(k, v)
}

func (c *countedTx) Delete(k []byte) {
	c.keys++
	c.written += len(k) + 8
	c.Mem.Delete(k)
}

func (c *countedTx) Scan(lo, hi []byte, fn func(k, v []byte) bool) {
	c.Mem.Scan(lo, hi, func(k, v []byte) bool { c.keys++; return fn(k, v) })
}

// largeSite runs placement alone. It models the data of the groups, copies within the bandwidth of nodes
// and disks, and disks that take one step to delete a replica.
type largeSite struct {
	t       *testing.T
	rng     *rand.Rand
	tx      countedTx
	v       *View // kept up to date as the leader does
	changed []ashlar.PGID
	planner Planner
	now     int64
	// step is the time between two ticks. If it is 0, every copy takes one tick.
	step time.Duration
	// unmeasured is set if the sizes of empty groups are unknown, as they are while the groups are new.
	unmeasured bool

	total  map[ashlar.DiskID]float64
	bytes  map[ashlar.PGID]float64
	copied map[replica]float64       // of unfinished copies
	held   map[ashlar.DiskID]float64 // as of the last tick

	moved   float64                // bytes of finished copies
	sources map[ashlar.DiskID]bool // disks that were read for them
	lookups int                    // of the facts, in the last tick
	// The most keys and bytes of one change in the evaluator.
	mostKeys, mostWritten int
	plans, batches        []time.Duration // the times of Planner.Plan and Plan.Apply
	losses                []time.Duration // the times of NodesDown and DiskFailed
}

func newLargeSite(t *testing.T, seed uint64, replicas uint8, nodes, disks int, size float64) *largeSite {
	s := &largeSite{
		t: t, rng: rand.New(rand.NewPCG(seed, 3)), v: newView(), now: int64(time.Hour), sources: map[ashlar.DiskID]bool{},
		total: map[ashlar.DiskID]float64{}, bytes: map[ashlar.PGID]float64{}, copied: map[replica]float64{},
	}
	s.commit(SetPool(&s.tx, &wire.SetPool{Name: DefaultPool, Replicas: replicas}))
	s.addNodes(nodes, disks, size)
	return s
}

// commit ends an operation, and notes what it has changed.
func (s *largeSite) commit(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, w := range s.tx.Batch() {
		if id, ok := GroupOfKey(w.Key); ok {
			s.changed = append(s.changed, id)
		}
	}
	s.tx.Commit()
	s.mostKeys, s.mostWritten = max(s.mostKeys, s.tx.keys), max(s.mostWritten, s.tx.written)
	s.tx.keys, s.tx.written = 0, 0
}

func (s *largeSite) view() *View {
	s.v, s.changed = must(s.v.Update(&s.tx.Mem, s.changed, true)), nil
	return s.v
}

func (s *largeSite) addNodes(nodes, disks int, size float64) {
	first := len(s.view().Nodes) + 1
	for n := first; n < first+nodes; n++ {
		m := &wire.Register{Name: fmt.Sprint("n", n), Addr: fmt.Sprint("n", n), Incarnation: 1}
		copy(m.UUID[:], m.Name)
		for d := range disks {
			in := wire.DiskInfo{Path: fmt.Sprint("/", d), Owner: 1}
			copy(in.UUID[:], m.Name+in.Path)
			m.Disks = append(m.Disks, in)
		}
		got, err := Register(&s.tx, s.now, func(id ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(id), nil }, m)
		s.commit(err)
		for _, id := range got.Disks {
			s.total[id] = size
		}
	}
}

// loseNodes takes nodes down for longer than the pools wait.
func (s *largeSite) loseNodes(ids ...ashlar.NodeID) {
	var lost []ExpiredSession
	for _, id := range ids {
		lost = append(lost, ExpiredSession{id, ashlar.SessionID(id)})
	}
	began := time.Now()
	err := NodesDown(&s.tx, s.now, lost)
	s.losses = append(s.losses, time.Since(began))
	s.commit(err)
	s.now += int64(RepairAfterDefault)
}

func (s *largeSite) loseDisk(id ashlar.DiskID) {
	node, began := s.view().Disks[id].Node, time.Now()
	_, err := DiskFailed(&s.tx, s.now, node, id, "I/O error")
	s.losses = append(s.losses, time.Since(began))
	s.commit(err)
}

// fill gives the groups random sizes that differ from their mean by up to the part spread, so that
// about a part of the space is used. No disk becomes full.
func (s *largeSite) fill(part, spread float64) {
	v, space, slots := s.view(), 0.0, 0
	for id := range v.Disks {
		if v.Serves(id) {
			space, slots = space+s.total[id], slots+v.Slots(id)
		}
	}
	clear(s.bytes)
	used := map[ashlar.DiskID]float64{}
	for _, g := range v.Groups {
		n := part * space / float64(slots) * (1 + spread*(2*s.rng.Float64()-1))
		for _, m := range g.Members {
			n = min(n, max(0, 0.95*s.total[m.Disk]-used[m.Disk]))
		}
		for _, m := range g.Members {
			used[m.Disk] += n
		}
		s.bytes[g.ID] = n
	}
	s.held = nil
}

// used returns the bytes of the current replicas of each disk.
func (s *largeSite) used() map[ashlar.DiskID]float64 {
	used := make(map[ashlar.DiskID]float64, len(s.total))
	for _, g := range s.view().Groups {
		for _, m := range g.Members {
			if m.State == ashlar.InSync {
				used[m.Disk] += s.bytes[g.ID]
			}
		}
	}
	for r, n := range s.copied {
		used[r.disk] += n
	}
	return used
}

// tick lets one step pass, and reports whether anything is left to do.
func (s *largeSite) tick() (busy bool) {
	s.now += int64(max(s.step, time.Second))
	used, held := s.used(), s.held
	s.held, s.lookups = used, 0
	f := &Facts{
		Now:  s.now,
		Size: func(g ashlar.PGID) (uint64, bool) { return uint64(s.bytes[g]), !s.unmeasured || s.bytes[g] > 0 },
		Usage: func(d ashlar.DiskID) (Usage, bool) {
			s.lookups++
			return Usage{Total: uint64(s.total[d]), Free: uint64(max(0, s.total[d]-max(used[d], held[d]))), At: s.now}, true
		},
	}
	began := time.Now()
	plan := s.planner.Plan(s.v, f)
	s.plans = append(s.plans, time.Since(began))
	for busy = !plan.Done() || len(plan.Yields) > 0 || len(s.planner.deletions) > 0; !plan.Done(); {
		began := time.Now()
		err := plan.Apply(&s.tx, s.now)
		s.batches = append(s.batches, time.Since(began))
		s.commit(err)
	}
	for _, y := range plan.Yields {
		_, err := Rotate(&s.tx, s.now, y.Group, y.Epoch, y.To)
		s.commit(err)
	}
	return s.copy() || busy
}

// copy advances the copies by one step. Those of one node or disk share its bandwidth equally.
func (s *largeSite) copy() (any bool) {
	var groups []*Group
	byNode, byDisk := map[ashlar.NodeID]float64{}, map[ashlar.DiskID]float64{}
	target := func(g *Group) int {
		return slices.IndexFunc(g.Members, func(m ashlar.Member) bool { return m.State == ashlar.Syncing })
	}
	for _, g := range s.view().Groups {
		i, from := target(g), g.Members[g.Primary()]
		if i < 0 || !s.v.Serves(from.Disk) {
			continue
		}
		if groups = append(groups, g); s.bytes[g.ID] > 0 {
			byNode[from.Node]++
			byDisk[from.Disk]++
			byDisk[g.Members[i].Disk]++
		}
	}
	for _, g := range groups {
		from, r := g.Members[g.Primary()], replica{g.ID, g.Members[target(g)].Disk}
		if s.step > 0 && s.bytes[g.ID] > 0 {
			rate := min(RepairBytesDefault/byNode[from.Node], hardDiskRate/max(byDisk[from.Disk], byDisk[r.disk]))
			if s.copied[r] += rate * s.step.Seconds(); s.copied[r] < s.bytes[g.ID] {
				continue
			}
		}
		delete(s.copied, r)
		s.moved += s.bytes[g.ID]
		s.sources[from.Disk] = true
		_, err := Synced(&s.tx, s.now, from.Node, g.ID, g.Epoch, r.disk)
		s.commit(err)
	}
	return len(groups) > 0
}

// settle ticks until nothing happens any more, and returns how long there was something to do.
func (s *largeSite) settle() time.Duration {
	s.t.Helper()
	s.moved = 0
	clear(s.sources)
	began, last := s.now, s.now
	for ticks, idle := 0, 0; idle < 2; ticks++ {
		if idle++; s.tick() {
			idle, last = 0, s.now
		}
		if ticks > 2000 {
			s.t.Fatalf("rebalancing does not end; %.0f TB were moved", s.moved/1e12)
		}
	}
	return time.Duration(last - began)
}

// imbalance returns the fewest bytes whose move would level the disks that serve, and by which part
// of their size the fullest and the emptiest differ.
func (s *largeSite) imbalance() (minimum, spread float64) {
	used := s.used()
	var sum, space float64
	least, most := 1.0, 0.0
	for id, total := range s.total {
		if s.v.Serves(id) {
			sum, space = sum+used[id], space+total
			least, most = min(least, used[id]/total), max(most, used[id]/total)
		}
	}
	for id, total := range s.total {
		if s.v.Serves(id) {
			minimum += max(0, used[id]-total*sum/space)
		}
	}
	return minimum, most - least
}

// fewestPartners returns the least number of disks with which one disk shares groups that have data.
func (s *largeSite) fewestPartners() int {
	partners := map[ashlar.DiskID]map[ashlar.DiskID]bool{}
	for _, g := range s.view().Groups {
		for _, a := range g.Members {
			for _, b := range g.Members {
				if partners[a.Disk] == nil {
					partners[a.Disk] = map[ashlar.DiskID]bool{}
				}
				if a != b && s.bytes[g.ID] > 0 {
					partners[a.Disk][b.Disk] = true
				}
			}
		}
	}
	fewest := len(s.total)
	for _, p := range partners {
		fewest = min(fewest, len(p))
	}
	return fewest
}

func (s *largeSite) groupsOf(pool uint32) (n int) {
	for _, g := range s.view().Groups {
		if g.Pool == pool {
			n++
		}
	}
	return n
}
