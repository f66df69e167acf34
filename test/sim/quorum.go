package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	sdk "github.com/ashlarfs/ashlar/client"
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
// from the survivor. The others then return with their old metadata, and are added again. The survivor lacks only
// a file that the checks do not know, so all other data must still be there.
func (r *run) forceQuorum(f Fault, survivor *Machine) error {
	if err := eventually(repairTimeout, r.mastersCurrent); err != nil {
		return err
	}
	r.admin.pause(true)
	exSurvivorMissesLittle.count()
	survivor.kill()
	err := r.command(f.For, func(_ context.Context, _ *sdk.Client, v *sdk.Volume) error {
		_, err := readHole(v, "without-survivor")
		return err
	})
	r.c.trace.add("wrote without the survivor: %v", err) // it fails if too few replicas are left
	time.Sleep(f.For)

	others := slices.DeleteFunc(slices.Clone(r.c.masters()), func(m *Machine) bool { return m == survivor })
	old, err := backUpMasters(others)
	if err = errors.Join(err, r.restoreMasters(others, make([]*vfs.Mem, len(others)))); err != nil {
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
	return r.repairMaster(survivor, false)
}

// askToForce sends the request from the survivor's own machine, because the administrator's client is paused.
func (r *run) askToForce(survivor *Machine) error {
	defer setNode(setNode(survivor.proc.node))
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	return survivor.proc.client.Call(ctx, survivor.addr, &wire.ForceQuorum{Name: survivor.name}, &wire.ForcedQuorum{})
}
