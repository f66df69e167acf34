package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

// Severities of a Risk and states of a group, worst first.
const (
	unavailable = placement.StateUnavailable
	readOnly    = placement.StateReadOnly
	atRisk      = placement.StateAtRisk
	degraded    = placement.StateDegraded
	warning     = "warning"
	healthy     = placement.StateOK
	moving      = placement.StateMoving
)

var severities = []string{unavailable, atRisk, degraded, warning}

// MissedRestorePage describes how to handle a disk that was missing during a metadata restore.
const MissedRestorePage = "docs/operations/metadata-backup.md#a-disk-returns-after-the-restore"

// builder builds one status.
type builder struct {
	*Facts
	v *placement.View // short for Facts.Placement
	s *wire.Status

	progress map[Replica]wire.SyncProgress
	rebuilds map[uint32]tiering.Rebuild // by pool
	speed    float64                    // of all repairs, in bytes per second
	left     uint64                     // bytes to copy in pools whose repair is not paused
	done     time.Duration              // the estimated time for that, or 0
}

func newReport(f *Facts) *builder {
	r := &builder{Facts: f, v: f.Placement, progress: map[Replica]wire.SyncProgress{}, s: &wire.Status{
		Cluster: f.Cluster.String(), History: uint32(f.History), Leader: f.Leader,
		Term: f.Term, Committed: f.Raft.Commit, Redundant: true, Problems: []wire.Problem{},
	}}
	if f.Tiers != nil {
		r.rebuilds = f.Tiers.Rebuilds()
	}
	var senders []repairSource
	for _, id := range slices.Sorted(maps.Keys(f.Chunkservers)) {
		s := f.Chunkservers[id]
		c := repairSource{speed: &s.Speed, end: s.SyncTail}
		for k, p := range s.Progress {
			if r.progress[k] = p; r.isRepairing(k) {
				c.left += p.Left
			}
		}
		for pool, rebuild := range r.rebuilds {
			if !r.v.Pool(pool).Paused {
				c.left += rebuild.LeftByNode[id] // the receiver of a shard does the work
			}
		}
		senders = append(senders, c)
		r.s.Synced += s.Synced
		r.speed += s.Speed.perSec()
		r.left += c.left
	}
	r.done = estimateRepair(senders)
	return r
}

// Report returns the status of a cluster, with its worst problems first. Pages after the first contain only groups.
func Report(f *Facts, page *wire.GetStatusPage) *wire.Status {
	r := newReport(f)
	if r.s.Groups = r.groupPage(page); page.After != 0 {
		return &wire.Status{Groups: r.s.Groups}
	}
	// These steps list the parts of the cluster.
	r.masters()
	r.nodes()
	r.diskList()
	r.pools()
	r.volumes()
	r.sessions()
	// These steps add figures to the lists, and find further problems.
	r.refusals()
	r.drives()
	r.capacity()
	r.repair()
	r.groups()
	r.tiers()
	r.stalledGroups()
	r.damagedFiles()
	r.domains()
	r.slowness()
	r.trash()
	r.scrubs()
	r.metadataBackup()
	r.releases()
	r.trust()
	r.tasks()
	r.finish()
	return r.s
}

// CauseMax is the length of the longest result of [OneLine], in bytes.
const CauseMax = 1024

// OneLine returns the text of an error as a problem shows it.
func OneLine(err error) string {
	s := strings.Join(strings.Fields(err.Error()), " ")
	return strings.ToValidUTF8(s[:min(len(s), CauseMax)], "")
}

// topic identifies the subject of a problem.
type topic struct{ kind, subject, node string }

func ofNode(kind, name string) topic { return topic{kind, name, name} }

func ofDisk(kind string, d *wire.DiskStatus) topic { return topic{kind, fmt.Sprint(d.ID), d.Node} }

func (r *builder) problem(t topic, severity, what, next string) {
	r.s.Problems = append(r.s.Problems, wire.Problem{Severity: severity, What: what, Next: next, Kind: t.kind, Subject: t.subject, Node: t.node})
}

func (r *builder) pools() {
	groups := map[uint32]int{}
	for _, g := range r.v.Groups {
		groups[g.Pool]++
	}
	for _, p := range r.v.Pools {
		n := groups[p.ID]
		if n == 0 && len(r.v.Disks) > 0 {
			r.problem(topic{kind: wire.ProblemPoolEmpty, subject: p.Name}, warning, fmt.Sprintf("pool %s has no placement groups yet", p.Name), "add disks that have the pool's labels, on enough nodes for its replicas")
		}
		r.s.Pools = append(r.s.Pools, wire.PoolStatus{
			ID: p.ID, Name: p.Name, Replicas: int(p.Replicas), WriteMin: int(p.WriteMin),
			Domain: p.Domain.String(), Labels: p.Labels, Groups: n, Repair: r.rules(p),
		})
		if p.Paused {
			r.problem(topic{kind: wire.ProblemRepairPaused, subject: p.Name}, warning, fmt.Sprintf("repair of pool %s is paused: missing replicas are not recreated", p.Name), "to continue the repair: ashlar repair resume "+p.Name)
		}
	}
}

// finish sorts the problems, worst first, and sums them up.
func (r *builder) finish() {
	rank := func(p wire.Problem) int { return slices.Index(severities, p.Severity) }
	slices.SortStableFunc(r.s.Problems, func(a, b wire.Problem) int {
		if d := rank(a) - rank(b); d != 0 {
			return d
		}
		if a.What < b.What {
			return -1
		}
		return 1
	})
	r.s.Settled = r.s.Redundant && !slices.ContainsFunc(r.s.Problems, func(p wire.Problem) bool {
		return p.Severity != warning && !slices.Contains(layoutProblems, p.Kind)
	})
	r.s.Health = healthy
	if len(r.s.Problems) > 0 && r.s.Problems[0].Severity != warning {
		r.s.Health = r.s.Problems[0].Severity
	}
}

func (r *builder) sessions() {
	for _, s := range r.Sessions {
		r.s.Sessions = append(r.s.Sessions, s.SessionState)
		if s.Fencing {
			r.problem(topic{kind: wire.ProblemClientLost, subject: s.Name}, warning, fmt.Sprintf("the session of client %s has ended and is being fenced", s.Name),
				"no action is needed: if the client still runs, it reconnects with a new session")
		}
	}
	slices.SortFunc(r.s.Sessions, func(a, b wire.SessionState) int { return cmp.Compare(a.ID, b.ID) })
}

func (r *builder) releases() {
	s, problems := upgrade.Status(r.Capability, r.Releases)
	r.s.Upgrade, r.s.Problems = s, append(r.s.Problems, problems...)
}

func (r *builder) tasks() {
	for _, t := range r.FailingTasks {
		r.problem(topic{kind: wire.ProblemTaskFailing, subject: t.Name}, warning,
			fmt.Sprintf("the leader has been unable to %s for %s: %s", t.Name, t.Last.Sub(t.Since).Round(time.Second), OneLine(t.Err)),
			fmt.Sprintf("the leader retries automatically; resolve any other problem first, then check the log of node %s and restart that node", r.Leader))
	}
}

func (r *builder) metadataBackup() {
	s := r.MetadataBackup
	if r.s.MetadataBackup = s; s == nil {
		return
	}
	if s.Error != "" {
		r.problem(topic{kind: wire.ProblemBackupFailed}, warning, "the last metadata backup failed: "+s.Error,
			"free some space, or repair the disk or directory, and then run `ashlar metadata backup`")
	}
	if a := s.Archive; a != nil && a.State == report.ArchiveGap && s.Last != "" {
		r.problem(topic{kind: wire.ProblemArchiveGap}, warning, "the archive of the metadata log has a gap: "+a.Error,
			"free some space or repair the disks if they cannot be written, and then run `ashlar metadata backup`")
	}
	if s.CleanupHeld {
		r.problem(topic{kind: wire.ProblemCleanupHeld}, warning, "no space is freed, because cleanup is held after an inexact metadata restore",
			"check the files that `ashlar metadata changes` lists, and then run `ashlar metadata release-cleanup --force`")
	}
	if r.BackupOverdue {
		newest := "there is no backup of the metadata"
		if s.Last != "" {
			newest = "the newest backup of the metadata is from " + s.LastTime.Format(time.DateTime) + " UTC"
		}
		r.problem(topic{kind: wire.ProblemBackupOverdue}, warning, "a metadata backup is overdue: "+newest, "to see why, run `ashlar metadata backup`")
	}
}
