package placement

import (
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
)

// planBatch is how many changes one call of Plan.Apply writes. It bounds the time that other
// operations wait, and the size of the log entry.
const planBatch = 64

// Plan is the result of a tick. It was made from a view that may be outdated, so each change is
// conditional: it is skipped if the state that it was decided on has changed. The next tick decides again.
type Plan struct {
	// Yields are the primaries whose consent is needed for further changes. They are valid once
	// the plan is done.
	Yields []Yield

	view    *View       // that the changes were decided on
	drains  []*Disk     // disks whose automatic drain begins or ends
	changes []*change   // the most urgent first; a new group has the number 0
	newest  ashlar.PGID // the last group that the plan knows
}

// Done reports whether all changes have been applied or skipped.
func (p *Plan) Done() bool { return len(p.drains)+len(p.changes) == 0 }

// Apply writes the next batch of changes. After an error, the caller discards the writes and the plan.
func (p *Plan) Apply(tx Tx, now int64) error {
	for _, planned := range p.drains {
		d, ok, err := getDisk(tx, planned.ID)
		if err != nil {
			return err
		}
		if ok && (planned.Drain && !d.Drain && d.Damaged+DamagedMax <= planned.Damaged || !planned.Drain && d.Why != "") {
			d.Drain, d.Damaged, d.Why = planned.Drain, planned.Damaged, planned.Why
			putDisk(tx, d)
		}
	}
	batch := p.changes[:min(len(p.changes), planBatch)]
	p.drains, p.changes = nil, p.changes[len(batch):]
	current, creates := newView(), !p.hasUnknownGroups(tx)
	for _, c := range batch {
		ok, err := p.stillValid(tx, current, c.g)
		if err != nil {
			return err
		}
		if !ok || c.g.ID == 0 && !creates {
			p.Yields = slices.DeleteFunc(p.Yields, func(y Yield) bool { return y.Group == c.g.ID })
			continue
		}
		if c.g.ID == 0 {
			id, err := issue(tx, key.CounterGroup)
			if err != nil {
				return err
			}
			c.g.ID, p.newest = ashlar.PGID(id), ashlar.PGID(id)
		}
		for i := range c.g.Slots {
			if s := &c.g.Slots[i]; s.Since == c.now {
				s.Since = now
			}
		}
		c.save(tx)
	}
	return nil
}

// hasUnknownGroups reports whether groups were created that the plan's view lacks.
func (p *Plan) hasUnknownGroups(tx Tx) (found bool) {
	_, end := key.Range(0, key.KindGroup)
	tx.Scan(key.Group(p.newest+1), end, func(_, _ []byte) bool { found = true; return false })
	return found
}

// stillValid reports whether a group's epoch, its pool and its old and new disks are as the plan saw
// them. The epoch alone would miss that a new disk has failed, or that a disk is now draining.
func (p *Plan) stillValid(tx Tx, current *View, g *Group) (bool, error) {
	members := g.Members
	if g.ID != 0 {
		stored, ok, err := getGroup(tx, g.ID)
		if err != nil || !ok || stored.Epoch != g.Epoch {
			return false, err
		}
		members = slices.Concat(members, stored.Members)
	}
	if err := current.loadReplicas(tx, g.Pool, members); err != nil {
		return false, err
	}
	was, is := p.view.Pool(g.Pool), current.Pool(g.Pool)
	if is == nil || is.Replicas != was.Replicas || is.Paused != was.Paused {
		return false, nil
	}
	return !slices.ContainsFunc(members, func(m ashlar.Member) bool {
		return current.standing(is, m.Disk) != p.view.standing(was, m.Disk)
	}), nil
}

// standing is what the decisions of a tick assume about a disk.
type standing struct {
	node           ashlar.NodeID
	domain         domainKey
	serves, usable bool
}

func (v *View) standing(p *Pool, id ashlar.DiskID) standing {
	d := v.Disks[id]
	if d == nil {
		return standing{}
	}
	return standing{d.Node, v.domain(p, id), v.Serves(id), v.usable(p, id)}
}
