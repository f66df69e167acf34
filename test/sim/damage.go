package sim

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Faults that destroy stored data stay within the promise for a single failure. Each waits
// for full redundancy, and faults of other servers wait until it is repaired. Clients work,
// and suffer their own faults, all the time.

// The state of the machine when its data is destroyed.
const (
	whileRunning = "running"
	whileStopped = "stopped"
	whileKilled  = "killed"
	whileAllDown = "shutdown" // the whole idle cluster was shut down cleanly
	// anyTime damages only files that were stored before the first fault and not damaged since. Another
	// replica of these is always complete, so this damage waits for nothing, and no fault waits for it.
	anyTime = "anytime"
)

var damageStates = []string{whileRunning, whileStopped, whileKilled, whileAllDown, anyTime}

// operatorDelay is how long the administrator waits before replacing a disk.
const operatorDelay = 8 * time.Second

// masterDir is the master's part of the machine's data directory.
func (m *Machine) masterDir() string { return m.disks[0].path + "/master" }

// isolation returns the exemption that keeps a fault that destroys data apart from other faults.
func (f Fault) isolation() *exemption {
	if f.Disk == 0 || f.Kind == lose || f.Kind == rollback {
		return exOneLossAtATime
	}
	return exDamageAlone
}

// destroy carries out a fault that destroys data, and returns when the data is repaired.
func (r *run) destroy(f Fault, m *Machine) (err error) {
	if f.Disk == 0 && !m.roles.master || f.Disk > 0 && f.Disk >= len(m.disks) {
		return nil
	}
	d := m.disks[f.Disk]
	var earlier *vfs.Mem
	if f.Kind == stale || f.Kind == rollback {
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
	unusable, err := r.damageDisk(f, m, earlier)
	if err != nil {
		return fmt.Errorf("%v: %w", f, err)
	}
	crashes := m.crashes
	startAll(r.c.machines)
	time.Sleep(f.For) // clients meet the damage before a scrub does
	defer r.c.slowDown()()
	if f.Disk == 0 {
		err = r.repairMaster(m, f.Arg == whileRunning)
	} else {
		err = r.repairDisk(m, d, unusable)
	}
	if m.crashes > crashes {
		err = errors.Join(err, errors.New("the whole node crashed"))
	}
	if err != nil {
		return fmt.Errorf("after %v: %w", f, err)
	}
	return nil
}

// noteOldChunks notes the names of the chunk files that exist now.
func (r *run) noteOldChunks() (err error) {
	r.oldChunks = map[string]bool{}
	for _, m := range r.c.machines {
		for _, d := range m.disks[1:] {
			err = errors.Join(err, walkFiles(d.mem, d.path+"/chunks", func(name string) error {
				r.oldChunks[path.Base(name)] = true
				return nil
			}))
		}
	}
	return err
}

// decay damages old chunks, during any other faults. A scrub runs before the next damage.
func (r *run) decay(f Fault) (err error) {
	if m := r.resolve(&f); m != nil && f.Disk > 0 && f.Disk < len(m.disks) && !exDamageDropped.applies(r.unscrubbed) {
		r.unscrubbed = true
		_, err = r.damageDisk(f, m, nil)
	}
	return err
}

// damageDisk changes the disk. It reports whether the disk may be unusable as a whole.
func (r *run) damageDisk(f Fault, m *Machine, earlier *vfs.Mem) (unusable bool, err error) {
	d := m.disks[f.Disk]
	d.damaged = true
	exDamageNarrowed.applies(f.Kind != lose && f.Kind != vanish)
	switch whole := f.Kind == lose || f.Kind == rollback; {
	case whole && f.Disk == 0:
		return false, d.restoreTree(m.masterDir(), earlier)
	case f.Kind == lose:
		return true, m.replaceDisk(d)
	case f.Kind == rollback:
		d.mem = earlier
		return false, nil
	}
	dir, keep := d.path+"/chunks", func(string) bool { return true }
	switch {
	case f.Arg == anyTime:
		exDecayOnlyOldChunks.count()
		keep = func(name string) bool { return r.oldChunks[path.Base(name)] }
	case f.Disk == 0:
		dir = m.masterDir()
		if d.rng.IntN(2) == 0 {
			keep = func(name string) bool { return strings.Contains(name, "/store/") }
		}
	case d.rng.IntN(6) == 0: // the disk's identity and journals
		dir, unusable = d.path, true
		keep = func(name string) bool { return !strings.Contains(name, "/chunks/") }
	}
	var names []string
	if err := walkFiles(d.mem, dir, func(name string) error {
		if keep(name) {
			names = append(names, name)
		}
		return nil
	}); err != nil {
		return false, err
	}
	where, err := d.Damage(f.Kind, names, earlier)
	// A repair writes to the chunk. If that replica then loses power, it cannot prove that it is complete.
	maps.DeleteFunc(r.oldChunks, func(name string, _ bool) bool {
		return exDecaySparesRepaired.applies(strings.Contains(where, name))
	})
	r.c.trace.add("damage on %s: %s %s", m.name, f.Kind, where)
	r.c.damages = append(r.c.damages, fmt.Sprintf("at %v on %s: %s %.500s", r.c.trace.Now(), m.name, f.Kind, where))
	return unusable, err
}

// replaceDisk puts an empty disk in the place of another, as docs/operations/disks.md says.
// The process must not run.
func (m *Machine) replaceDisk(d *Disk) error {
	d.Replace()
	return errors.Join(d.mem.MkdirAll(d.path), d.mem.SyncDir("/"), m.disks[0].mem.Remove(m.disks[0].path+"/chunkserver/disks"))
}

// repairDisk does what an administrator does after damage: scrub, and replace a disk that has
// become unusable. Damaged chunks never make a disk unusable.
func (r *run) repairDisk(m *Machine, d *Disk, unusable bool) error {
	if exRestartAfterDamage.applies(unusable) {
		r.restartInTurn([]*Machine{m}, 0) // only a start reads those files
		time.Sleep(operatorDelay)
		if err := eventually(repairTimeout, func() error { return r.replaceBroken(m, d) }); err != nil {
			return fmt.Errorf("replace the disk: %w", err)
		}
	}
	if newRand(r.c.conf.Seed, r.c.trace.Now().String()).IntN(2) == 0 {
		tolerate(r.readItems()) // wrong data is noted, and reads may fail while the node starts
	}
	if err := eventually(repairTimeout, r.redundant); err != nil {
		return err
	}
	if err := r.scrubUntilClean(); err != nil {
		return err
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
	err = r.administer(&wire.SetDisk{Disk: ashlar.DiskID(broken[0].ID), Remove: true, Force: true})
	return errors.Join(err, fmt.Errorf("disk %d is %s", broken[0].ID, broken[0].State))
}

// scrubUntilClean scrubs until a pass finds no damage. A pass can miss a group whose replicas
// change meanwhile, so it counts only for the other groups. The epoch is no sign of that, because
// busy groups renew it.
func (r *run) scrubUntilClean() error {
	exScrubAfterDamage.count()
	scrubbed := map[uint32]bool{}
	replicas := func() (map[uint32]string, error) {
		out := map[uint32]string{}
		st, err := r.status()
		if err == nil {
			for _, g := range st.Groups {
				for _, m := range g.Members {
					out[g.ID] += fmt.Sprintln(m.Disk, m.State, m.Primary)
				}
			}
		}
		return out, err
	}
	within := repairTimeout
	if exScrubExtraTime.applies(r.c.conf.HardDisk != nil) {
		within *= 5 // one pass takes minutes beside the clients
		// While the clients work, a pass that skips no chunk can take longer than a run may last.
		defer r.c.idleAfter(repairTimeout)()
	}
	return eventually(within, func() error {
		before, err := replicas()
		if err == nil {
			err = r.scrub()
		}
		if err != nil {
			time.Sleep(time.Second)
			return err
		}
		after, err := replicas()
		for id, now := range after {
			if scrubbed[id] = scrubbed[id] || before[id] == now; exScrubRepeated.applies(!scrubbed[id]) {
				err = errors.New("groups changed their replicas during the scrub")
			}
		}
		return err
	})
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
