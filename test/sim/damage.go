package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Damage of chunk files waits for nothing, and stays until the product finds it. The other faults that
// destroy data can cost a whole disk or master. Each of those waits for full redundancy, and outages of
// other servers wait until the cluster has recovered from it.

// The state of the machine when its data is destroyed.
const (
	whileRunning = "running" // or in the state in which other faults have left it
	whileStopped = "stopped"
	whileKilled  = "killed"
	whileAllDown = "shutdown" // the whole idle cluster was shut down cleanly

)

var damageStates = []string{whileRunning, whileStopped, whileKilled, whileAllDown}

// operatorDelay is how long the administrator waits before replacing a disk.
const operatorDelay = 8 * time.Second

// masterDir is the master's part of the machine's data directory.
func (m *Machine) masterDir() string { return m.disks[0].path + "/master" }

// destroy carries out a fault that destroys data. After an isolated fault, it
// waits for the recovery.
func (r *run) destroy(f Fault, m *Machine) (err error) {
	if f.Disk == 0 && !m.roles.master || f.Disk > 0 && f.Disk >= len(m.disks) {
		return nil
	}
	d := m.disks[f.Disk]
	var earlier *vfs.Mem
	if f.Kind == stale || f.Kind == rollback || f.Kind == journals {
		if earlier, err = d.Image(); err != nil {
			return err
		}
		if time.Sleep(f.For); f.final() {
			if err := r.storeFiles(storedFiles); err != nil { // nobody else writes any more
				return err
			}
		}
	}
	switch {
	case f.Arg == whileAllDown:
		r.shutDown(r.shutdownOrder(f, m), f.For)
	case f.Arg == whileStopped:
		r.terminate(m)
	case f.Arg == whileKilled || f.Kind == lose || f.Kind == rollback:
		m.kill()
	}
	if err := r.damageDisk(f, m, earlier); err != nil {
		return fmt.Errorf("%v: %w", f, err)
	}
	if !f.isolated() && !f.final() {
		if f.Arg != whileRunning {
			m.start()
		}
		return nil
	}
	crashes := m.crashes
	startAll(r.c.machines)
	time.Sleep(f.For)
	defer r.c.slowDown()()
	if f.Disk == 0 {
		err = r.repairMaster(m, f.Arg == whileRunning)
	} else {
		err = r.repairDisk(m, d, f.Kind == lose || f.Kind == journals)
	}
	if m.crashes > crashes {
		err = errors.Join(err, errors.New("the whole node crashed"))
	}
	if err != nil {
		return fmt.Errorf("after %v: %w", f, err)
	}
	return nil
}

// damageDisk changes the disk.
func (r *run) damageDisk(f Fault, m *Machine, earlier *vfs.Mem) error {
	d := m.disks[f.Disk]
	d.damaged = true
	exDamageNarrowed.applies(f.Kind != lose && f.Kind != vanish)
	switch whole := f.Kind == lose || f.Kind == rollback; {
	case whole && f.Disk == 0:
		return d.restoreTree(m.masterDir(), earlier)
	case f.Kind == lose:
		return m.replaceDisk(d)
	case f.Kind == rollback:
		d.setContents(earlier, d.survival.Fail)
		return nil
	}
	dir, keep := d.path, func(name string) bool { return inChunks(name) || inShards(name) }
	switch {
	case f.Disk == 0:
		dir, keep = m.masterDir(), func(string) bool { return true }
		if d.rng.IntN(2) == 0 {
			keep = func(name string) bool { return strings.Contains(name, "/store/") }
		}
	case f.Kind == journals:
		keep = func(name string) bool { return !inChunks(name) && !inShards(name) }
		if f.Kind = silentDamages[d.rng.IntN(len(silentDamages))]; f.Kind != stale {
			earlier = nil
		}
	}
	var names []string
	if err := walkFiles(d.mem, dir, func(name string) error {
		if keep(name) {
			names = append(names, name)
		}
		return nil
	}); err != nil {
		return err
	}
	where, err := d.Damage(f.Kind, names, earlier)
	r.c.noteDamage("on %s: %s %s", m.name, f.Kind, where)
	if strings.Contains(where, "/catalog") {
		err = errors.Join(err, r.c.loseCatalog(d))
	}
	return err
}

// replaceDisk puts an empty disk in the place of another, as docs/operations/disks.md says.
// The process must not run.
func (m *Machine) replaceDisk(d *Disk) error {
	d.Replace()
	for _, other := range m.disks {
		other.unlisted = false // the node forgets its added disks
	}
	return errors.Join(d.mem.MkdirAll(d.path), d.mem.SyncDir("/"), m.disks[0].mem.Remove(m.disks[0].path+"/chunkserver/disks"))
}

// repairDisk replaces a disk that has become unusable, and waits for full
// redundancy. Damaged chunks never make a disk unusable.
func (r *run) repairDisk(m *Machine, d *Disk, unusable bool) error {
	if exRestartAfterDamage.applies(unusable) {
		r.restartInTurn([]*Machine{m}, 0) // only a start reads those files
		time.Sleep(operatorDelay)
		if err := eventually(repairTimeout, func() error { return r.replaceBroken(m, d) }); err != nil {
			return fmt.Errorf("replace the disk: %w", err)
		}
	}
	return eventually(repairTimeout, r.redundant)
}

// replaceBroken replaces the disk if it does not serve, and removes its predecessor from the
// cluster. It returns nil when nothing is left to do.
func (r *run) replaceBroken(m *Machine, d *Disk) error {
	st, err := r.status()
	if err != nil {
		return err
	}
	var broken []wire.DiskStatus
	replaced := false
	for _, s := range st.Disks {
		switch {
		case s.Node != m.name || s.Path != d.path || s.State == "removed":
		case s.State == "offline" || s.State == "failed" || s.State == "silent":
			broken = append(broken, s)
		default:
			replaced = true
		}
	}
	if len(broken) == 0 {
		return nil
	}
	if exDamagedDiskReplaced.applies(!replaced) {
		m.kill()
		if err := m.replaceDisk(d); err != nil {
			return err
		}
		m.start()
		time.Sleep(operatorDelay)
	}
	r.replaced = append(r.replaced, ashlar.DiskID(broken[0].ID))
	err = r.administer(&wire.SetDisk{Disk: ashlar.DiskID(broken[0].ID), Remove: true, Force: true})
	return errors.Join(err, fmt.Errorf("disk %d is %s", broken[0].ID, broken[0].State))
}

// noHealthyDiskDrained fails if the masters drain a disk that never returned wrong bytes or errors.
func (r *run) noHealthyDiskDrained() error {
	st, err := r.status()
	if err != nil {
		return err
	}
	for _, s := range st.Disks {
		healthy := func(d *Disk) bool { return d.path == s.Path && !d.damaged }
		if s.Drained != "" && slices.ContainsFunc(r.c.byName[s.Node].disks, healthy) {
			return fmt.Errorf("healthy disk %s of %s is %s: %s", s.Path, s.Node, s.State, s.Drained)
		}
	}
	return nil
}
