package master

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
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

// deletingShown is up to how many layers under deletion are counted.
const deletingShown = 10000

// report is a status being made, from one view.
type report struct {
	l    *lead
	v    *placement.View
	now  int64
	s    *wire.Status
	cons consensus.Status
	// stopped says of silent masters whose nodes answer why they are none for now.
	stopped map[uint64]string
	// reported are the problems that masters report about themselves.
	reported map[uint64][]wire.Risk
	refused  map[string][]refusedDisk // by node

	// As of the report, from the chunkservers' renewals.
	silent   map[ashlar.NodeID]time.Duration
	hearing  map[ashlar.NodeID]hearing
	disks    map[wire.UUID]figures
	progress map[seat]wire.SyncProgress
	speed    float64       // of all repair, bytes a second
	left     uint64        // to be copied, where repair is not paused
	done     time.Duration // until that is, 0 if it can not be told
}

// wholeStatus is the page that answers GetStatus.
var wholeStatus = &wire.GetStatusPage{Limit: placement.GroupsMax}

// boundedPage returns a request for no more groups than a page may have.
func boundedPage(q *wire.GetStatusPage) *wire.GetStatusPage {
	return &wire.GetStatusPage{After: q.After, Limit: min(q.Limit, wire.StatusPageMax)}
}

// serveStatus serves wire.GetStatus and wire.GetStatusPage.
func (l *lead) serveStatus(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	page := wholeStatus
	if q, ok := r.Msg.(*wire.GetStatusPage); ok {
		page = boundedPage(q)
	}
	reply, err := l.getStatus(ctx, page)
	if errors.Is(err, ashlar.Corrupt) && l.m.recovery.damage() != nil {
		err = ashlar.E("status", ashlar.NotReady, "", err) // the client then asks each master about itself
	}
	return reply, err
}

func (l *lead) getStatus(ctx context.Context, page *wire.GetStatusPage) (wire.Message, error) {
	s, err := l.status(ctx, page)
	if err != nil {
		return nil, err
	}
	if err := l.confirm(ctx); err != nil {
		return nil, err
	}
	out := new(wire.StatusReply)
	return out, out.Set(s)
}

// status reports the state of the cluster, what is at risk first.
func (l *lead) status(ctx context.Context, page *wire.GetStatusPage) (*wire.Status, error) {
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	cons, err := l.m.node.Load().Status(ctx)
	if err != nil {
		return nil, err
	}
	r := &report{l: l, v: v, now: l.opTime(), cons: cons, s: &wire.Status{
		Cluster: l.m.cfg.Cluster.String(), History: uint32(l.history), Leader: l.m.cfg.Name,
		Term: l.term, Committed: cons.Commit, Redundant: true, Problems: []wire.Risk{},
	}}
	if page.After != 0 {
		r.gather()
		return &wire.Status{Groups: r.groupPage(page)}, nil
	}
	r.askMasters(ctx)
	r.gather()
	r.s.Groups = r.groupPage(page)
	r.masters()
	r.nodes()
	r.diskList()
	r.refusals()
	l.logged("cannot read the drives of the disks", l.view(r.drives)) // the status is valid without them
	r.pools()
	r.capacity()
	r.repair()
	r.groups()
	if err := r.domains(ctx); err != nil {
		return nil, err
	}
	r.slowness()
	for _, add := range []func(meta.Tx) error{r.volumes, r.scrubs, r.metadataBackups, r.upgrade} {
		if err := l.view(add); err != nil {
			return nil, err
		}
	}
	r.sessions()
	r.finish()
	return r.s, nil
}

// stoppedAsk is how long the other masters have to report on themselves.
const stoppedAsk = 300 * time.Millisecond

// askMasters asks all masters for their problems, and inactive masters why they have stopped.
func (r *report) askMasters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stoppedAsk)
	defer cancel()
	m := r.l.m
	type answer struct {
		problems []wire.Risk
		stopped  string
	}
	answers := askEach(ctx, r.cons.Members, func(ctx context.Context, mem consensus.MemberStatus) (a answer) {
		if mem.ID == r.cons.ID {
			return answer{problems: m.problems()}
		}
		addr := m.trans.addr(mem.ID)
		if st := m.cfg.masterState(ctx, addr); st != nil {
			a.problems = st.Problems
		}
		if !mem.Active && len(a.problems) == 0 {
			if err := m.cfg.RPC.Call(ctx, addr, &wire.FindLeader{}, &wire.FindLeaderReply{}); ashlar.KindOf(err) == ashlar.NotReady {
				a.stopped = err.Error()
			}
		}
		return a
	})
	r.stopped, r.reported = map[uint64]string{}, map[uint64][]wire.Risk{}
	for i, mem := range r.cons.Members {
		r.stopped[mem.ID], r.reported[mem.ID] = answers[i].stopped, answers[i].problems
	}
}

// topic is what a Risk is about.
type topic struct{ kind, subject, node string }

func ofNode(kind, name string) topic { return topic{kind, name, name} }

func ofDisk(kind string, d *wire.DiskStatus) topic { return topic{kind, fmt.Sprint(d.ID), d.Node} }

func (r *report) risk(t topic, severity, what, next string) {
	r.s.Problems = append(r.s.Problems, wire.Risk{Severity: severity, What: what, Next: next, Kind: t.kind, Subject: t.subject, Node: t.node})
}

func (r *report) masters() {
	r.masterClocks()
	voters, alive := 0, 0
	for _, m := range r.cons.Members {
		self := m.ID == r.cons.ID
		up := self || m.Active
		if !m.Learner {
			voters++
			if up && !m.Stuck {
				alive++
			}
		}
		explained := false
		for _, p := range r.reported[m.ID] {
			if p.Severity == unavailable {
				p.Severity = atRisk // this leader serves
			}
			r.s.Problems = append(r.s.Problems, p)
			explained = explained || p.Kind != wire.RiskMasterRepaired
		}
		if why := r.stopped[m.ID]; !up && why != "" {
			r.risk(ofNode(wire.RiskMasterStopped, m.Name), warning, fmt.Sprintf("the master on node %s has stopped: %s", m.Name, why),
				"the master retries automatically: free some space for its data directory, or repair the disk; "+
					"on a new disk the master rebuilds itself from the other masters")
		} else if !up && !explained {
			r.risk(ofNode(wire.RiskMasterDown, m.Name), warning, fmt.Sprintf("master %s does not respond", m.Name),
				"start the node, or check its network")
		} else if up && m.Stuck {
			r.risk(ofNode(wire.RiskMasterStuck, m.Name), warning, fmt.Sprintf("master %s responds, but does not store new metadata changes", m.Name),
				"the master is receiving a full checkpoint, or the disk with its data directory hangs; check the node's kernel log for disk errors")
		}
		r.s.Masters = append(r.s.Masters, wire.MasterStatus{
			ID: m.ID, Name: m.Name, Addr: r.l.m.addrOf(m.Member), Leader: self, Learner: m.Learner, Alive: up, Match: m.Match, Silent: m.Silent.Seconds(),
		})
	}
	switch {
	case voters > 2 && alive == voters/2+1:
		r.risk(topic{kind: wire.RiskMastersNoSpare}, atRisk, fmt.Sprintf("%d of %d masters are up: one more failure stops the cluster", alive, voters), "start the other masters")
	case voters == 1:
		r.risk(topic{kind: wire.RiskMastersCount}, warning, "there is only one master: if it fails, the cluster stops", r.addMastersAdvice("add two more masters", 2))
	case voters%2 == 0:
		r.risk(topic{kind: wire.RiskMastersCount}, warning, fmt.Sprintf("there are %d masters, which tolerate no more failures than %d would", voters, voters-1),
			r.addMastersAdvice("add a master to get an odd number", 1))
	}
}

func (r *report) pools() {
	groups := map[uint32]int{}
	for _, g := range r.v.Groups {
		groups[g.Pool]++
	}
	for _, p := range r.v.Pools {
		n := groups[p.ID]
		if n == 0 && len(r.v.Disks) > 0 {
			r.risk(topic{kind: wire.RiskPoolEmpty, subject: p.Name}, warning, fmt.Sprintf("pool %s has no placement groups yet", p.Name), "add disks that have the pool's labels, on enough nodes for its replicas")
		}
		r.s.Pools = append(r.s.Pools, wire.PoolStatus{
			ID: p.ID, Name: p.Name, Replicas: int(p.Replicas), WriteMin: int(p.WriteMin),
			Domain: p.Domain.String(), Labels: p.Labels, Groups: n, Repair: r.rules(p),
		})
		if p.Paused {
			r.risk(topic{kind: wire.RiskRepairPaused, subject: p.Name}, warning, fmt.Sprintf("repair of pool %s is paused: missing replicas are not recreated", p.Name), "to continue the repair: ashlar repair resume "+p.Name)
		}
	}
}

func (r *report) volumes(tx meta.Tx) error {
	list, err := namespace.Volumes(tx)
	if err != nil {
		return err
	}
	for _, v := range list {
		if pool, ok := ashlar.ImagePool(v.Name); ok {
			r.s.Images = append(r.s.Images, wire.ImagesStatus{
				Pool: pool, Count: document.Count(tx, ashlar.ImageDocument(pool, "")), Bytes: v.Bytes, Volume: uint32(v.ID),
			})
			continue
		}
		r.s.Volumes = append(r.s.Volumes, wire.VolumeStatus{
			ID: uint32(v.ID), Name: v.Name, Root: uint64(v.Root), Pool: v.PoolName, ChunkSize: v.Policy.ChunkSize,
			StripeWidth: int(v.Policy.StripeWidth), StripeUnit: v.Policy.StripeUnit, Inodes: v.Inodes, Bytes: v.Bytes,
			Snapshots: namespace.CountSnapshots(tx, v.ID),
		})
	}
	if err := r.trash(tx); err != nil {
		return err
	}
	deletions, err := namespace.Deletions(tx, 0, deletingShown)
	r.s.Deleting = uint64(len(deletions))
	r.s.Merging = uint64(namespace.CountMerges(tx, deletingShown))
	return err
}

func (r *report) sessions() {
	l, now := r.l, r.l.m.clk.Now()
	l.sessMu.Lock()
	defer l.sessMu.Unlock()
	for id, s := range l.sessions {
		r.s.Sessions = append(r.s.Sessions, wire.SessionState{
			ID: uint64(id), Name: s.name, Silent: now.Sub(s.renewed).Seconds(), Opens: l.opens.count(id), Release: s.release,
		})
		if s.losing {
			r.risk(topic{kind: wire.RiskClientLost, subject: s.name}, warning, fmt.Sprintf("the session of client %s has ended and is being fenced", s.name), "no action is needed: if the client still runs, it reconnects with a new session")
		}
	}
	slices.SortFunc(r.s.Sessions, func(a, b wire.SessionState) int { return int(int64(a.ID) - int64(b.ID)) })
}

// finish sorts the problems, worst first, and sums them up.
func (r *report) finish() {
	rank := func(p wire.Risk) int { return slices.Index(severities, p.Severity) }
	slices.SortStableFunc(r.s.Problems, func(a, b wire.Risk) int {
		if d := rank(a) - rank(b); d != 0 {
			return d
		}
		if a.What < b.What {
			return -1
		}
		return 1
	})
	r.s.Settled = r.s.Redundant && !slices.ContainsFunc(r.s.Problems, func(p wire.Risk) bool {
		return p.Severity != warning && !slices.Contains(layoutRisks, p.Kind)
	})
	r.s.Health = healthy
	if len(r.s.Problems) > 0 && r.s.Problems[0].Severity != warning {
		r.s.Health = r.s.Problems[0].Severity
	}
}
