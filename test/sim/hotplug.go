package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file adds and replaces the disks of running machines, as `ashlar disk add` and `ashlar disk replace` do.
// Such a disk is not in the configuration, so every later start depends on the node's own record of it.

// closeTime is how long a node may take to close a disk after the masters have learned of its failure.
const closeTime = 10 * time.Second

// unplug takes a disk out of a machine. run.mu must be held.
func (m *Machine) unplug(old *Disk) {
	m.disks = slices.DeleteFunc(slices.Clone(m.disks), func(d *Disk) bool { return d == old })
}

// canHotplug reports whether a machine can get a disk at run time. That disk has no setting for its catalog.
func (m *Machine) canHotplug() bool { return m.roles.chunkserver && m.catalogDir() == "" }

// hotplug mounts an empty disk on a machine, puts it into service, and returns its number. The disk takes
// the place of old, unless that is nil. The first attempt meets the faults that are in progress.
func (r *run) hotplug(m *Machine, old *Disk) (id ashlar.DiskID, err error) {
	r.mu.Lock()
	path, unlisted := r.c.newPath(), true
	if old != nil {
		path, unlisted = old.path, old.unlisted
		m.unplug(old)
	}
	err = m.insertDisk(path)
	d := m.disks[len(m.disks)-1]
	if d.unlisted = unlisted; m.proc != nil {
		m.proc.fs.add(d)
	}
	r.mu.Unlock()
	if err != nil {
		return 0, err
	}
	add := func() error {
		defer setNode(setNode(r.admin.node))
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		defer cancel()
		return r.admin.conn.Leader().Call(ctx, &wire.AddDisk{Node: m.name, Path: path}, new(wire.FoundDisk))
	}
	r.c.trace.add("add %v: %v", d, add())
	exActionsAwaitQuiet.count()
	if err := r.awaitQuiet(); err != nil {
		return 0, err
	}
	err = eventually(repairTimeout, func() error {
		if err := add(); err != nil {
			return err
		}
		disks, err := r.disksOf(m, path)
		if old != nil {
			disks = slices.DeleteFunc(disks, func(s wire.DiskStatus) bool { return s.State == "failed" || s.State == "offline" })
		}
		if err != nil || len(disks) != 1 {
			return errors.Join(err, fmt.Errorf("the masters have %d records of %v", len(disks), d))
		}
		id = ashlar.DiskID(disks[0].ID)
		return nil
	})
	r.lastServerFault = time.Now()
	return id, err
}

func (r *run) plugDisk(_ Fault, m *Machine) (err error) {
	if m.canHotplug() {
		_, err = r.hotplug(m, nil)
	}
	return err
}

func (r *run) swapDisk(_ Fault, m *Machine) error {
	if !m.canHotplug() {
		return nil
	}
	old := m.disks[len(m.disks)-1]
	next, err := r.hotplug(m, nil)
	if err != nil {
		return err
	}
	disks, err := r.disksOf(m, old.path)
	if err != nil || len(disks) == 0 { // a fault has kept the old disk from ever registering
		return err
	}
	id := ashlar.DiskID(disks[0].ID)
	drained := r.request(&wire.ReplaceDisk{Old: id, New: next}) && !exActionAbandoned.applies(!r.drained(disks))
	if !drained {
		if err := r.insist(&wire.SetDisk{Disk: id, Undrain: true}, ashlar.NotExist); err != nil {
			return err
		}
	}
	err = eventually(repairTimeout, func() (err error) {
		if disks, err = r.disksOf(m, old.path); err == nil && drained && len(disks) > 0 {
			return errors.New("the masters have not removed the empty disk")
		}
		return err
	})
	if err == nil && len(disks) == 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		m.unplug(old)
	}
	return err
}

// swapFailed destroys data, so like a disaster it waits until the status promises that a disk can be lost.
func (r *run) swapFailed(_ Fault, m *Machine) error {
	if !m.canHotplug() {
		return nil
	}
	st, err := r.awaitPromise()
	if st == nil {
		return err
	}
	old := m.disks[len(m.disks)-1]
	disks, err := r.disksOf(m, old.path)
	if err != nil || len(disks) != 1 {
		return errors.Join(err, fmt.Errorf("the status said ok, but the masters have %d records of %v", len(disks), old))
	}
	if err := r.breakDisk(st, disks[0].ID, time.Second); err != nil {
		return err
	}
	time.Sleep(closeTime)
	next, err := r.hotplug(m, old)
	if err != nil {
		return err
	}
	id := ashlar.DiskID(disks[0].ID)
	if !r.request(&wire.ReplaceDisk{Old: id, New: next}) || exActionAbandoned.applies(!r.drained(disks)) {
		return r.forget(disks, true)
	}
	return r.awaitStatus(repairTimeout, time.Second, func(st *wire.Status) error {
		if slices.ContainsFunc(st.Disks, func(d wire.DiskStatus) bool { return d.ID == disks[0].ID }) {
			return errors.New("the masters have not removed the failed disk")
		}
		return nil
	})
}
