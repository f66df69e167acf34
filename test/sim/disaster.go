package sim

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// disaster checks the promise of the health state "ok": the loss of any one failure domain loses
// nothing. As soon as the status says ok, it destroys a domain and reads the data back. It uses none
// of the masters' knowledge of where replicas are.
const disaster = "disaster"

// promiseTimeout is how long a disaster waits for the status to say ok. It is skipped after that.
const promiseTimeout = 20 * time.Second

// awaitQuiet waits until the faults of servers are over, the masters have had time to notice them,
// and every master is up to date. Unlike awaitRedundancy, it does not wait for repair.
func (r *run) awaitQuiet() error {
	r.awaitEndOfFaults()
	return eventually(repairTimeout, r.mastersCurrent)
}

// promised returns an error unless the health line is a bare "ok", which promises that one failure domain can be lost.
func promised(st *wire.Status) error {
	if st.Headline() != "ok" {
		return fmt.Errorf("%s: %v", st.Headline(), st.Problems)
	}
	return nil
}

// domain is the disks that fail together.
type domain struct {
	name     string
	machines []*Machine // which are lost entirely, unless disk is set
	disk     *Disk
}

func (d domain) dataDisks() (disks []*Disk) {
	if d.disk != nil {
		return []*Disk{d.disk}
	}
	for _, m := range d.machines {
		disks = append(disks, m.disks[1:]...)
	}
	return disks
}

// domains divides the machines into failure domains of a kind: disk, node or rack.
func (c *Cluster) domains(kind string) (all []domain) {
	for _, m := range c.machines {
		switch {
		case !m.roles.master && !m.roles.chunkserver:
		case kind == "disk":
			for _, d := range m.disks[1:] {
				all = append(all, domain{m.name + d.path, []*Machine{m}, d})
			}
		case kind == "rack" && m.rack != "" && m.roles.chunkserver: // Only a chunkserver reports its rack.
			if i := slices.IndexFunc(all, func(d domain) bool { return d.name == m.rack }); i >= 0 {
				all[i].machines = append(all[i].machines, m)
			} else {
				all = append(all, domain{name: m.rack, machines: []*Machine{m}})
			}
		default:
			all = append(all, domain{name: m.name, machines: []*Machine{m}})
		}
	}
	return all
}

// worstDomain returns the domain that has the most chunk files that no other domain has. It chooses
// at random among equals.
func (r *run) worstDomain(f Fault, all []domain) (worst domain, err error) {
	newRand(r.c.conf.Seed, f.String()).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	const several = -1
	holders := map[string]int{}
	for i, d := range all {
		for _, disk := range d.dataDisks() {
			err = errors.Join(err, walkFiles(disk.mem, disk.path+"/chunks", func(name string) error {
				if holder, seen := holders[path.Base(name)]; seen && holder != i {
					holders[path.Base(name)] = several
				} else {
					holders[path.Base(name)] = i
				}
				return nil
			}))
		}
	}
	sole := make([]int, len(all))
	for _, holder := range holders {
		if holder != several {
			sole[holder]++
		}
	}
	return all[slices.Index(sole, slices.Max(sole))], err
}

// awaitPromise returns a status that promises that one failure domain can be lost, or nil if that takes too long.
func (r *run) awaitPromise() (st *wire.Status, _ error) {
	exDisasterAwaitsQuiet.count()
	if err := r.awaitQuiet(); err != nil {
		return nil, err
	}
	if err := eventually(promiseTimeout, func() (err error) {
		if st, err = r.status(); err != nil {
			return err
		}
		return promised(st)
	}); err != nil {
		exDisasterSkipped.count()
		r.c.trace.add("no disaster: %v", err)
		st = nil
	}
	return st, nil
}

func (r *run) disaster(f Fault, _ *Machine) error {
	st, err := r.awaitPromise()
	if st == nil {
		return err
	}
	lost, err := r.worstDomain(f, r.c.domains(weakestDomain(st)))
	if err != nil {
		return err
	}
	r.c.disasters++
	r.c.trace.add("disaster destroys %s", lost.name)
	gone := slices.DeleteFunc(st.Disks, func(s wire.DiskStatus) bool {
		return !slices.ContainsFunc(lost.dataDisks(), func(d *Disk) bool { return d.host == s.Node && d.path == s.Path })
	})
	if err := r.replaceHardware(lost); err != nil {
		return err
	}
	if err := eventually(absentTimeout, r.readItems); err != nil {
		return fmt.Errorf("the status said ok, but after the loss of %s %s: %w", weakestDomain(st), lost.name, err)
	}
	for _, m := range lost.machines {
		m.power(true)
	}
	r.lastServerFault = time.Now()
	// The masters refuse to remove the last up-to-date replica of any group, even of an empty one.
	if err := r.forget(gone, true); err != nil {
		return fmt.Errorf("the status said ok, but after the loss of %s %s: %w", weakestDomain(st), lost.name, err)
	}
	return r.awaitQuiet()
}

// replaceHardware destroys a domain and puts empty disks in its place. Lost machines stay off. A
// machine that loses one disk continues with its other disks.
func (r *run) replaceHardware(lost domain) (err error) {
	if lost.disk != nil {
		m := lost.machines[0]
		m.kill()
		m.disks = slices.DeleteFunc(m.disks, func(d *Disk) bool { return d == lost.disk })
		defer m.start()
		return m.insertDisk(r.c.newPath())
	}
	for _, m := range lost.machines {
		m.power(false)
		dataDisks := len(m.disks) - 1
		m.disks, m.mustJoin = nil, true
		err = errors.Join(err, m.insertDisk("/data"))
		for range dataDisks {
			err = errors.Join(err, m.insertDisk(r.c.newPath()))
		}
	}
	return err
}
