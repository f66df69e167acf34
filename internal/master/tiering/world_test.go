package tiering

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/metatest"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	testPool   = 1
	diskSize   = 1000 * shardSize
	shardSize  = 1 << 20
	repairTime = 30 * time.Second
)

var (
	code21 = wire.Code{Data: 2, Parity: 1}
	code42 = wire.Code{Data: 4, Parity: 2}
)

// stripes is a set of stripe numbers.
type stripes map[int]bool

// world is a leader with a model of its chunkservers. Its only group is on disk 1.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	tx      metatest.Mem
	v       *placement.View
	now     int64
	term    uint64
	planner Planner
	reports Reports
	tierMap *wire.TierMap
	group   wire.GroupTier

	sessions ashlar.SessionID
	sizes    map[ashlar.DiskID]uint64
	known    map[ashlar.NodeID]*wire.TierMap
	files    map[slot]stripes
	codes    map[wire.ShardSetID]wire.Code
	written  map[int]wire.ShardSetID
	complete map[slot]ashlar.Epoch
	missing  map[slot]uint64
	stalled  bool // members copy nothing
	retired  bool // all shards are retired
	copied   int  // shards
	reclaim  map[ashlar.NodeID][]uint32
	// deleting, unless nil, is called before a released disk deletes its files.
	deleting func(slot)
	// edit, unless nil, changes each reported holding.
	edit func(*wire.Holding)
}

// newWorld returns a cluster without a tier. Its pool has three replicas.
func newWorld(t *testing.T, seed uint64, nodes, disksPerNode int) *world {
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), now: int64(time.Hour), sizes: map[ashlar.DiskID]uint64{}, known: map[ashlar.NodeID]*wire.TierMap{},
		files: map[slot]stripes{}, codes: map[wire.ShardSetID]wire.Code{}, written: map[int]wire.ShardSetID{},
		complete: map[slot]ashlar.Epoch{}, missing: map[slot]uint64{},
	}
	w.must(placement.SetPool(&w.tx, &wire.SetPool{Name: "p", Replicas: 3}))
	for range nodes {
		w.addNode(disksPerNode)
	}
	members := []ashlar.Member{{Disk: 1, Node: 1, State: ashlar.InSync}}
	w.put(key.Group(1), &placement.Group{Group: ashlar.Group{ID: 1, Pool: testPool, Members: members}, Slots: make([]placement.Slot, 1)})
	w.newTerm()
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// commit commits the writes so far.
func (w *world) commit() {
	w.tx.Commit()
	v, err := placement.Load(&w.tx)
	w.must(err)
	w.v = v
}

func (w *world) put(k []byte, r key.Record) {
	key.Store(&w.tx, k, r)
	w.commit()
}

func (w *world) addNode(disks int) {
	w.commit()
	id := ashlar.NodeID(len(w.v.Nodes) + 1)
	w.sessions++
	w.put(key.Node(id), &placement.Node{ID: id, Name: fmt.Sprint("n", id), Up: true, Session: w.sessions})
	for range disks {
		w.addDisk(id, diskSize)
	}
}

func (w *world) addDisk(node ashlar.NodeID, size uint64, labels ...string) ashlar.DiskID {
	id := ashlar.DiskID(len(w.sizes) + 1)
	w.sizes[id] = size
	w.put(key.Disk(id), &placement.Disk{ID: id, Node: node, Attached: true, Labels: labels})
	return id
}

func (w *world) editDisk(id ashlar.DiskID, edit func(*placement.Disk)) {
	d := *w.v.Disks[id]
	edit(&d)
	w.put(key.Disk(id), &d)
}

func (w *world) editNode(id ashlar.NodeID, edit func(*placement.Node)) {
	n := *w.v.Nodes[id]
	edit(&n)
	w.put(key.Node(id), &n)
}

// setUp stops or restarts a node.
func (w *world) setUp(id ashlar.NodeID, up bool) {
	w.sessions++
	w.editNode(id, func(n *placement.Node) { n.Up, n.Session = up, w.sessions })
	delete(w.known, id)
	for _, d := range w.v.DiskIDs() {
		if w.v.Disks[d].Node != id {
			continue
		}
		maps.DeleteFunc(w.complete, func(s slot, _ ashlar.Epoch) bool { return s.disk == d })
		w.editDisk(d, func(d *placement.Disk) {
			if up && d.Failed == "" {
				d.Away = 0
			} else if d.Away == 0 {
				d.Away = w.now
			}
		})
	}
}

func (w *world) fail(id ashlar.DiskID) {
	w.editDisk(id, func(d *placement.Disk) { d.Failed, d.Away = "I/O error", w.now })
}

func (w *world) newTerm() {
	w.term++
	w.planner, w.reports, w.tierMap = Planner{Epoch: FirstEpoch(w.term), NewID: w.rng.Uint64}, Reports{}, nil
}

// backup returns a function that restores the current tiers and sets.
func (w *world) backup() (restore func()) {
	old := w.v
	return func() {
		for _, s := range w.v.Sets {
			w.tx.Delete(key.ShardSet(s.ID))
		}
		w.tx.Delete(key.Tier(testPool))
		for _, s := range old.Sets {
			key.Store(&w.tx, key.ShardSet(s.ID), s)
		}
		if t := old.Tiers[testPool]; t != nil {
			key.Store(&w.tx, key.Tier(testPool), t)
		}
		w.newTerm()
		w.must(Restore(&w.tx, w.now, w.term))
		w.commit()
	}
}

func (w *world) setTier(code wire.Code, labels ...string) {
	w.t.Helper()
	t, err := Set(w.v, &wire.SetTier{Pool: "p", Code: code, Labels: labels})
	w.must(err)
	Store(&w.tx, w.now, t)
	w.commit()
}

func (w *world) used() map[ashlar.DiskID]uint64 {
	used := map[ashlar.DiskID]uint64{}
	for s, files := range w.files {
		used[s.disk] += uint64(len(files)) * shardSize
	}
	return used
}

func (w *world) cluster() *Cluster {
	used := w.used()
	f := &placement.Facts{Now: w.now, RepairAfter: repairTime, Usage: func(id ashlar.DiskID) (placement.Usage, bool) {
		return placement.Usage{Total: w.sizes[id], Free: w.sizes[id] - min(w.sizes[id], used[id])}, w.v.Serves(id)
	}}
	c := NewCluster(w.v, f, w.reports.Clone())
	totals := c.Totals()
	f.Cold = func(pool uint32) placement.ColdData { return totals.Pool(w.v, pool) }
	return c
}

func (w *world) health() Health { return w.cluster().Health()[0] }

// plan makes one round of the leader, a second later. It reports whether anything changed.
func (w *world) plan() bool {
	w.now += int64(time.Second)
	plan := w.planner.Plan(w.cluster())
	changed := !plan.Done()
	for !plan.Done() {
		_, err := plan.Apply(&w.tx)
		w.must(err)
		w.commit()
	}
	w.tierMap = w.cluster().Map(nil, placement.ScrubSettings{})
	return changed
}

// eachDuty visits the holders on a node's disks in service, as its map has them.
func (w *world) eachDuty(node ashlar.NodeID, visit func(*wire.ShardSet, wire.ShardHolder, slot)) {
	if m := w.known[node]; m != nil {
		for i := range m.Sets {
			for _, h := range m.Sets[i].Holders {
				if w.v.Serves(h.Disk) && w.v.Disks[h.Disk].Node == node {
					visit(&m.Sets[i], h, slot{h.Disk, m.Sets[i].ID, h.Position})
				}
			}
		}
	}
}

// report exchanges a node's report for the map. Released disks then delete their files.
func (w *world) report(node ashlar.NodeID) {
	if !w.v.Nodes[node].Up {
		return
	}
	slots := map[slot]bool{}
	for s, files := range w.files {
		if len(files) > 0 && w.v.Serves(s.disk) && w.v.Disks[s.disk].Node == node {
			slots[s] = true
		}
	}
	w.eachDuty(node, func(_ *wire.ShardSet, _ wire.ShardHolder, s slot) { slots[s] = true })
	group := w.group
	group.Group = 1
	q := &wire.ReportTier{Session: w.v.Nodes[node].Session, Groups: []wire.GroupTier{group}, ReclaimPools: w.reclaim[node]}
	for s := range slots {
		n := uint64(len(w.files[s]))
		q.Holdings = append(q.Holdings, wire.Holding{
			Disk: s.disk, Set: s.set, Position: s.position, Pool: testPool, Code: w.codes[s.set],
			Stored: n > 0, Counted: true, Shards: n, Bytes: n * shardSize, CompleteIn: w.complete[s], MissingBytes: w.missing[s],
		})
		if h := &q.Holdings[len(q.Holdings)-1]; w.retired {
			h.Shards, h.Bytes, h.RetiredBytes = 0, 0, h.Bytes
		}
		if w.edit != nil {
			w.edit(&q.Holdings[len(q.Holdings)-1])
		}
	}
	w.reports.Add(NewReport(w.v, node, q, w.known[node], w.now))
	if w.tierMap == nil {
		return
	}
	w.known[node] = w.tierMap
	w.eachDuty(node, func(_ *wire.ShardSet, h wire.ShardHolder, s slot) {
		if h.Role == wire.HolderReleased {
			if w.deleting != nil {
				w.deleting(s)
			}
			delete(w.files, s)
		}
	})
}

// fill has the members on a node compare their lists with the reachable holders, and copy or decode what they
// lack. A member is naive: it claims to be complete even if it has reached no other holder.
func (w *world) fill(node ashlar.NodeID) {
	w.eachDuty(node, func(set *wire.ShardSet, h wire.ShardHolder, own slot) {
		if h.Role != wire.HolderFilling && h.Role != wire.HolderComplete {
			return
		}
		positions := map[int][]uint8{}
		for _, other := range set.Holders {
			for stripe := range w.files[slot{other.Disk, set.ID, other.Position}] {
				if w.v.Serves(other.Disk) && other.Role != wire.HolderReleased && !slices.Contains(positions[stripe], other.Position) {
					positions[stripe] = append(positions[stripe], other.Position)
				}
			}
		}
		w.missing[own] = 0
		for stripe, found := range positions {
			switch {
			case w.files[own][stripe]:
			case !w.stalled && (slices.Contains(found, own.position) || len(found) >= int(set.Code.Data)):
				w.store(own, stripe)
				w.copied++
			default:
				w.missing[own] += shardSize
			}
		}
		if w.missing[own] == 0 {
			w.complete[own] = set.Epoch
		}
	})
}

func (w *world) store(s slot, stripe int) {
	if w.files[s] == nil {
		w.files[s] = stripes{}
	}
	w.files[s][stripe] = true
}

// write stores stripes in the open sets, by their weights.
func (w *world) write(n int) {
	if w.tierMap == nil {
		return
	}
	var open []wire.ShardSet
	total := 0
	for _, s := range w.tierMap.Sets {
		if s.Weight > 0 && !slices.ContainsFunc(s.Holders, func(h wire.ShardHolder) bool { return !w.v.Serves(h.Disk) }) {
			open, total = append(open, s), total+int(s.Weight)
		}
	}
	for ; n > 0 && total > 0; n-- {
		i := 0
		for left := w.rng.IntN(total); left >= int(open[i].Weight); i++ {
			left -= int(open[i].Weight)
		}
		s, stripe := open[i], len(w.written)
		w.written[stripe], w.codes[s.ID] = s.ID, s.Code
		w.group.Stripes++
		for _, h := range s.Holders {
			if h.Role == wire.HolderComplete {
				w.store(slot{h.Disk, s.ID, h.Position}, stripe)
			}
		}
	}
}

// step lets every node and then the leader work once.
func (w *world) step() bool {
	for _, id := range w.v.NodeIDs() {
		w.fill(id)
		w.report(id)
	}
	return w.plan()
}

// settle runs the cluster until nothing has changed for longer than any of the planner's delays.
func (w *world) settle() {
	w.t.Helper()
	for quiet, steps := 0, 0; quiet < 4; steps++ {
		if quiet++; w.step() {
			quiet = 0
		}
		if w.now += int64(closeTime); steps == 1000 {
			w.t.Fatal("the shard sets keep changing")
		}
	}
}

// checkLayouts fails unless the members of every set are in safe places. It does not use the package's rules.
func (w *world) checkLayouts() {
	w.t.Helper()
	for _, s := range w.v.Sets {
		disks, nodes, positions := map[ashlar.DiskID]int{}, map[ashlar.NodeID]int{}, map[uint8]int{}
		for _, h := range s.Holders {
			if m := s.Member(h.Position); h.Role == wire.HolderReleased && (m < 0 || s.Holders[m].Role != wire.HolderComplete) {
				w.t.Fatalf("a position is released without a complete member: %+v", s)
			}
			if d := w.v.Disks[h.Disk]; d != nil && h.IsMember() {
				disks[d.ID]++
				nodes[d.Node]++
				if positions[h.Position]++; positions[h.Position] > 1 || disks[d.ID] > 1 || nodes[d.Node] > int(s.Code.Parity) {
					w.t.Fatalf("the layout is unsafe: %+v", s)
				}
			}
		}
	}
}

// checkStored fails unless exactly the members have the shards of every stripe.
func (w *world) checkStored() {
	w.t.Helper()
	w.checkLayouts()
	for stripe, id := range w.written {
		s := w.v.Set(id)
		if s == nil || !isSteady(s) || len(s.Holders) != s.Code.Shards() {
			w.t.Fatalf("stripe %d is in the set %+v", stripe, s)
		}
		for _, h := range s.Holders {
			if !w.files[slot{h.Disk, id, h.Position}][stripe] || !w.v.Serves(h.Disk) {
				w.t.Fatalf("disk %d does not serve stripe %d of %+v", h.Disk, stripe, s)
			}
		}
	}
	for s, files := range w.files {
		if len(files) > 0 && w.v.Serves(s.disk) && find(w.v.Set(s.set), s.disk, s.position) < 0 {
			w.t.Fatalf("the files of %+v are left over", s)
		}
	}
}

// newTierWorld returns a cluster whose tier has some stripes.
func newTierWorld(t *testing.T, code wire.Code, nodes, disksPerNode, stripes int) *world {
	w := newWorld(t, 1, nodes, disksPerNode)
	w.setTier(code)
	w.settle()
	w.write(stripes)
	w.step()
	return w
}
