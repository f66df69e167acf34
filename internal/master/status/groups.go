package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// tally counts groups in a bad state for one line of Problems each.
type tally struct {
	groups int
	first  ashlar.PGID
	pool   string // of the first group
	left   uint64
	lack   bool // somewhere nobody is being caught up
	paused bool
	timer  bool     // a node is down, and its repair-after time has not passed
	awaits []string // nodes and disks whose return would help
	apart  bool     // somewhere a replica is up and its primary does not reach it
	shared bool     // somewhere replicas share a failure domain
}

// groupNotes maps each bad state of a group to its problem.
var groupNotes = []struct{ kind, state, severity, what string }{
	{wire.ProblemGroupsUnavailable, unavailable, unavailable, "have no reachable replica"},
	{wire.ProblemGroupsReadOnly, readOnly, unavailable, "accept no writes: they have fewer replicas than their pool's write-min"},
	{wire.ProblemGroupsOneCopy, atRisk, atRisk, "have one replica left"},
	{wire.ProblemGroupsDegraded, degraded, degraded, "are missing a replica"},
}

// groupPage describes the groups of one page.
func (r *builder) groupPage(page *wire.GetStatusPage) (out []wire.GroupStatus) {
	x, failing := placement.NewExplainer(r.v, r.Reports), r.failingDisks()
	groups := r.v.GroupsAfter(page.After)
	for _, g := range groups[:min(len(groups), int(page.Limit))] {
		pool := r.v.Pool(g.Pool)
		st := wire.GroupStatus{ID: uint32(g.ID), Epoch: uint64(g.Epoch), LastCopy: g.LastCopy, State: r.groupState(g, pool, failing), Members: r.members(x, g)}
		if pool != nil {
			st.Pool = pool.Name
		}
		out = append(out, st)
	}
	return out
}

func (r *builder) groupState(g *placement.Group, pool *placement.Pool, failing map[ashlar.DiskID]bool) string {
	state, _ := r.v.State(g, pool, nil)
	if state != unavailable && slices.ContainsFunc(g.Members, func(m ashlar.Member) bool { return failing[m.Disk] }) {
		state, _ = r.v.State(g, pool, func(d ashlar.DiskID) bool { return failing[d] })
	}
	return state
}

// groups reports the problems of all groups.
func (r *builder) groups() {
	bad, apart := map[string]*tally{}, map[string][]string{}
	f, failing := r.Reports, r.failingDisks()
	for _, g := range r.v.Groups {
		pool := r.v.Pool(g.Pool)
		state := r.groupState(g, pool, failing)
		unreachable := r.unreachable(f, g, apart)
		if state != healthy && state != moving {
			t := bad[state]
			if t == nil {
				t = &tally{first: g.ID}
				if pool != nil {
					t.pool = pool.Name
				}
				bad[state] = t
			}
			t.groups++
			for _, m := range g.Members {
				if m.State == ashlar.Syncing {
					t.left += r.progress[Replica{g.ID, m.Disk}].Left
				}
			}
			t.lack = t.lack || g.Count(ashlar.Syncing) == 0 || unreachable
			t.paused = t.paused || pool != nil && pool.Paused
			t.apart = t.apart || unreachable
			t.shared = t.shared || pool != nil && r.v.SharedDomain(pool, g) != ""
			t.timer = t.timer || pool != nil && r.downForLessThan(g, f.RepairTime(pool))
			r.awaited(t, g, state, failing)
			r.s.Redundant = false
		}
	}
	for _, name := range slices.Sorted(maps.Keys(apart)) {
		r.problem(ofNode(wire.ProblemNodeUnreached, name), warning, fmt.Sprintf("node %s is up, but is unreachable from %s", name, nodesShown(apart[name])),
			"check the network, firewalls and MTU between these nodes; for details: ashlar why node "+name)
	}
	for _, n := range groupNotes {
		if t := bad[n.state]; t != nil {
			r.problem(topic{kind: n.kind}, n.severity, fmt.Sprintf("%d of %d placement groups %s", t.groups, len(r.v.Groups), n.what),
				fmt.Sprintf("%s; for an example: ashlar why pg %d", r.nextFor(n.state, t), t.first))
		}
	}
}

// failingDisks returns the disks whose failure a chunkserver has reported, but the log does not have yet.
func (r *builder) failingDisks() map[ashlar.DiskID]bool {
	out := map[ashlar.DiskID]bool{}
	for id, d := range r.v.Disks {
		if r.v.Serves(id) && r.Disks[d.UUID].Error != "" {
			out[id] = true
		}
	}
	return out
}

// unreachable reports whether the primary of a group cannot reach a replica
// whose node is up. It adds the primary's node to apart, under the name of the
// replica's node.
func (r *builder) unreachable(f *placement.Facts, g *placement.Group, apart map[string][]string) (found bool) {
	primary, up := r.v.Primary(g)
	if !up || f.Silent == nil {
		return false
	}
	for _, m := range g.Members {
		n := r.v.Nodes[m.Node]
		if m.State != ashlar.Syncing || !r.v.Serves(m.Disk) || f.Silent(g.ID, m.Disk) == 0 {
			continue
		}
		if found = true; !slices.Contains(apart[n.Name], primary.Name) {
			apart[n.Name] = append(apart[n.Name], primary.Name)
		}
	}
	return found
}

// nodesShown names a few nodes, and counts the others.
func nodesShown(names []string) string {
	const most = 4
	slices.Sort(names)
	if len(names) > most {
		return fmt.Sprintf("%s and %d more nodes", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// awaited adds the nodes and disks whose return would help a group to its
// tally.
func (r *builder) awaited(t *tally, g *placement.Group, state string, failing map[ashlar.DiskID]bool) {
	for _, m := range g.Members {
		if r.v.Serves(m.Disk) && !failing[m.Disk] || state == unavailable && m.State != ashlar.InSync {
			continue
		}
		name := fmt.Sprintf("disk %d", m.Disk)
		if n := r.v.Nodes[m.Node]; n != nil && !n.Up {
			name = "node " + n.Name
		}
		if !slices.Contains(t.awaits, name) {
			t.awaits = append(t.awaits, name)
		}
	}
}

// downForLessThan reports whether a replica of the group is on a node that went down less than d ago.
func (r *builder) downForLessThan(g *placement.Group, d time.Duration) bool {
	return slices.ContainsFunc(g.Members, func(m ashlar.Member) bool {
		n := r.v.Nodes[m.Node]
		return n != nil && !n.Up && time.Duration(r.Now-n.Since) < d
	})
}

func (r *builder) nextFor(state string, t *tally) string {
	slices.Sort(t.awaits)
	who := strings.Join(t.awaits, ", ")
	switch {
	case state == unavailable:
		return "these groups are waiting for " + who + "; first try to bring one of their disks back; only if all are permanently lost, " +
			"`ashlar lost list` lists the affected files, and `ashlar lost accept DISK...` continues without the disks"
	case state == readOnly:
		return "bring back " + cmp.Or(who, "a replica") + ", or lower write-min, so that new data is on only one disk: ashlar pool set " + t.pool + " --write-min 1 --force"
	case t.paused:
		return "repair is paused; to continue it: ashlar repair resume"
	case t.left > 0 && r.done > 0:
		part := min(1, float64(t.left)/float64(max(r.left, 1)))
		return fmt.Sprintf("repair is in progress: about %d MiB to copy, done in about %s", t.left>>20,
			time.Duration(part*float64(r.done)).Round(time.Second))
	case t.left > 0:
		return fmt.Sprintf("repair is in progress: about %d MiB to copy", t.left>>20)
	case !t.lack:
		return "repair is in progress"
	case who != "" && t.timer:
		return "repair is waiting for " + who + " to return, or for the pool's repair-after time to pass"
	case who != "":
		return "repair is waiting for " + who + " to return, or for a replacement disk with free space"
	case t.shared:
		return "replicas in the same failure domain count as one; repair is waiting for a disk with free space in another failure domain"
	case t.apart:
		return "repair starts when the nodes can reach each other again, or on other disks after the repair-after time"
	}
	return "repair is waiting for a suitable disk with free space for another replica"
}

func (r *builder) members(x *placement.Explainer, g *placement.Group) (out []wire.MemberStatus) {
	primary := g.Group.Primary()
	for i, m := range g.Members {
		ms := wire.MemberStatus{
			Disk: uint32(m.Disk), State: m.State.String(), Primary: i == primary, Alive: r.v.Serves(m.Disk),
			Why: x.Why(g, i),
		}
		if n := r.v.Nodes[m.Node]; n != nil {
			ms.Node = n.Name
		}
		if m.State == ashlar.Syncing {
			ms.Left = r.progress[Replica{g.ID, m.Disk}].Left
		}
		out = append(out, ms)
	}
	return out
}
