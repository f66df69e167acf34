package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// raiseFill is how full a pool may become through an automatic raise of its replicas.
const raiseFill = 0.8

// Choice records who decides the redundancy of a pool. Pools from before 0.16.0 have the zero value,
// so the leader never changes them, and the status reports them if they are exposed.
type Choice struct {
	// AutoReplicas and AutoWriteMin let the leader raise these settings to their defaults.
	AutoReplicas, AutoWriteMin bool
	// Confirmed says that an administrator has given the settings while safer ones were possible.
	Confirmed bool
}

func (ch *Choice) Fields(c *wire.Codec) {
	key.Version(c, recordV1)
	wire.Bool(c, &ch.AutoReplicas)
	wire.Bool(c, &ch.AutoWriteMin)
	wire.Bool(c, &ch.Confirmed)
}

func loadChoice(tx Tx, p *Pool) error {
	_, err := key.Load(tx, key.PoolChoice(p.ID), &p.Choice)
	return err
}

func (p *Pool) redundancy() wire.Redundancy {
	return wire.Redundancy{Replicas: p.Replicas, WriteMin: p.WriteMin, Domain: p.Domain}
}

// CreateDefaultPool creates the pool of a new cluster. Unless chosen is set, the leader raises its
// replicas as failure domains appear.
func CreateDefaultPool(tx Tx, replicas uint8, chosen bool) error {
	if err := SetPool(tx, &wire.SetPool{Name: DefaultPool, Replicas: replicas}); err != nil {
		return err
	}
	p, _, err := FindPool(tx, DefaultPool)
	if err == nil {
		key.Store(tx, key.PoolChoice(p.ID), &Choice{AutoReplicas: !chosen, AutoWriteMin: true, Confirmed: chosen})
	}
	return err
}

// ReplicasChosen reports whether an administrator has chosen the single replica of a pool.
func ReplicasChosen(tx Tx, p *Pool) bool {
	_, marked := tx.Get(key.Placement(1)) // by a release before 0.16.0
	return p.Choice.Confirmed || !p.Choice.AutoReplicas && (p.Name != DefaultPool || marked)
}

// setRedundancy applies the replicas and write-min of a request to p, which already has its domain and labels.
func (v *View) setRedundancy(p *Pool, m *wire.ChangePool) {
	// Settings that an outage or the hardware forces on an administrator are no decision for the future.
	couldBeSafe := v.domains(p, nil) >= wire.SafeReplicas && v.hasInSync(p, int(p.WriteMin))
	replicas := m.Replicas
	if !m.Update && replicas == 0 {
		replicas = max(wire.DefaultReplicas(v.existingDomains(p)), m.WriteMin)
		p.Choice.AutoReplicas = true
	}
	switch {
	case m.WriteMin > 0:
		p.WriteMin, p.Choice.AutoWriteMin = m.WriteMin, false
	case replicas > 0 && (replicas != p.Replicas || !p.Choice.Confirmed):
		// A higher write-min would stop the writes until the new replicas are complete. Raise sets it then.
		if next := p.redundancy().WithReplicas(replicas).WriteMin; next < p.WriteMin || v.hasInSync(p, int(next)) {
			p.WriteMin = next
		}
		p.Choice.AutoWriteMin = true
	}
	if replicas > 0 {
		p.Replicas = replicas
	}
	if m.Replicas > 0 {
		p.Choice.AutoReplicas = false
	}
	if m.Replicas > 0 || m.WriteMin > 0 {
		p.Choice.Confirmed = m.Replicas == 1 || couldBeSafe && !m.Provisional
	}
}

// existingDomains counts the failure domains of a pool, including those that are down for the moment.
func (v *View) existingDomains(p *Pool) int {
	seen := map[domainKey]bool{}
	for id, d := range v.Disks {
		if d.Failed == "" && v.fits(p, d) && !v.Draining(id) {
			seen[v.domain(p, id)] = true
		}
	}
	return len(seen)
}

// hasInSync reports whether every group of a pool has reachable in-sync replicas in n failure domains.
func (v *View) hasInSync(p *Pool, n int) bool {
	return !slices.ContainsFunc(v.Groups, func(g *Group) bool { return g.Pool == p.ID && v.Redundancy(p, g) < n })
}

// Exposed reports whether a pool acknowledges writes on one disk while a failure domain is down, although
// its disks allow safer settings and no administrator has confirmed the present ones.
func (v *View) Exposed(p *Pool) bool {
	return p.WriteMin < wire.SafeWriteMin && !p.Choice.Confirmed && v.domains(p, nil) >= wire.SafeReplicas
}

// Raise is an automatic change of a pool to safer settings.
type Raise struct {
	Pool *Pool // as it was when the change was decided
	To   wire.Redundancy
}

// NextRaise returns the raise that is due in a pool, or nil. pending says that a raise is due, or that
// it waits only for reports or for a resynchronization.
func (v *View) NextRaise(f *Facts, p *Pool) (r *Raise, pending bool) {
	to := p.redundancy()
	if p.Choice.AutoReplicas && p.Replicas < wire.SafeReplicas && !p.Paused {
		for n := min(v.domains(p, nil), wire.SafeReplicas); n > int(to.Replicas) && !pending; n-- {
			fits, known := v.fitsReplicas(f, p, n)
			if pending = !known; fits {
				to.Replicas = uint8(n)
			}
		}
	}
	if n := to.WithReplicas(to.Replicas).WriteMin; p.Choice.AutoWriteMin && n > to.WriteMin {
		if pending = true; v.hasInSync(p, int(n)) {
			to.WriteMin = n
		}
	}
	if to == p.redundancy() {
		return nil, pending
	}
	return &Raise{p, to}, true
}

// fitsReplicas reports whether the disks of a pool have ample space for n replicas of its data. known is
// false while a disk or a group has not reported its size.
func (v *View) fitsReplicas(f *Facts, p *Pool, n int) (fits, known bool) {
	space, data, empty := map[domainKey]uint64{}, uint64(0), true
	for _, g := range v.Groups {
		if g.Pool != p.ID {
			continue
		}
		size, measured := f.Size(g.ID)
		if !measured {
			return false, false
		}
		data, empty = data+size, false
		for _, m := range g.Members {
			if m.State == ashlar.InSync && v.usable(p, m.Disk) {
				space[v.domain(p, m.Disk)] += size
			}
		}
	}
	if empty {
		return true, true
	}
	counted := map[FileSystemID]bool{}
	for _, id := range v.DiskIDs() {
		if !v.usable(p, id) || counted[v.FileSystem(id)] {
			continue
		}
		u, reported := f.usage(id)
		if !reported {
			return false, false
		}
		counted[v.FileSystem(id)] = true
		space[v.domain(p, id)] += u.writable()
	}
	return float64(data) < raiseFill*float64(replicated(space, n)), true
}

// Apply makes the change, unless the pool has changed since it was decided.
func (r *Raise) Apply(tx Tx) (applied bool, err error) {
	p, ok, err := FindPool(tx, r.Pool.Name)
	if err != nil || !ok || p.ID != r.Pool.ID || p.Choice != r.Pool.Choice ||
		p.redundancy() != r.Pool.redundancy() || !slices.Equal(p.Labels, r.Pool.Labels) {
		return false, err
	}
	p.Replicas, p.WriteMin = r.To.Replicas, r.To.WriteMin
	putPool(tx, p)
	return true, nil
}
