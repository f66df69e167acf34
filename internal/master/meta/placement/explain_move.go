package placement

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// What a replica does that is not simply in its place (MoveWhy.What).
const (
	moveCopying = "copying"
	moveWaiting = "waiting"
	moveLeaving = "leaving"
	moveMissing = "missing"
)

// Why says in words what becomes of replica i and why, "" if it is simply in
// its place.
func (e *Explainer) Why(g *Group, i int) string {
	p := e.t.v.Pool(g.Pool)
	if p == nil {
		return ""
	}
	if m := e.move(p, g, i); m != nil {
		return m.Text
	}
	return ""
}

// move says what becomes of replica i and why, nil if it is simply in its
// place.
func (e *Explainer) move(p *Pool, g *Group, i int) *wire.MoveWhy {
	v, m := e.t.v, &g.Members[i]
	switch {
	case v.mayPromote(g, m.Disk):
		return &wire.MoveWhy{What: moveWaiting, Why: "lost", Text: fmt.Sprintf(
			"this replica missed no write and takes over automatically, unless it lost power or had a write in flight; "+
				"in that case, to continue without disk %[1]d and possibly lose unsynced writes: ashlar disk remove --force %[1]d",
			g.Members[g.Primary()].Disk)}
	case m.State == ashlar.Offline:
		return e.away(p, g, i)
	case m.State == ashlar.Syncing && p.Paused:
		return &wire.MoveWhy{What: moveWaiting, Why: "paused", Text: "this replica is out of date and is not resynchronized, because repair of pool " +
			p.Name + " is paused: ashlar repair resume " + p.Name}
	case m.State == ashlar.Syncing:
		return e.copying(p, g, i)
	case !v.Serves(m.Disk):
		return e.unreached(g, i)
	case !e.t.stays(p, g, i):
		why, because := e.leaves(p, g, i)
		text := "this replica is kept until its replacement is complete: " + because
		if p.Paused {
			text += "; repair of the pool is paused"
		}
		return &wire.MoveWhy{What: moveLeaving, Why: why, Text: text}
	case len(g.Members) > int(p.Replicas) && !slices.ContainsFunc(g.Slots, func(s Slot) bool { return s.Leave }) && i >= int(p.Replicas):
		return &wire.MoveWhy{What: moveLeaving, Why: "replicas", Text: fmt.Sprintf("the group has more than the %d replicas that the pool requires", p.Replicas)}
	}
	return nil
}

// briefMax bounds what a sentence quotes of an error, so that a page of
// explanations fits a message.
const briefMax = 200

func brief(s string) string {
	if len(s) <= briefMax {
		return s
	}
	return strings.ToValidUTF8(s[:briefMax-3], "") + "..."
}

// failure says why a disk is lost.
func failure(d *Disk) string {
	if d.Stalled() {
		return brief(d.Failed)
	}
	return "failed: " + brief(d.Failed)
}

// leaves says why a slot does not stay.
func (e *Explainer) leaves(p *Pool, g *Group, i int) (why, because string) {
	v, d := e.t.v, e.t.v.Disks[g.Members[i].Disk]
	switch {
	case d == nil:
		return "lost", "the disk was removed"
	case d.Failed != "":
		return "lost", "the disk " + failure(d)
	case d.Drain && d.Why != "":
		return "drain", "the disk is being drained automatically: " + brief(d.Why)
	case v.Draining(d.ID):
		return "drain", "an administrator is draining the disk"
	case !v.fits(p, d):
		return "labels", fmt.Sprintf("the disk lacks a label of pool %s (%s)", p.Name, strings.Join(p.Labels, ", "))
	case g.Slots[i].Leave:
		return "balance", "data is being rebalanced to another disk"
	case e.t.duplicate(p, g, i):
		return "domain", "another replica is in the same failure domain, " + v.domainName(p, d.ID)
	case e.t.cutOff(p, g, i):
		return "lost", "the primary has been unable to reach the disk for " + e.t.f.silent(g, i).Round(time.Second).String()
	}
	return "lost", "the disk has been unreachable for " + e.ago(d.Away)
}

// copying says why a replica is being brought up to date.
func (e *Explainer) copying(p *Pool, g *Group, i int) *wire.MoveWhy {
	v, m, s := e.t.v, &g.Members[i], &g.Slots[i]
	out := &wire.MoveWhy{What: moveCopying}
	node, d := v.Nodes[m.Node], v.Disks[m.Disk]
	if !v.Serves(m.Disk) {
		out.What, out.Why, out.Text = moveWaiting, "lost", "this replica became unreachable during its resynchronization"
		return out
	}
	if _, up := v.Primary(g); !up {
		out.What, out.Why, out.Text = moveWaiting, "lost", "no in-sync replica is reachable to copy from"
		return out
	}
	if silent := e.t.f.silent(g, i); silent > 0 {
		out.What, out.Why, out.Text = moveWaiting, "lost", fmt.Sprintf("the node is up, but the primary has been unable to reach it for %s", silent.Round(time.Second))
		if left := e.t.f.RepairTime(p) - silent; left > 0 {
			out.Text += fmt.Sprintf("; if this continues, the replica is replaced in %s", left.Round(time.Second))
		}
		return out
	}
	for j := range g.Members {
		if j == i || e.t.stays(p, g, j) {
			continue
		}
		why, because := e.leaves(p, g, j)
		out.Why, out.Text = why, fmt.Sprintf("this replica replaces the one on disk %d: %s", g.Members[j].Disk, because)
		if why == "lost" {
			out.Why = "repair"
		}
		return out
	}
	switch {
	case s.Failures > 0:
		out.Why, out.Text = "return", fmt.Sprintf("this replica did not respond to the primary (%d times in a row) and is being resynchronized", s.Failures)
	case node != nil && d != nil && d.Added < node.Since && s.Since >= node.Since && s.Since-node.Since < int64(RetryMax):
		out.Why, out.Text = "return", "its node came back "+e.ago(node.Since)+" ago; it is receiving the changes that it missed"
	default:
		out.Why, out.Text = "repair", "this is a new replica: the group had fewer than the required "+fmt.Sprint(p.Replicas)
	}
	return out
}

// away says what an offline replica waits for.
func (e *Explainer) away(p *Pool, g *Group, i int) *wire.MoveWhy {
	v, m, s := e.t.v, &g.Members[i], &g.Slots[i]
	out := &wire.MoveWhy{What: moveWaiting, Why: "lost"}
	d, n := v.Disks[m.Disk], v.Nodes[m.Node]
	switch {
	case d == nil || d.Failed != "" && !d.Stalled() || v.Draining(m.Disk) && !v.Serves(m.Disk):
		_, out.Text = e.leaves(p, g, i)
	case !v.Serves(m.Disk):
		out.Text = fmt.Sprintf("the disk has been offline for %s", e.ago(d.Away))
		switch {
		case n != nil && !n.Up:
			out.Text = fmt.Sprintf("node %s has been down for %s", n.Name, e.ago(n.Since))
		case d.Stalled():
			out.Text = fmt.Sprintf("the disk %s, %s ago", failure(d), e.ago(d.Away))
		}
		left := e.t.f.RepairTime(p) - time.Duration(e.t.f.Now-d.Away)
		if left > 0 && !p.Paused {
			out.Text += fmt.Sprintf("; unless it returns, the replica is replaced in %s", left.Round(time.Second))
		}
	case p.Paused:
		out.Why, out.Text = "paused", "this replica is reachable but out of date; repair of the pool is paused"
	case s.Failures > 0:
		out.Why = "return"
		wait := min(RetryTime<<min(s.Failures, 10), RetryMax) - time.Duration(e.t.f.Now-s.Since)
		out.Text = fmt.Sprintf("this replica did not respond to the primary (%d times in a row); the next attempt is in %s",
			s.Failures, max(0, wait).Round(time.Second))
	default:
		out.Why, out.Text = "return", "this replica is back and will be resynchronized"
		if _, up := v.Primary(g); !up {
			out.Text = "this replica is back, but no in-sync replica is reachable to copy from"
		}
	}
	return out
}

// unreached is about an in-sync replica whose disk does not serve.
func (e *Explainer) unreached(g *Group, i int) *wire.MoveWhy {
	v, m := e.t.v, &g.Members[i]
	because := "its disk is gone"
	switch d, n := v.Disks[m.Disk], v.Nodes[m.Node]; {
	case d != nil && d.Failed != "":
		because = "the disk " + failure(d)
	case n != nil && !n.Up:
		because = fmt.Sprintf("node %s has been down for %s: start it", n.Name, e.ago(n.Since))
	case d != nil:
		because = fmt.Sprintf("the disk has been offline for %s", e.ago(d.Away))
	}
	return &wire.MoveWhy{What: moveWaiting, Why: "lost", Text: "the group is waiting for this replica, which has all acknowledged writes; " + because +
		"; if the disk is permanently lost, see: ashlar lost list"}
}

// missing says why a group has fewer slots than it should, nil if it has
// enough.
func (e *Explainer) missing(p *Pool, g *Group) *wire.MoveWhy {
	_, up := e.t.v.Primary(g)
	if e.t.staying(p, g) >= int(p.Replicas) || !up {
		return nil
	}
	out := &wire.MoveWhy{What: moveMissing}
	switch {
	case p.Paused:
		out.Why, out.Text = "paused", "the replica is not recreated, because repair of the pool is paused: ashlar repair resume "+p.Name
	case len(g.Members) >= slotsMax:
		out.Why, out.Text = "room", "the group cannot take another replica until its current ones are resynchronized"
	case e.t.hasCandidate(p, g):
		out.Why, out.Text = "repair", "a new replica is about to be created"
	default:
		out.Why = "room"
		out.Text = fmt.Sprintf("no disk is suitable for another replica: it must be up, not full, not draining, and on a different %s from the other replicas", p.Domain)
		if len(p.Labels) > 0 {
			out.Text += ", with the labels " + strings.Join(p.Labels, ", ")
		}
		out.Text += "; add such a disk"
		if n := e.t.staying(p, g); n >= int(p.WriteMin) {
			out.Text += fmt.Sprintf(", or lower the replica count: ashlar pool set %s --replicas %d --force", p.Name, n)
		}
	}
	return out
}
