package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// survive is the fault in which one outdated master restarts the cluster, and the others return later.
const survive = "survive"

// drawSurvivor draws the fault for a cluster with several masters.
func drawSurvivor(d dice, kind string) Schedule {
	if d.conf.Masters < 3 {
		return nil
	}
	return Schedule{{At: faultsFor, Kind: kind, Who: d.master(), For: d.between(2*time.Second, 8*time.Second)}}
}

// forceQuorum lets the survivor fall behind, takes the metadata of the other masters, and restarts the cluster
// from the survivor. The others then return with their old metadata, and are added again. The log archive must
// supply everything that the survivor has missed.
func (r *run) forceQuorum(f Fault, survivor *Machine) error {
	if err := eventually(repairTimeout, r.mastersCurrent); err != nil {
		return err
	}
	check, err := r.newReplayCheck(survive)
	if err != nil {
		return err
	}
	r.admin.pause(true)
	survivor.kill()
	time.Sleep(f.For)

	others := slices.DeleteFunc(slices.Clone(r.c.masters()), func(m *Machine) bool { return m == survivor })
	var old []*vfs.Mem
	err = check.loseMasters(func() (err error) {
		old, err = backUpMasters(others)
		return errors.Join(err, r.restoreMasters(others, make([]*vfs.Mem, len(others))))
	})
	if err != nil {
		return err
	}
	if err := startAndWait(r.c.machines, noticeTime); err != nil {
		return err
	}
	if err := r.askToForce(survivor); err != nil {
		return fmt.Errorf("force quorum: %w", err)
	}
	time.Sleep(f.For)
	if err := r.restoreMasters(others, old); err != nil {
		return err
	}
	r.admin.pause(false)
	startAll(r.c.machines)
	for _, m := range others {
		if err := eventually(repairTimeout, func() error { return r.administer(&wire.AddMaster{Name: m.name, Addr: m.addr}) }); err != nil {
			return fmt.Errorf("add master %s: %w", m.name, err)
		}
	}
	return cmp.Or(r.repairMaster(survivor, false), check.verify())
}

// askToForce sends the request from the survivor's own machine, because the administrator's client is paused.
func (r *run) askToForce(survivor *Machine) error {
	defer setNode(setNode(survivor.proc.node))
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	return survivor.proc.client.Call(ctx, survivor.addr, &wire.ForceQuorum{Name: survivor.name}, &wire.ForcedQuorum{})
}
