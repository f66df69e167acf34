package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// layoutProblems are the problems that follow from the configuration of a cluster. Waiting does not end them.
var layoutProblems = []string{wire.ProblemPoolOneReplica, wire.ProblemMastersShareRack}

// domains reports data and metadata that the loss of one failure domain would endanger.
func (r *builder) domains() {
	x := placement.NewExplainer(r.v, r.Reports)
	var racked *placement.Pool
	for _, p := range r.v.Pools {
		_, raising := r.v.NextRaise(r.Reports, p)
		r.s.Redundant = r.s.Redundant && !raising
		if !raising && p.Replicas > 1 && r.v.Exposed(p) {
			r.exposed(p)
		}
		switch {
		case !slices.ContainsFunc(r.v.Groups, func(g *placement.Group) bool { return g.Pool == p.ID }):
		case p.Replicas == 1:
			r.oneReplica(p, r.ReplicasChosen[p.ID])
		case p.Domain == ashlar.DomainDisk:
			r.domainDisk(p)
			r.sharedDrives(p, x.Sharing(p))
		default:
			r.sharedDomains(p, x.Sharing(p))
			if p.Domain == ashlar.DomainRack && racked == nil {
				racked = p
			}
		}
	}
	if racked != nil {
		r.masterRacks(racked)
	}
}

// exposed reports a pool that acknowledges writes on one disk during maintenance, although it need not.
func (r *builder) exposed(p *placement.Pool) {
	what, confirm := fmt.Sprintf("%d replicas", p.Replicas), fmt.Sprintf("--replicas %d", p.Replicas)
	next := fmt.Sprintf("to keep every write on two %ss: ashlar pool set %s ", p.Domain, p.Name)
	if p.Replicas >= wire.SafeReplicas {
		what, confirm = "write-min 1", "--write-min 1"
		next += "--write-min 2"
	} else {
		next = "check that the disks have space for a third replica; " + next + "--replicas 3 --write-min 2"
	}
	r.problem(topic{kind: wire.ProblemPoolExposed, subject: p.Name}, warning,
		fmt.Sprintf("pool %s has only %s: while %s down, a disk failure can lose acknowledged writes", p.Name, what, domainsDown(p)),
		fmt.Sprintf("%s; if you accept the risk, confirm that with %s", next, confirm))
}

// domainsDown names the failure domains that must be down for a pool to write to its last replica.
func domainsDown(p *placement.Pool) string {
	if p.Replicas == 2 {
		return fmt.Sprintf("one %s is", p.Domain)
	}
	return fmt.Sprintf("%d %ss are", p.Replicas-1, p.Domain)
}

// oneReplica reports a pool without redundancy. It is only a warning if an administrator
// chose that, or if the pool has no second node.
func (r *builder) oneReplica(p *placement.Pool, chosen bool) {
	severity, command := warning, "ashlar pool set "+p.Name+" --replicas 2"
	nodes := r.v.UsableDomains(p, ashlar.DomainNode)
	next := "to keep two replicas: " + command
	switch {
	case r.v.UsableDomains(p, p.Domain) >= wire.SafeReplicas:
		next = "to keep three replicas: ashlar pool set " + p.Name + " --replicas 3"
	case r.v.UsableDomains(p, p.Domain) > 1:
	case nodes > 1:
		next += " --domain node"
	case r.v.UsableDomains(p, ashlar.DomainDisk) > 1:
		next = "to keep two replicas on different disks: " + command + " --domain disk"
	case p.Choice.AutoReplicas:
		next = "add a node with a disk; the pool then gets a second replica automatically"
	default:
		next = "add a node with a disk, then run: " + command
	}
	if nodes > 1 && !chosen {
		severity, next = degraded, "if one replica is intended, confirm that with --replicas 1; "+next
	}
	r.problem(topic{kind: wire.ProblemPoolOneReplica, subject: p.Name}, severity,
		fmt.Sprintf("pool %s has only one replica: if a disk fails, the only copy of its data is lost", p.Name), next)
}

// domainDisk reports a pool that could survive the loss of a node, but is not set to.
func (r *builder) domainDisk(p *placement.Pool) {
	if r.v.UsableDomains(p, ashlar.DomainNode) >= int(p.Replicas) {
		r.problem(topic{kind: wire.ProblemPoolDomainDisk, subject: p.Name}, warning,
			fmt.Sprintf("pool %s may keep all replicas on one node, because its failure domain is disk", p.Name),
			"to survive the loss of a node: ashlar pool set "+p.Name+" --domain node")
	}
}

// sharedDrives is sharedDomains for a pool with the failure domain disk. It also reports a pool that
// never got all its replicas, because its disks have always shared a drive.
func (r *builder) sharedDrives(p *placement.Pool, s placement.Sharing) {
	r.sharedDomains(p, s)
	if drives := r.v.SharedDrives(p); s.Groups == 0 && len(drives) > 0 && r.v.UsableDomains(p, p.Domain) < int(p.Replicas) {
		r.problem(topic{kind: wire.ProblemDomainShared, subject: p.Name}, warning,
			fmt.Sprintf("several disks of pool %s are in one failure domain (%s)", p.Name, strings.Join(drives, ", ")), r.whyStuck(p))
	}
}

// sharedDomains reports replicas that share a failure domain. Like a node that is down, this is
// a cause. The state of the groups sets the health.
func (r *builder) sharedDomains(p *placement.Pool, s placement.Sharing) {
	if s.Groups == 0 {
		return
	}
	next := fmt.Sprintf("no action is needed: the replicas are being moved apart; for an example: ashlar why pg %d", s.Example)
	switch {
	case s.Stuck:
		next = "the replicas cannot be moved apart, because " + r.whyStuck(p)
	case p.Paused:
		next = "the replicas are not moved apart while repair is paused; to continue it: ashlar repair resume " + p.Name
	}
	const most = 4
	slices.Sort(s.Domains)
	where := strings.Join(s.Domains[:min(most, len(s.Domains))], ", ")
	if len(s.Domains) > most {
		where += fmt.Sprintf(" and %d more", len(s.Domains)-most)
	}
	r.problem(topic{kind: wire.ProblemDomainShared, subject: p.Name}, warning,
		fmt.Sprintf("%d placement groups of pool %s have several replicas in one failure domain (%s)", s.Groups, p.Name, where), next)
}

// whyStuck says why a pool has no place for a replica, and names the ways out.
func (r *builder) whyStuck(p *placement.Pool) string {
	want, have := int(p.Replicas), r.v.UsableDomains(p, p.Domain)
	if have >= want {
		return fmt.Sprintf("the disks of the other %ss are full or unreachable; delete data, or add a disk there", p.Domain)
	}
	lower := "--replicas 1"
	switch {
	case r.v.UsableDomains(p, ashlar.DomainNode) >= want:
		lower = "--domain node"
	case have >= 2:
		lower = fmt.Sprintf("--replicas %d", have)
	case r.v.UsableDomains(p, ashlar.DomainDisk) >= want:
		lower = "--domain disk"
	case r.v.UsableDomains(p, ashlar.DomainDisk) >= 2:
		lower = "--replicas 2 --domain disk"
	}
	if p.Domain == ashlar.DomainDisk {
		return fmt.Sprintf("the pool needs %d drives and has %d; disks on one file system or drive count as one; add a disk on another drive, or accept less protection: ashlar pool set %s %s --force",
			want, have, p.Name, lower)
	}
	return fmt.Sprintf("the pool needs %d %ss with a usable disk and has %d; start or add a node with a disk in another failure domain, or accept less protection: ashlar pool set %s %s --force",
		want, p.Domain, have, p.Name, lower)
}

// masterRacks reports a rack whose loss would leave the masters without a quorum, although
// pool p is meant to survive the loss of a rack.
func (r *builder) masterRacks(p *placement.Pool) {
	voters, alive, inRack := 0, 0, map[string][]string{}
	for _, m := range r.Raft.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID == r.Raft.ID || m.Active && !m.Stuck {
			alive++
			rack := r.Masters[m.ID].Rack
			inRack[rack] = append(inRack[rack], m.Name)
		}
	}
	for _, rack := range slices.Sorted(maps.Keys(inRack)) {
		if names := inRack[rack]; rack != "" && len(names) > 1 && alive-len(names) <= voters/2 {
			r.problem(topic{kind: wire.ProblemMastersShareRack, subject: rack}, degraded,
				fmt.Sprintf("masters %s are in rack %s: if the rack fails, the cluster stops and metadata may be lost", nodesShown(names), rack),
				"run masters in at least three racks, so that a majority survives the loss of any one; "+
					"if you do not need to survive the loss of a rack: ashlar pool set "+p.Name+" --domain node --force")
		}
	}
}
