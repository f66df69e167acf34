package sim

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// withActions is the feature of a run in which an administrator changes the cluster while
// clients work and faults occur. Such a run loses whole failure domains (disaster.go), so it has no
// other fault that destroys data.
const withActions = "administrator"

// The administrator's actions. They appear in a schedule like faults. The schedule waits for each
// action, and then for the action's duration.
const (
	addDisk      = "add-disk"         // to a machine, which becomes a chunkserver if it is none
	plugDisk     = "plug-disk"        // adds a disk to a running chunkserver
	swapDisk     = "swap-disk"        // replaces the last disk of a running chunkserver
	swapFailed   = "swap-failed-disk" // breaks that disk first, and puts the new one at its path
	removeDisk   = "remove-disk"      // drains and removes a machine's last disk
	moveDisk     = "move-disk"        // takes a machine's last disk to another machine
	addNode      = "add-node"         // a new machine with one disk
	removeNode   = "remove-node"      // drains and removes a chunkserver
	addMaster    = "add-master"       // gives a machine the master role
	removeMaster = "remove-master"    // takes that role away
	setRack      = "rack"             // moves a machine to a rack
	setPool      = "pool"             // changes a setting: replicas, write-min, domain or repair
)

const (
	// The administrator keeps at least this many masters and chunkservers.
	nodesMin = 3
	// drainTimeout is how long the administrator waits for a drain before cancelling it.
	drainTimeout = 30 * time.Second
)

// actions has the function for each action. The machine is nil if the action names none.
var actions = map[string]func(*run, Fault, *Machine) error{
	addDisk: (*run).addDisk, removeDisk: (*run).removeDisk, moveDisk: (*run).moveDisk, plugDisk: (*run).plugDisk, swapDisk: (*run).swapDisk,
	addNode: (*run).addNode, removeNode: (*run).removeNode, addMaster: (*run).addMaster, removeMaster: (*run).removeMaster,
	setRack: (*run).setRack, setPool: (*run).setPool, disaster: (*run).disaster, swapFailed: (*run).swapFailed,
}

// drawActions draws what the administrator does, with attempts at a disaster in between.
func drawActions(d dice) (out Schedule) {
	add := func(at time.Duration, kind, who, arg string) {
		out = append(out, Fault{At: at, Kind: kind, Who: who, Arg: arg, For: d.between(0, time.Second)})
	}
	if d.IntN(3) == 0 { // Racks matter only if most machines have one.
		for i := range max(d.conf.Masters, d.conf.Chunkservers) {
			add(0, setRack, fmt.Sprint("n", i+1), fmt.Sprint("r", 1+i%3))
		}
		add(0, setPool, "domain", "rack")
	}
	for range 3 + d.IntN(5) {
		at := d.at()
		switch kind := d.oneOf(addDisk, plugDisk, swapDisk, swapFailed, removeDisk, moveDisk, moveDisk, addNode, removeNode, addMaster, removeMaster, setRack, setPool, setPool, setPool); kind {
		case addNode:
			add(at, kind, "", "")
		case plugDisk, swapDisk, swapFailed:
			add(at, kind, d.chunkserver(), "")
		case moveDisk:
			add(at, kind, d.chunkserver(), d.chunkserver())
		case setRack:
			add(at, kind, d.chunkserver(), d.oneOf("r1", "r2", "r3"))
		case setPool:
			settings := [][2]string{
				{"replicas", d.oneOf("1", "2", "3")}, {"write-min", d.oneOf("1", "2")},
				{"domain", d.oneOf("disk", "node", "rack")}, {"repair", d.oneOf("paused", "running")},
			}
			s := settings[d.IntN(len(settings))]
			add(at, kind, s[0], s[1])
		default:
			add(at, kind, d.machine(), "")
		}
		if d.IntN(4) == 0 {
			add(at, disaster, "", "")
		}
	}
	add(faultsFor, disaster, "", "")
	return out
}

// act carries out an action. The masters may refuse a change, which is not a failure of the run.
func (r *run) act(f Fault) error {
	defer r.c.slowDown()()
	m := r.resolve(&f)
	if m == nil && f.Who != "" && f.Kind != setPool {
		return nil // no master leads
	}
	if err := actions[f.Kind](r, f, m); err != nil {
		return fmt.Errorf("%v: %w", f, err)
	}
	time.Sleep(f.For)
	return nil
}

// request sends a change, and reports whether it succeeded.
func (r *run) request(m wire.Message) bool {
	err := r.administer(m)
	r.c.trace.add("request %T%+v: %v", m, m, err)
	return !exActionAbandoned.applies(err != nil)
}

// insist repeats a change that must succeed. The error done means that it has succeeded before.
func (r *run) insist(m wire.Message, done ashlar.Kind) error {
	return eventually(repairTimeout, func() error {
		if err := r.administer(m); err != nil && !errors.Is(err, done) {
			return fmt.Errorf("%T%+v: %w", m, m, err)
		}
		return nil
	})
}

// reconfigure stops machines cleanly, changes them, and starts them.
func (r *run) reconfigure(change func() error, ms ...*Machine) error {
	r.shutDown(ms, 0)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range ms {
		m.kill() // The end of a fault may have started it.
		m.mustJoin = m.mustJoin || !m.hasRole()
	}
	err := change()
	r.c.countRoles()
	startAll(ms)
	r.lastServerFault = time.Now()
	return err
}

// countRoles brings the configuration up to date with the machines.
func (c *Cluster) countRoles() {
	c.conf.Masters, c.conf.Chunkservers = 0, 0
	for _, m := range c.machines {
		if m.roles.master {
			c.conf.Masters++
		}
		if m.roles.chunkserver = len(m.disks) > 1; m.roles.chunkserver {
			c.conf.Chunkservers++
		}
	}
}

// newPath returns a mount point that no disk has had.
func (c *Cluster) newPath() string {
	c.addedDisks++
	return fmt.Sprint("/added", c.addedDisks)
}

// insertDisk gives a stopped machine an empty disk.
func (m *Machine) insertDisk(path string) error {
	d := newDisk(m.name, path, newRand(m.c.conf.Seed, m.name+path+m.bootID()), m.c)
	m.attach(d)
	return errors.Join(d.mem.MkdirAll(path), d.mem.SyncDir("/"))
}

func (r *run) addDisk(_ Fault, m *Machine) error {
	return r.reconfigure(func() error { return m.insertDisk(r.c.newPath()) }, m)
}

// addMachine adds a machine without disks or roles.
func (c *Cluster) addMachine() *Machine {
	m := &Machine{c: c, name: fmt.Sprint("new", len(c.machines)), on: true, clock: newHostClock(0, 1)}
	m.addr = m.name + ":9500"
	c.machines, c.byName[m.name] = append(c.machines, m), m
	return m
}

func (r *run) addNode(Fault, *Machine) error {
	c := r.c
	m := c.addMachine()
	return r.reconfigure(func() error { return errors.Join(m.insertDisk("/data"), m.insertDisk(c.newPath())) }, m)
}

// disksOf returns the masters' records of a machine's disks. The path selects one, unless it is "".
func (r *run) disksOf(m *Machine, path string) (disks []wire.DiskStatus, err error) {
	err = eventually(repairTimeout, func() error {
		st, err := r.status()
		if err == nil {
			disks = slices.DeleteFunc(st.Disks, func(d wire.DiskStatus) bool { return d.Node != m.name || path != "" && d.Path != path })
		}
		return err
	})
	return disks, err
}

// drained waits until disks hold no replica. It reports false if that takes too long.
func (r *run) drained(disks []wire.DiskStatus) bool {
	return eventually(drainTimeout, func() error {
		st, err := r.status()
		if err != nil {
			return err
		}
		for _, g := range st.Groups {
			for _, member := range g.Members {
				if slices.ContainsFunc(disks, func(d wire.DiskStatus) bool { return d.ID == member.Disk }) {
					return errors.New("not drained")
				}
			}
		}
		return nil
	}) == nil
}

// retire drains disks of a machine, takes them out, and removes them from the cluster.
func (r *run) retire(m *Machine, paths ...string) error {
	exActionsAwaitQuiet.count()
	if err := r.awaitQuiet(); err != nil { // The masters know all disks then.
		return err
	}
	disks, err := r.disksOf(m, "")
	if err != nil {
		return err
	}
	disks = slices.DeleteFunc(disks, func(d wire.DiskStatus) bool { return !slices.Contains(paths, d.Path) })
	accepted := true
	for _, d := range disks {
		accepted = accepted && r.request(&wire.SetDisk{Disk: ashlar.DiskID(d.ID), Drain: true})
	}
	if !accepted || exActionAbandoned.applies(!r.drained(disks)) {
		for _, d := range disks {
			err = errors.Join(err, r.insist(&wire.SetDisk{Disk: ashlar.DiskID(d.ID), Undrain: true}, ashlar.NotExist))
		}
		return err
	}
	err = r.reconfigure(func() error {
		m.disks = slices.DeleteFunc(m.disks, func(d *Disk) bool { return slices.Contains(paths, d.path) })
		return nil
	}, m)
	return errors.Join(err, r.forget(disks, false), r.forgetIfDiskless(m))
}

// forget removes disks from the cluster.
func (r *run) forget(disks []wire.DiskStatus, force bool) (err error) {
	for _, d := range disks {
		m := &wire.SetDisk{Disk: ashlar.DiskID(d.ID), Remove: true, Force: force}
		if refusal := r.administer(m); refusal != nil {
			m.Force = force || strings.Contains(refusal.Error(), "--force") // The disk is gone, so follow the advice.
			err = errors.Join(err, r.insist(m, ashlar.NotExist))
		}
	}
	return err
}

func (r *run) forgetIfDiskless(m *Machine) error {
	if m.roles.chunkserver {
		return nil
	}
	return r.insist(&wire.SetNode{Name: m.name, Remove: true}, ashlar.NotExist)
}

// spareDisk returns a machine's last disk, or nil if the cluster cannot do without it there.
func (m *Machine) spareDisk() *Disk {
	if !m.roles.chunkserver || exRedundancyKept.applies(len(m.disks) == 2 && m.c.conf.Chunkservers <= nodesMin) {
		return nil
	}
	return m.disks[len(m.disks)-1]
}

func (r *run) removeDisk(_ Fault, m *Machine) error {
	if d := m.spareDisk(); d != nil {
		return r.retire(m, d.path)
	}
	return nil
}

func (r *run) removeNode(_ Fault, m *Machine) error {
	if !m.roles.chunkserver || exRedundancyKept.applies(r.c.conf.Chunkservers <= nodesMin) {
		return nil
	}
	var paths []string
	for _, d := range m.disks[1:] {
		paths = append(paths, d.path)
	}
	return r.retire(m, paths...)
}

func (r *run) moveDisk(f Fault, from *Machine) error {
	to, d := r.c.byName[f.Arg], from.spareDisk()
	if to == nil || to == from || d == nil {
		return nil
	}
	exActionsAwaitQuiet.count()
	if err := r.awaitQuiet(); err != nil {
		return err
	}
	err := r.reconfigure(func() error {
		from.disks, to.disks = from.disks[:len(from.disks)-1], append(to.disks, d)
		was := d.path
		d.host, d.path, d.unlisted = to.name, r.c.newPath(), false
		return errors.Join(d.mem.Rename(was, d.path), d.mem.SyncDir("/"))
	}, from, to)
	return errors.Join(err, r.addDiskForShards(from), r.forgetIfDiskless(from))
}

func (r *run) setRack(f Fault, m *Machine) error {
	return r.reconfigure(func() error {
		m.rack = f.Arg
		return nil
	}, m)
}

func (r *run) addMaster(_ Fault, m *Machine) error {
	if m.roles.master || r.c.conf.Masters == wire.MastersMax {
		return nil
	}
	if err := r.insist(&wire.AddMaster{Name: m.name, Addr: m.addr}, ashlar.Exist); err != nil {
		return err
	}
	return r.reconfigure(func() error {
		m.roles.master = true
		return nil
	}, m)
}

func (r *run) removeMaster(_ Fault, m *Machine) error {
	if !m.roles.master || exRedundancyKept.applies(r.c.conf.Masters <= nodesMin) {
		return nil
	}
	if err := r.insist(&wire.RemoveMaster{Name: m.name}, ashlar.NotExist); err != nil {
		return err
	}
	return r.reconfigure(func() error {
		m.roles.master = false
		return m.disks[0].restoreTree(m.masterDir(), nil)
	}, m)
}

func (r *run) setPool(f Fault, _ *Machine) error {
	m := &wire.SetPool{Name: placement.DefaultPool, Update: true}
	n, _ := strconv.ParseUint(f.Arg, 10, 8) // Some settings are not numbers.
	switch f.Who {
	case "replicas":
		m.Replicas = uint8(n)
	case "write-min":
		m.WriteMin = uint8(n)
	case "domain":
		m.Domain = map[string]ashlar.Domain{"disk": ashlar.DomainDisk, "node": ashlar.DomainNode, "rack": ashlar.DomainRack}[f.Arg]
	case "repair":
		m.Pause, m.Resume = f.Arg == "paused", f.Arg != "paused"
	default:
		return errors.New("the settings of a pool are replicas, write-min, domain and repair")
	}
	// The workloads' checks assume that faults meet two replicas, and that writes do not wait
	// forever. So these two settings last only for the action's duration.
	if m.Replicas != 1 && m.WriteMin <= 1 {
		r.request(m)
		return nil
	}
	exWriteMinUndone.applies(m.WriteMin > 1)
	if exRedundancyKept.applies(m.Replicas == 1) {
		if err := r.awaitQuiet(); err != nil {
			return err
		}
	}
	r.request(m)
	time.Sleep(5 * f.For)
	undo := &wire.SetPool{Name: placement.DefaultPool, Update: true, WriteMin: 1}
	if m.Replicas == 1 {
		undo.Replicas = 2
	}
	if m.Replicas == 1 && r.c.conf.has(withTier) { // a tier that needs more replicas has refused the first request too
		return r.insist(undo, ashlar.Invalid)
	}
	return r.insist(undo, ashlar.Exist)
}

// restorePool gives the pool settings with which the final checks can pass.
func (r *run) restorePool() error {
	if !r.c.conf.has(withActions) {
		return nil
	}
	exRedundancyKept.count()
	m := &wire.SetPool{Name: placement.DefaultPool, Update: true, Replicas: uint8(r.c.conf.Replicas), Domain: ashlar.DomainNode, Resume: true}
	return r.insist(m, ashlar.Exist)
}
