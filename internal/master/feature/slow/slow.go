// Package slow finds slow disks and network links in the latency reports of the chunkservers, and
// drains very slow disks.
package slow

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/latency"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// compareEvery is how often the leader compares the latency reports.
	compareEvery = time.Second
	// latencyAge is how long a latency report is used.
	latencyAge = 5 * time.Second
)

// Monitor compares latencies during one term.
type Monitor struct {
	l      leader.Leader
	term   *leader.Term
	latest atomic.Pointer[latencies]

	mu      sync.Mutex
	reports map[ashlar.NodeID]latencyReport

	// Only the task uses these fields.
	detector latency.Detector
	logged   []latency.Finding // as the event log has them
}

// New returns the Monitor of a term.
func New(l leader.Leader) *Monitor {
	return &Monitor{l: l, term: l.Term(), reports: map[ashlar.NodeID]latencyReport{}}
}

// Feature declares the reports and their comparison.
func (f *Monitor) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{{Request: &wire.ReportLatency{}, Serve: f.reportLatency, NodesOnly: true}},
		Tasks:      []leader.Task{{Name: "check for slow disks and links", Every: compareEvery, Step: leader.Pass(f.compareLatency)}},
		Load:       f.load,
		Status: func(_ meta.Tx, facts *status.Facts) error {
			facts.Latencies = f.latest.Load().Latencies
			return nil
		},
	}
}

// load restores the previous leader's findings. Otherwise each election would make slow disks primaries again.
func (f *Monitor) load(tx meta.Tx) error {
	for _, subject := range audit.SlowSubjects(tx) {
		f.detector.Restore(f.term.Began, subject)
	}
	f.logged = f.detector.Findings()
	f.latest.Store(&latencies{Latencies: status.Latencies{Findings: f.logged}})
	return nil
}

type latencyReport struct {
	*wire.ReportLatency
	at clock.Time
}

// latencies is the result of one comparison. It never changes.
type latencies struct {
	status.Latencies
	peers []wire.PingTarget // all running nodes, by name
}

// SlowDisks returns the test for placement.Facts.Slow.
func (f *Monitor) SlowDisks(v *placement.View) func(ashlar.DiskID) bool {
	x, slow := f.latest.Load(), map[ashlar.DiskID]bool{}
	for id, d := range v.Disks {
		if n := v.Nodes[d.Node]; x.IsSlow(latency.Subject{Disk: id}) || n != nil && x.IsSlow(latency.Subject{Node: n.Name}) {
			slow[id] = true
		}
	}
	return func(id ashlar.DiskID) bool { return slow[id] }
}

// targetsOf returns the nodes that follow a node in a ring. Each node thus pings a
// bounded number of others, and is pinged by about as many.
func (x *latencies) targetsOf(node string) (out []wire.PingTarget) {
	at := slices.IndexFunc(x.peers, func(p wire.PingTarget) bool { return p.Node == node })
	for i := 1; at >= 0 && i < len(x.peers) && i <= wire.PingTargetsMax; i++ {
		out = append(out, x.peers[(at+i)%len(x.peers)])
	}
	return out
}

// reportLatency serves wire.ReportLatency.
func (f *Monitor) reportLatency(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ReportLatency)
	node, err := f.l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	x, n := f.latest.Load(), v.Nodes[node]
	if len(x.peers) == 0 || n == nil { // an empty list would discard the chunkserver's samples
		return nil, ashlar.E("report latency", ashlar.NotReady, "", nil)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reports[node] = latencyReport{q, f.term.Clock.Now()}
	return &wire.PingTargets{Targets: x.targetsOf(n.Name)}, nil
}

// compareLatency looks for slow disks and links, and logs an event for each change.
func (f *Monitor) compareLatency(ctx context.Context) error {
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	now := f.term.Clock.Now()
	disks, links := f.figures(v, now)
	f.detector.Update(now, disks, links)
	x := &latencies{peers: f.runningNodes(ctx, v)}
	x.Disks, x.Nodes, x.Findings = map[ashlar.DiskID]time.Duration{}, links.ByNode(), f.detector.Findings()
	for i := range disks {
		x.Disks[disks[i].Disk] = disks[i].Latency()
	}
	f.latest.Store(x)
	if slices.EqualFunc(x.Findings, f.logged, func(a, b latency.Finding) bool { return a.Subject == b.Subject }) {
		return f.drainVerySlow(ctx, v, now)
	}
	err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "slow disks and links", audit.Slow(f.term.Events(tx, nil), x.Findings)
	})
	if err == nil {
		f.logged = x.Findings
	}
	return err
}

// drainVerySlow drains at most one disk at a time. The copies of a drain may slow other disks down, so
// their figures count only afterwards.
func (f *Monitor) drainVerySlow(ctx context.Context, v *placement.View, now clock.Time) error {
	if v.DrainsSlowDisk() {
		f.detector.RestartVerySlow()
	}
	for _, slow := range f.detector.VerySlow(now) {
		facts := f.l.Facts(v)
		disk, err := leader.Query(f.l, func(tx meta.Tx) (ashlar.DiskID, error) { return diskToDrain(tx, v, facts, slow.Subject) })
		if err != nil {
			return err
		}
		if disk != 0 {
			defer f.term.Wakeups.Placement.Notify()
			return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
				return "drain a very slow disk", placement.DrainSlow(tx, facts, disk, slow.Figures())
			})
		}
	}
	return nil
}

// diskToDrain returns a very slow disk, or a disk of a very slow node, if it may be drained. Otherwise it returns 0.
func diskToDrain(tx meta.Tx, v *placement.View, facts *placement.Facts, slow latency.Subject) (ashlar.DiskID, error) {
	node := v.NodeByName(slow.Node)
	for _, id := range v.DiskIDs() {
		if id != slow.Disk && v.Disks[id].Node != node {
			continue
		}
		if ok, err := v.MayDrainSlow(tx, facts, id); ok || err != nil {
			return id, err
		}
	}
	return 0, nil
}

// figures returns the recent figures of disks and links, and forgets older reports.
func (f *Monitor) figures(v *placement.View, now clock.Time) (disks []latency.Disk, links latency.Links) {
	f.mu.Lock()
	defer f.mu.Unlock()
	links = latency.Links{}
	for id, r := range f.reports {
		n := v.Nodes[id]
		if n == nil || now.Sub(r.at) > latencyAge {
			delete(f.reports, id)
			continue
		}
		for _, in := range r.Disks {
			if v.Serves(in.Disk) && v.Disks[in.Disk].Node == id {
				disks = append(disks, latency.Disk{DiskLatency: in, Labels: v.Disks[in.Disk].Labels})
			}
		}
		for _, trip := range r.Links {
			links.Add(n.Name, trip.Node, trip.Time)
		}
	}
	return disks, links
}

// runningNodes returns the chunkservers that are up and the masters, by name. With two
// chunkservers, only a third master can show which of them has the slow link.
func (f *Monitor) runningNodes(ctx context.Context, v *placement.View) (out []wire.PingTarget) {
	addrs := map[string]string{}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if cons, err := f.l.Masters(ctx); err == nil {
		for _, m := range cons.Members {
			if m.Active || m.ID == cons.ID {
				addrs[m.Name] = m.Addr
			}
		}
	}
	for _, n := range v.Nodes {
		if n.Up {
			addrs[n.Name] = n.Addr
		}
	}
	for _, name := range slices.Sorted(maps.Keys(addrs)) {
		out = append(out, wire.PingTarget{Node: name, Addr: addrs[name]})
	}
	return out
}
