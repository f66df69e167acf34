package placement

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

var promiseSeeds = flag.Uint64("promise-seeds", 1000, "how many random histories test the promise of the state ok")

// hardware is a model of machines and of the data on their disks. It follows the decisions of
// placement, but it knows nothing of how placement counts replicas or failure domains.
type hardware struct {
	*world
	rng      *rand.Rand
	machines []*modelMachine
	disks    []*modelDisk
	domain   ashlar.Domain          // as the administrator has set it
	replicas uint8                  // likewise
	written  map[ashlar.PGID]uint64 // the last acknowledged write of each group
	masters  int                    // each on a machine of its own
	log      []string
}

type modelMachine struct {
	name, rack string
	on         bool
}

type modelDisk struct {
	uuid wire.UUID
	in   *modelMachine // nil if the disk is gone
	// drive is the number of the first disk on the same drive.
	drive byte
	data  map[ashlar.PGID]uint64
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func newHardware(seed uint64) *hardware {
	h := &hardware{world: newWorld(), rng: rand.New(rand.NewPCG(seed, 2)), written: map[ashlar.PGID]uint64{}}
	h.domain, h.replicas = pick(h.rng, ashlar.DomainDisk, ashlar.DomainNode, ashlar.DomainNode, ashlar.DomainRack), pick[uint8](h.rng, 1, 2, 2, 3)
	h.masters = pick(h.rng, 1, 3, 3, 5)
	h.must(SetPool(&h.mem, &wire.SetPool{Name: DefaultPool, Replicas: h.replicas, Domain: h.domain}))
	for range 2 + h.rng.IntN(3) {
		h.addMachine()
	}
	return h
}

func (h *hardware) must(err error) {
	if err != nil {
		panic(fmt.Sprintf("%v\n%s", err, strings.Join(h.log, "\n")))
	}
	h.mem.Commit()
}

// try notes an action that the masters may refuse, and reports whether they accepted it.
func (h *hardware) try(err error, format string, args ...any) bool {
	h.log = append(h.log, fmt.Sprintf(format, args...)+fmt.Sprintf(": %v", err))
	if err != nil {
		h.mem.Discard()
	}
	h.mem.Commit()
	return err == nil
}

func (h *hardware) addMachine() {
	m := &modelMachine{name: fmt.Sprint("n", len(h.machines)+1), rack: pick(h.rng, "", "r1", "r2", "r3")}
	h.machines = append(h.machines, m)
	h.addDisk(m)
}

func (h *hardware) addDisk(m *modelMachine) {
	n := byte(len(h.disks) + 1)
	d := &modelDisk{uuid: wire.UUID{n}, in: m, drive: n, data: map[ashlar.PGID]uint64{}}
	if i := slices.IndexFunc(h.disks, func(o *modelDisk) bool { return o.in == m }); i >= 0 && h.rng.IntN(2) == 0 {
		d.drive = h.disks[i].drive
	}
	h.disks = append(h.disks, d)
	h.start(m)
}

// start starts or restarts a machine's node.
func (h *hardware) start(m *modelMachine) {
	h.session++
	r := &wire.Register{Name: m.name, Addr: m.name, Rack: m.rack, Incarnation: ashlar.Incarnation(h.session)}
	copy(r.UUID[:], m.name)
	var numbers []byte
	for _, d := range h.disks {
		if d.in == m {
			r.Disks, numbers = append(r.Disks, wire.DiskInfo{UUID: d.uuid, Owner: h.session}), append(numbers, d.uuid[0])
		}
	}
	reg, err := Register(&h.mem, h.now, func(ashlar.NodeID) (ashlar.SessionID, error) { return ashlar.SessionID(h.session), nil }, r)
	h.must(err)
	devices, first := &wire.ReportDevices{Session: reg.Session}, map[byte]ashlar.DiskID{}
	for i, id := range reg.Disks {
		drive := h.disks[numbers[i]-1].drive
		first[drive] = cmp.Or(first[drive], id)
		devices.Shared = append(devices.Shared, wire.SharedDisk{Disk: id, FileSystem: id, Drive: first[drive]})
	}
	h.must(SetDevices(&h.mem, reg.Node, devices))
	m.on = h.try(nil, "start %s in rack %q with disks %d", m.name, m.rack, numbers)
}

func (h *hardware) stop(m *modelMachine) {
	if n := h.node(m.name); n != nil {
		h.try(NodesDown(&h.mem, h.now, []ExpiredSession{{n.ID, n.Session}}), "stop %s", m.name)
	}
	m.on = false
}

// act carries out one random action of the administrator, or one fault.
func (h *hardware) act() {
	m, d := pick(h.rng, h.machines...), pick(h.rng, h.disks...)
	record := h.view().diskByUUID(d.uuid)
	switch action := h.rng.IntN(16); {
	case action == 0 && len(h.disks) < 7:
		h.addMachine()
	case action == 1 && len(h.disks) < 7:
		h.addDisk(m)
	case action == 2 && d.in != nil && d.in != m:
		from := d.in
		h.stop(from)
		for _, o := range h.disks {
			if o.drive == d.drive && o.in != nil {
				o.in = m
			}
		}
		h.start(m)
		h.start(from)
	case action == 3:
		m.rack = pick(h.rng, "", "r1", "r2", "r3")
		h.start(m)
	case action == 4:
		h.stop(m)
	case action == 5:
		h.start(m)
	case action == 6 && record != nil:
		drain := h.rng.IntN(2) == 0
		h.try(SetDisk(&h.mem, h.now, &wire.SetDisk{Disk: record.ID, Drain: drain, Undrain: !drain}), "drain disk %d: %v", d.uuid[0], drain)
	case action == 7:
		drain := h.rng.IntN(2) == 0
		h.try(SetNode(&h.mem, &wire.SetNode{Name: m.name, Drain: drain, Undrain: !drain}), "drain %s: %v", m.name, drain)
	case action == 8 && record != nil:
		force := h.rng.IntN(2) == 0
		if h.try(SetDisk(&h.mem, h.now, &wire.SetDisk{Disk: record.ID, Remove: true, Force: force}), "remove disk %d, force: %v", d.uuid[0], force) {
			d.in = nil
		}
	case action == 9 && record != nil:
		_, err := DiskFailed(&h.mem, h.now, record.Node, record.ID, "I/O error")
		h.try(err, "disk %d fails until its node restarts", d.uuid[0])
	case action == 10 && !m.on:
		h.try(SetNode(&h.mem, &wire.SetNode{Name: m.name, Remove: true}), "remove %s", m.name)
	case action > 10:
		h.changePool()
	}
}

func (h *hardware) changePool() {
	m := pick(h.rng,
		wire.SetPool{Replicas: pick[uint8](h.rng, 1, 2, 2, 3)}, wire.SetPool{WriteMin: pick[uint8](h.rng, 1, 2)},
		wire.SetPool{Domain: pick(h.rng, ashlar.DomainDisk, ashlar.DomainNode, ashlar.DomainRack)},
		wire.SetPool{Pause: true}, wire.SetPool{Resume: true}, wire.SetPool{Resume: true})
	m.Name, m.Update = DefaultPool, true
	if !h.try(SetPool(&h.mem, &m), "set pool %+v", m) {
		return
	}
	if m.Replicas != 0 {
		h.replicas = m.Replicas
	}
	if m.Domain != 0 {
		h.domain = m.Domain
	}
}

// disk returns the hardware behind a disk number.
func (h *hardware) disk(v *View, id ashlar.DiskID) *modelDisk { return h.disks[v.Disks[id].UUID[0]-1] }

// work lets time pass. The leader decides, chunkservers complete some of their copies, and clients
// write to every group that accepts writes.
func (h *hardware) work() {
	pause := pick(h.rng, time.Second, time.Minute, time.Hour)
	h.log = append(h.log, "wait "+pause.String())
	h.now += int64(pause)
	h.must(h.tick())
	for _, y := range h.yields {
		_, err := Rotate(&h.mem, h.now, y.Group, y.Epoch, y.To)
		h.must(err)
	}
	v, percent := h.view(), pick(h.rng, 50, 100, 100)
	for _, g := range v.Groups {
		primary, up := v.Primary(g)
		i := slices.IndexFunc(g.Members, func(m ashlar.Member) bool { return m.State == ashlar.Syncing && v.Serves(m.Disk) })
		if up && i >= 0 && !v.Pools[0].Paused && h.rng.IntN(100) < percent {
			h.disk(v, g.Members[i].Disk).data[g.ID] = h.disk(v, g.Members[g.Primary()].Disk).data[g.ID]
			_, err := Synced(&h.mem, h.now, primary.ID, g.ID, g.Epoch, g.Members[i].Disk)
			h.must(err)
		}
	}
	v = h.view()
	for _, g := range v.Groups {
		h.write(v, g)
	}
}

// write writes to a group if all its in-sync replicas respond. A disk that has left the group
// deletes its replica.
func (h *hardware) write(v *View, g *Group) {
	for id := range v.Disks {
		if g.Index(id) < 0 {
			delete(h.disk(v, id).data, g.ID)
		}
	}
	if g.Count(ashlar.InSync) < int(v.Pools[0].WriteMin) ||
		slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return m.State == ashlar.InSync && !v.Serves(m.Disk) }) {
		return
	}
	// A write changes only a part of the data, so it does not bring an outdated replica up to date.
	last := h.written[g.ID]
	h.written[g.ID]++
	for _, m := range g.Members {
		if d := h.disk(v, m.Disk); m.State == ashlar.InSync && d.data[g.ID] == last {
			d.data[g.ID]++
		}
	}
}

// headline returns the health line of the status, or "" if that does not begin with "ok".
func (h *hardware) headline() string {
	v := h.view()
	if len(v.Groups) == 0 || slices.ContainsFunc(v.Groups, func(g *Group) bool {
		state, _ := v.State(g, v.Pools[0], nil)
		return state != StateOK && state != StateMoving
	}) {
		return ""
	}
	st := report.Status{
		Health: StateOK, Masters: make([]report.MasterStatus, h.masters),
		Pools: []report.PoolStatus{{Name: DefaultPool, Replicas: int(v.Pools[0].Replicas), Groups: len(v.Groups)}},
	}
	return st.Headline()
}

// exposed returns a group whose acknowledged data is in fewer failure domains than wanted.
func (h *hardware) exposed(want int) (id ashlar.PGID, domains []string, found bool) {
	for _, id := range slices.Sorted(maps.Keys(h.written)) {
		holders := map[string]bool{}
		for _, d := range h.disks {
			switch {
			case d.in == nil || !d.in.on || d.data[id] != h.written[id]:
			case h.domain == ashlar.DomainDisk:
				holders[fmt.Sprint("drive ", d.drive)] = true
			case h.domain == ashlar.DomainRack && d.in.rack != "":
				holders[d.in.rack] = true
			default:
				holders[d.in.name] = true
			}
		}
		if len(holders) < want {
			return id, slices.Sorted(maps.Keys(holders)), true
		}
	}
	return 0, nil, false
}

// While all groups are ok, every acknowledged write is in as many failure domains as the pool has
// replicas. The loss of any one domain then loses nothing, or the status says that there is no redundancy.
func TestWhileAllGroupsAreOKNoFailureDomainHasTheOnlyReplica(t *testing.T) {
	t.Parallel()
	promises, steps := 0, 0
	seeds := *promiseSeeds
	if testing.Short() {
		seeds /= 5
	}
	for seed := range seeds {
		h := newHardware(seed)
		for range 40 {
			if steps++; h.rng.IntN(5) < 2 {
				h.act()
			} else {
				h.work()
			}
			headline := h.headline()
			if headline == "" {
				continue
			}
			promises++
			if id, domains, found := h.exposed(int(h.replicas)); found {
				t.Fatalf("seed %d: all groups are ok with %d replicas per %v, but the data of pg %d is only in %q\n%s",
					seed, h.replicas, h.domain, id, domains, strings.Join(h.log, "\n"))
			}
			if _, _, found := h.exposed(2); (found || h.masters == 1) && !strings.Contains(headline, "no redundancy") {
				t.Fatalf("seed %d: one failure would lose data, but the status says %q\n%s", seed, headline, strings.Join(h.log, "\n"))
			}
		}
	}
	t.Logf("all groups were ok after %d of %d steps", promises, steps)
	if promises < steps/10 {
		t.Error("the histories are too rarely ok to test the promise")
	}
}
