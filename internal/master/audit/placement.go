package audit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Registration returns the events of a chunkserver that has come, none if it only asked again.
func Registration(q *wire.Register, got *placement.Registered) []wire.Event {
	e := wire.Event{Kind: wire.EventNode, Subject: q.Name, What: "is up"}
	switch {
	case got.Again:
		return nil
	case got.First:
		e.What = "has joined at " + q.Addr
	case got.Replaced != 0:
		e.Cause = "it restarted before it was marked down"
	}
	out := []wire.Event{e}
	for _, d := range got.Added {
		out = append(out, wire.Event{Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d.ID)), What: fmt.Sprintf("added (%s:%s)", q.Name, d.Path)})
	}
	return out
}

// placementPrefix begins the names of the conditions of disks and pools.
const placementPrefix = "placement/"

// Placement adds an event for each disk and pool that is not as the log has last said: one,
// however many groups that concerns, and in however many commits.
func Placement(log event.Log, findings []Finding) error {
	said := map[string]bool{}
	names := event.Conditions(log.Tx, placementPrefix)
	for _, name := range names {
		said[name] = true
	}
	var events []wire.Event
	for _, f := range findings {
		name := placementPrefix + f.Kind + "/" + f.Subject
		if f.condition == "" && !said[name] {
			continue
		}
		delete(said, name)
		was, err := event.Swap(log.Tx, name, f.condition)
		if err != nil {
			return err
		}
		if was != f.condition {
			events = append(events, f.Event)
		}
	}
	for _, name := range names {
		if !said[name] {
			continue
		}
		if _, err := event.Swap(log.Tx, name, ""); err != nil { // it was removed
			return err
		}
	}
	return log.Add(events...)
}

// Finding is how something is, "" if all is well, and the event for when it has become so.
type Finding struct {
	condition string
	wire.Event
}

// Findings returns the condition of each disk and pool. It looks at every group, so the evaluator must not call it.
func Findings(v *placement.View) (out []Finding) {
	for _, id := range v.DiskIDs() {
		out = append(out, ofDisk(v, v.Disks[id]))
	}
	for _, p := range v.Pools {
		out = append(out, ofPool(v, p))
	}
	return out
}

func ofDisk(v *placement.View, d *placement.Disk) Finding {
	f := Finding{Event: wire.Event{Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d.ID)), What: "is healthy again"}}
	switch {
	case d.Stalled():
		f.condition, f.What, f.Cause = "stalled", "does not respond", d.Failed
	case d.Failed != "":
		f.condition, f.What, f.Cause = "failed", "has failed", d.Failed
	case !d.Attached:
		f.condition, f.What, f.Cause = "missing", "is missing", "its node registered without it"
	case d.Drain && d.Why != "":
		f.condition, f.What, f.Cause = "drained", "is being drained", d.Why
	}
	if n := v.Nodes[d.Node]; n != nil {
		f.What += fmt.Sprintf(" (%s:%s)", n.Name, d.Path)
	}
	return f
}

// health is how a group is. A pool is as the highest of its groups.
type health int

const (
	whole health = iota
	moving
	degraded
	repairing
	unavailable
)

var healths = [...]struct{ condition, what string }{
	whole:       {"", "has all its replicas"},
	moving:      {"moving", "is moving data"},
	degraded:    {"degraded", "is missing replicas"},
	repairing:   {"repairing", "is being repaired"},
	unavailable: {"unavailable", "has unavailable data"},
}

func healthOf(v *placement.View, p *placement.Pool, g *placement.Group) health {
	switch copies := v.Redundancy(p, g); {
	case copies == 0:
		return unavailable
	case copies < int(p.Replicas) && g.Count(ashlar.Syncing) > 0:
		return repairing
	case copies < int(p.Replicas):
		return degraded
	case len(g.Members) > int(p.Replicas):
		return moving
	}
	return whole
}

// causesMax is how many causes an event names.
const causesMax = 4

func ofPool(v *placement.View, p *placement.Pool) Finding {
	f := Finding{Event: wire.Event{Kind: wire.EventPool, Subject: p.Name}}
	var count [len(healths)]int
	var causes []string
	worst, all := whole, 0
	for _, g := range v.Groups {
		if g.Pool != p.ID {
			continue
		}
		h := healthOf(v, p, g)
		all++
		count[h]++
		if h > worst {
			worst, f.Group, f.Epoch, causes = h, g.ID, g.Epoch, nil
		}
		if h == worst && h != whole && len(causes) < causesMax {
			causes = append(causes, causesOf(v, p, g)...)
			slices.Sort(causes)
			causes = slices.Compact(causes)
		}
	}
	f.condition, f.What, f.Cause = healths[worst].condition, healths[worst].what, strings.Join(causes, ", ")
	if count[repairing] += count[degraded]; worst > moving { // groups move a few at a time
		f.What += fmt.Sprintf(" (%d of %d groups)", count[worst], all)
	}
	return f
}

// causesOf says why a group is not whole.
func causesOf(v *placement.View, p *placement.Pool, g *placement.Group) []string {
	var d Details
	for i, m := range g.Members {
		switch n := v.Nodes[m.Node]; {
		case n != nil && !n.Up:
			d.Addf(true, "node %s is down", n.Name)
		case !v.Serves(m.Disk):
			d.Addf(true, "disk %d is out of service", m.Disk)
		case v.Draining(m.Disk):
			d.Addf(true, "disk %d is being drained", m.Disk)
		case g.Slots[i].Leave:
			d.Addf(true, "disk %d is being rebalanced", m.Disk)
		default:
			d.Addf(m.State != ashlar.InSync && len(g.Members) <= int(p.Replicas), "disk %d is out of date", m.Disk)
		}
	}
	if shared := v.SharedDomain(p, g); shared != "" {
		d.Addf(v.Redundancy(p, g) < int(p.Replicas), "replicas share %s", shared)
	}
	d.Addf(len(g.Members) < int(p.Replicas), "too few disks are assigned")
	return d
}
