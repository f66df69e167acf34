package master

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
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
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

// slowness is what the leader knows about the latency of disks and links. mu is a leaf.
type slowness struct {
	mu      sync.Mutex
	reports map[ashlar.NodeID]latencyReport

	latest atomic.Pointer[latencies]

	// Only the background goroutine uses these.
	detector latency.Detector
	compared clock.Time
	logged   []latency.Finding // as the event log has them
}

type latencyReport struct {
	*wire.ReportLatency
	at clock.Time
}

// latencies is the result of one comparison. It never changes.
type latencies struct {
	disks    map[ashlar.DiskID]time.Duration
	nodes    map[string]time.Duration
	findings []latency.Finding
	peers    []wire.PingTarget // all running nodes, by name
}

func (s *slowness) current() *latencies {
	if x := s.latest.Load(); x != nil {
		return x
	}
	return &latencies{}
}

func (x *latencies) isSlow(s latency.Subject) bool {
	return slices.ContainsFunc(x.findings, func(f latency.Finding) bool { return f.Subject == s })
}

// slowDisks returns the test for placement.Facts.Slow.
func (x *latencies) slowDisks(v *placement.View) func(ashlar.DiskID) bool {
	slow := map[ashlar.DiskID]bool{}
	for id, d := range v.Disks {
		if n := v.Nodes[d.Node]; x.isSlow(latency.Subject{Disk: id}) || n != nil && x.isSlow(latency.Subject{Node: n.Name}) {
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
func (l *lead) reportLatency(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.ReportLatency)
	node, err := l.reporter(q.Session)
	if err != nil {
		return nil, err
	}
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	x, n := l.slow.latest.Load(), v.Nodes[node]
	if x == nil || n == nil { // an empty list would discard the chunkserver's samples
		return nil, ashlar.E("report latency", ashlar.NotReady, "", nil)
	}
	l.slow.mu.Lock()
	defer l.slow.mu.Unlock()
	if l.slow.reports == nil {
		l.slow.reports = map[ashlar.NodeID]latencyReport{}
	}
	l.slow.reports[node] = latencyReport{q, l.m.clk.Now()}
	return &wire.PingTargets{Targets: x.targetsOf(n.Name)}, nil
}

// compareLatency looks for slow disks and links, and logs an event for each change.
func (l *lead) compareLatency() {
	s, now := &l.slow, l.m.clk.Now()
	first := s.latest.Load() == nil
	if !first && now.Sub(s.compared) < compareEvery {
		return
	}
	v, err := l.current()
	if err != nil {
		return
	}
	if first { // otherwise each election would give slow disks their primary roles back
		subjects, err := query(l, func(tx meta.Tx) ([]latency.Subject, error) { return audit.SlowSubjects(tx), nil })
		if err != nil {
			l.logged("cannot read the list of slow disks and links", err)
			return
		}
		for _, subject := range subjects {
			s.detector.Restore(now, subject)
		}
		s.logged = s.detector.Findings()
	}
	disks, links := s.figures(v, now)
	s.detector.Update(now, disks, links)
	x := &latencies{disks: map[ashlar.DiskID]time.Duration{}, nodes: links.ByNode(), findings: s.detector.Findings(), peers: l.runningNodes(v)}
	for i := range disks {
		x.disks[disks[i].Disk] = disks[i].Latency()
	}
	s.latest.Store(x)
	s.compared = now
	if slices.EqualFunc(x.findings, s.logged, func(a, b latency.Finding) bool { return a.Subject == b.Subject }) {
		return
	}
	err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
		return "slow disks and links", audit.Slow(l.events(tx, nil), x.findings)
	})
	if l.logged("cannot log a slow disk or link", err); err == nil {
		s.logged = x.findings
	}
}

// figures returns the recent figures of disks and links, and forgets older reports.
func (s *slowness) figures(v *placement.View, now clock.Time) (disks []latency.Disk, links latency.Links) {
	s.mu.Lock()
	defer s.mu.Unlock()
	links = latency.Links{}
	for id, r := range s.reports {
		n := v.Nodes[id]
		if n == nil || now.Sub(r.at) > latencyAge {
			delete(s.reports, id)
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
func (l *lead) runningNodes(v *placement.View) (out []wire.PingTarget) {
	addrs := map[string]string{}
	ctx, cancel := context.WithTimeout(l.ctx, compareEvery)
	defer cancel()
	if cons, err := l.m.node.Load().Status(ctx); err == nil {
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
