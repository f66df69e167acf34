package placement

import (
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DefaultPool is the name of the pool that a new cluster has.
const DefaultPool = "default"

// SetPool is ChangePool for a client of 0.15.0. Such a client cannot ask for force, and it sends its own
// default as the number of replicas.
func SetPool(tx Tx, m *wire.SetPool) error {
	return ChangePool(tx, &wire.ChangePool{SetPool: *m, Force: true, Provisional: true})
}

// ChangePool creates a pool or changes one.
func ChangePool(tx Tx, m *wire.ChangePool) error {
	op := "create pool"
	if m.Update {
		op = "change pool"
	}
	p, ok, err := FindPool(tx, m.Name)
	switch {
	case err != nil:
		return err
	case m.Update && !ok:
		return fail(op, ashlar.NotExist, m.Name, "")
	case !m.Update && ok:
		return fail(op, ashlar.Exist, m.Name, "")
	case m.Name == "" || len(m.Name) > ashlar.NameMax:
		return fail(op, ashlar.Invalid, m.Name, "a pool name must be 1 to 255 bytes long")
	}
	v, err := Load(tx)
	if err != nil {
		return err
	}
	if !ok {
		p = &Pool{Name: m.Name, Domain: ashlar.DomainNode, Labels: m.Labels}
	}
	before, lacking := p.redundancy(), int(p.Replicas)-len(v.InstalledDrives(p))
	if m.Domain != 0 {
		p.Domain = m.Domain
	}
	if m.Relabel {
		p.Labels = m.Labels
	}
	v.setRedundancy(p, m)
	p.setRepair(&m.SetPool)
	switch {
	case m.RepairBytes > 0 && m.RepairBytes < wire.BandwidthMin:
		return fail(op, ashlar.Invalid, m.Name, fmt.Sprintf("a repair bandwidth of %d bytes per second is below the minimum of %d; to stop repair, run `ashlar repair pause POOL`", m.RepairBytes, wire.BandwidthMin))
	case time.Duration(m.RepairAfter) > wire.IntervalMax/time.Millisecond || m.RepairAfter > 0 && m.RepairAfter < 1000:
		return fail(op, ashlar.Invalid, m.Name, fmt.Sprintf("repair-after is %d ms, but it must be between 1s and %v", m.RepairAfter, wire.IntervalMax))
	case m.Pause && m.Resume:
		return fail(op, ashlar.Invalid, m.Name, "repair cannot be paused and resumed in the same request")
	case p.Replicas > ashlar.ReplicasMax:
		return fail(op, ashlar.Invalid, m.Name, fmt.Sprintf("cannot use %d replicas: the number must be between 1 and %d", p.Replicas, ashlar.ReplicasMax))
	case p.WriteMin > p.Replicas:
		return fail(op, ashlar.Invalid, m.Name, "write-min cannot be greater than the number of replicas")
	case p.Domain > ashlar.DomainRack:
		return fail(op, ashlar.Invalid, m.Name, "unknown failure domain: expected disk, node or rack")
	case len(p.Labels) > wire.LabelsMax:
		return fail(op, ashlar.Invalid, m.Name, "too many labels are specified")
	}
	if ok {
		if err := checkTier(tx, p); err != nil {
			return err
		}
	}
	if why := p.redundancy().Shortage(len(v.InstalledDrives(p)), lacking); why != "" && !m.Provisional {
		return fail(op, ashlar.Invalid, m.Name, why)
	}
	if ok {
		if effect := before.Reduction(p.redundancy()); effect != "" && !m.Force && inUse(tx, p.ID) {
			return fail(op, ashlar.Busy, m.Name, effect+wire.NeedsForce)
		}
	} else {
		if len(v.Pools) >= wire.PoolsMax {
			return fail(op, ashlar.TooBig, m.Name, fmt.Sprintf("the cluster has reached the limit of %d pools", len(v.Pools)))
		}
		if p.ID, err = issue(tx, key.CounterPool); err != nil {
			return err
		}
	}
	putPool(tx, p)
	key.Store(tx, key.PoolChoice(p.ID), &p.Choice)
	key.StoreNumber(tx, key.PoolName(p.Name), uint64(p.ID))
	if p.Replicas < before.Replicas {
		return requireScrubs(tx, p.ID)
	}
	return nil
}

func (p *Pool) setRepair(m *wire.SetPool) {
	switch m.RepairBytes {
	case 0:
	case wire.RepairDefault:
		p.RepairBytes = 0
	default:
		p.RepairBytes = m.RepairBytes
	}
	if m.RepairAfter > 0 {
		p.RepairAfter = int64(time.Duration(m.RepairAfter) * time.Millisecond)
	}
	p.Paused = (p.Paused || m.Pause) && !m.Resume
}

// FindPool returns a pool by name.
func FindPool(tx Tx, name string) (*Pool, bool, error) {
	id, ok, err := key.LoadNumber(tx, key.PoolName(name))
	if err != nil || !ok {
		return nil, false, err
	}
	p := new(Pool)
	if ok, err = key.Load(tx, key.Pool(uint32(id)), p); !ok || err != nil {
		return p, ok, err
	}
	return p, true, loadChoice(tx, p)
}

// inUse reports whether a volume uses a pool. That includes the volumes of images, and those in the trash.
func inUse(tx Tx, pool uint32) (used bool) {
	lo, hi := key.Range32(key.KindPoolVolume, pool)
	tx.Scan(lo, hi, func(_, _ []byte) bool { used = true; return false })
	return used
}

// DeletePool removes a pool that no volume uses, with its groups. Layers that
// still wait for deletion there go with the groups.
func DeletePool(tx Tx, name string) error {
	p, ok, err := FindPool(tx, name)
	if err != nil {
		return err
	}
	if !ok {
		return fail("delete pool", ashlar.NotExist, name, "")
	}
	if inUse(tx, p.ID) {
		return fail("delete pool", ashlar.Busy, name, "a volume still uses this pool; `ashlar pool directories` shows the pools of all volumes, and `ashlar trash list --volumes` the deleted volumes")
	}
	v, err := Load(tx)
	if err != nil {
		return err
	}
	if v.HasTier(p.ID) {
		return fail("delete pool", ashlar.Busy, name, fmt.Sprintf("the pool has a cold tier; run `ashlar tier off %s`, and wait until `ashlar tier status` no longer lists it", name))
	}
	groups := slices.DeleteFunc(v.Groups, func(g *Group) bool { return g.Pool != p.ID })
	for _, g := range groups {
		if len(groups) <= entryGroupsMax {
			deleteGroup(tx, g.ID)
		} else { // the scrub records would not fit the log entry; ScheduleScrubs deletes them
			tx.Delete(key.Group(g.ID))
			dropUpToDate(tx, g.ID)
		}
	}
	tx.Delete(key.Pool(p.ID))
	tx.Delete(key.PoolChoice(p.ID))
	tx.Delete(key.PoolName(name))
	return nil
}

func deleteGroup(tx Tx, id ashlar.PGID) {
	tx.Delete(key.Group(id))
	tx.Delete(key.Scrub(id))
	dropUpToDate(tx, id)
}

// SetDisk changes or forgets a disk.
func SetDisk(tx Tx, now int64, m *wire.SetDisk) error {
	v, err := Load(tx)
	if err != nil {
		return err
	}
	d, subject := v.Disks[m.Disk], fmt.Sprintf("disk %d", m.Disk)
	if d == nil && m.Remove {
		if found, err := retireLost(tx, m.Disk); found || err != nil {
			return err
		}
	}
	switch {
	case d == nil:
		return fail("set", ashlar.NotExist, subject, "")
	case m.Drain && m.Undrain, len(m.Labels) > wire.LabelsMax:
		return fail("set", ashlar.Invalid, subject, "")
	case m.Accept && v.Serves(d.ID):
		return fail("accept", ashlar.Busy, subject, "the disk is already in service")
	}
	if m.Accept && !m.Force {
		if err := CheckNotNewer(tx, d); err != nil {
			return err
		}
	}
	if m.Drain {
		if err := v.mayDrain("drain", subject, func(o *Disk) bool { return o == d }); err != nil {
			return err
		}
	}
	if m.Accept {
		if err := v.recordOlderDisk(tx, d.ID); err != nil {
			return err
		}
	}
	if m.Undrain {
		tx.Delete(key.Replacement(d.ID))
	}
	if m.Drain || m.Undrain {
		d.Drain, d.Why = m.Drain, ""
	}
	d.Accepted = d.Accepted || m.Accept
	if m.Relabel {
		d.Labels, d.Relabeled = slices.Clone(m.Labels), true
	}
	if !m.Remove {
		putDisk(tx, d)
		return nil
	}
	return v.removeDisk(tx, now, d, m.Force)
}

// removeDisk forgets a disk. With force its slots are dropped too. The last in-sync
// slot of a group is dropped only for an up-to-date replica that serves. That replica is not
// asked: the operator accepts that it may have lost unsynced writes with its power.
func (v *View) removeDisk(tx Tx, now int64, d *Disk, force bool) error {
	subject := fmt.Sprintf("disk %d", d.ID)
	if v.Serves(d.ID) && !v.Draining(d.ID) {
		return fail("remove", ashlar.Busy, subject, fmt.Sprintf("the disk is in service; drain it first with `ashlar disk drain %d`", d.ID))
	}
	for _, g := range v.Groups {
		i := g.Index(d.ID)
		switch {
		case i < 0:
		case !force:
			return fail("remove", ashlar.Busy, subject, fmt.Sprintf("the disk still has a replica of pg %d; wait until its replicas have moved to other disks", g.ID))
		case v.Serves(d.ID) && g.Group.Primary() == i:
			return fail("remove", ashlar.Busy, subject, fmt.Sprintf("the disk is still the active primary of pg %d; wait until another disk has taken over that placement group", g.ID))
		case g.Members[i].State == ashlar.InSync && !otherInSync(g, i, anyReplica) && v.successor(g, v.serving) < 0:
			return fail("remove", ashlar.Busy, subject, fmt.Sprintf("the disk has the last up-to-date replica of pg %d; `ashlar status` says how to bring it back; only if the disk is permanently lost, "+
				"`ashlar lost list` lists the affected files, and `ashlar lost accept %d` continues without the disk", g.ID, d.ID))
		}
	}
	if !force { // with force, package tiering drops the disk from its shard sets
		if err := v.checkShardsLeft(d.ID); err != nil {
			return err
		}
	}
	for _, g := range v.Groups {
		if i := g.Index(d.ID); i >= 0 {
			c := edit(g, now)
			if g.Members[i].State == ashlar.InSync && !otherInSync(g, i, anyReplica) {
				c.promote(v.successor(g, v.serving))
			}
			c.drop(i)
			c.save(tx)
		}
	}
	tx.Delete(key.Disk(d.ID))
	tx.Delete(key.DiskUUID(d.UUID))
	tx.Delete(key.Replacement(d.ID))
	tx.Delete(key.SlowDrain(d.ID))
	putTombstone(tx, &Tombstone{UUID: d.UUID, Disk: d.ID})
	return nil
}

// mayDrain refuses to empty disks if a pool that has groups on them could then
// not keep as many replicas as it is to have: they would never be empty.
func (v *View) mayDrain(op, subject string, which func(*Disk) bool) error {
	for _, p := range v.Pools {
		used, shared := v.holds(p, which)
		before := v.domains(p, nil)
		after := v.domains(p, which)
		if !used || after >= int(p.Replicas) || after == before && !shared {
			continue
		}
		if after == 0 {
			return fail(op, ashlar.Busy, subject, fmt.Sprintf("no disk would remain to store the data of pool %s; add a disk to the pool first", p.Name))
		}
		return fail(op, ashlar.Busy, subject, fmt.Sprintf(
			"pool %s has replicas set to %d, but only %s would remain to store them; add capacity first, or reduce the replicas with `ashlar pool set %s --replicas %d --force`",
			p.Name, p.Replicas, count(after, p.Domain.String()), p.Name, after))
	}
	if why := v.withoutShardDisks(which, false); why != "" {
		return fail(op, ashlar.Busy, subject, why+"; add a disk first, or use `ashlar disk replace`")
	}
	return nil
}

func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// SetNode drains or forgets a chunkserver.
func SetNode(tx Tx, m *wire.SetNode) error {
	v, err := Load(tx)
	if err != nil {
		return err
	}
	for _, id := range v.NodeIDs() {
		n := v.Nodes[id]
		if n.Name != m.Name {
			continue
		}
		if m.Drain && m.Undrain {
			return fail("set node", ashlar.Invalid, m.Name, "")
		}
		if m.Drain {
			if err := v.mayDrain("drain node", m.Name, func(d *Disk) bool { return d.Node == id }); err != nil {
				return err
			}
		}
		if m.Drain || m.Undrain {
			n.Drain = m.Drain
		}
		if !m.Remove {
			putNode(tx, n)
			return nil
		}
		for _, d := range v.Disks {
			if d.Node == id {
				return fail("remove node", ashlar.Busy, m.Name, "the node still has disks; remove them first with `ashlar disk remove`")
			}
		}
		if n.Up {
			return fail("remove node", ashlar.Busy, m.Name, "the node is running; stop it first")
		}
		tx.Delete(key.Node(id))
		tx.Delete(key.Tracking(id))
		tx.Delete(key.Devices(id))
		tx.Delete(key.NodeName(n.Name))
		return nil
	}
	return fail("set node", ashlar.NotExist, m.Name, "")
}
