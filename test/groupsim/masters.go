package groupsim

import (
	"context"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
)

// masters models the placement of one group, as docs/internals/protocol/cluster.md describes it.
type masters struct {
	*sim
	group ashlar.Group
	// former is the last configuration of the previous primary. Some clients still try it.
	former ashlar.Group
	// upToDate has the replicas outside the in-sync set that have missed no change.
	upToDate []ashlar.DiskID
	// leaving has the replicas that new ones replace, and replaced those that have left but still have their data.
	leaving, replaced []ashlar.DiskID
	// asking is the disks that a request of the masters is waiting for.
	asking map[ashlar.DiskID]bool
	// stuck is since when only an administrator can help, or 0.
	stuck time.Duration
}

func without(disks []ashlar.DiskID, d ashlar.DiskID) []ashlar.DiskID {
	return slices.DeleteFunc(slices.Clone(disks), func(other ashlar.DiskID) bool { return other == d })
}

func (m *masters) state(n *node) ashlar.MemberState {
	if i := m.group.Index(n.id); i >= 0 {
		return m.group.Members[i].State
	}
	return 0
}

func (m *masters) members(state ashlar.MemberState) (nodes []*node) {
	for _, member := range m.group.Members {
		if state == 0 || member.State == state {
			nodes = append(nodes, m.nodes[member.Disk-1])
		}
	}
	return nodes
}

func (m *masters) primary() *node { return m.members(ashlar.InSync)[0] }

// set moves a replica to the end of the group with a state, or removes it if that is 0. It starts a new epoch.
func (m *masters) set(n *node, state ashlar.MemberState) {
	if p := m.group.Primary(); p >= 0 && m.group.Members[p].Disk == n.id {
		m.former = m.group
	}
	m.group.Members = slices.DeleteFunc(slices.Clone(m.group.Members), func(member ashlar.Member) bool { return member.Disk == n.id })
	if state != 0 {
		m.group.Members = append(m.group.Members, ashlar.Member{Disk: n.id, State: state})
	}
	if state == 0 || state == ashlar.InSync {
		m.upToDate = without(m.upToDate, n.id)
	}
	m.renew()
}

func (m *masters) renew() {
	m.group.Epoch++
	m.disturbed++
	m.after(0, m.publish)
}

// publish sends the configuration to the nodes that lack it.
func (m *masters) publish() {
	for _, n := range m.nodes {
		if p, group := n.proc, m.group; p != nil && p.registered && !m.isolated(n) && n.sent != group.Epoch && !m.refused(n) {
			if n.sent = group.Epoch; n == m.primary() {
				m.logf("epoch %d: %v", group.Epoch, group.Members)
			}
			m.after(m.latency(), func() {
				if !p.dead {
					p.replica.Configure(group)
				}
			})
		}
	}
}

func (m *masters) refused(n *node) bool { return n.suspect && m.state(n) == ashlar.InSync }

func (m *masters) serving(n *node) bool {
	return n.proc != nil && n.proc.registered && !m.isolated(n) && !m.refused(n)
}

func (m *masters) othersServe(n *node) bool {
	return slices.ContainsFunc(m.members(ashlar.InSync), func(other *node) bool { return other != n && m.serving(other) })
}

// leased reports whether a replica may believe that it serves.
func (m *masters) leased(n *node) bool {
	return n.proc != nil && n.proc.Lease() == nil && !m.refused(n)
}

// leave takes a replica out of the in-sync set, if another one serves.
func (m *masters) leave(n *node) bool {
	if !m.othersServe(n) {
		return false
	}
	if m.set(n, ashlar.Offline); !n.suspect {
		m.upToDate = append(without(m.upToDate, n.id), n.id)
	}
	n.rejoin = m.now + m.upTo(100*time.Millisecond)
	return true
}

// promote makes a replica the only one in sync.
func (m *masters) promote(n *node) {
	for _, other := range m.members(ashlar.InSync) {
		m.set(other, ashlar.Offline)
	}
	m.set(n, ashlar.InSync)
}

// tick does what the masters do in the background.
func (m *masters) tick() {
	for _, n := range m.nodes {
		m.watch(n)
	}
	if !slices.ContainsFunc(m.members(ashlar.InSync), m.leased) {
		m.findReplacement()
	} else {
		m.stuck = 0
		m.repair()
	}
	m.publish()
	m.after(time.Millisecond+m.upTo(m.knobs.tick), m.tick)
}

// watch registers a node, or takes it out of service.
func (m *masters) watch(n *node) {
	p := n.proc
	if p != nil && p.Lease() != nil {
		p.registered = false
	}
	if p != nil && !p.registered && !m.isolated(n) {
		m.register(n)
	}
	switch state, up := m.state(n), p != nil && p.registered; {
	case state == ashlar.InSync && (!up || n.suspect):
		m.leave(n)
	case state == ashlar.Syncing && !up:
		m.set(n, ashlar.Offline)
	case state == ashlar.Offline && n.gone:
		m.set(n, 0)
	case state == ashlar.Offline && up && m.now >= n.rejoin:
		m.set(n, ashlar.Syncing)
	}
}

func (m *masters) register(n *node) {
	if n.suspect {
		m.upToDate = without(m.upToDate, n.id)
	}
	switch state := m.state(n); {
	case state == ashlar.Syncing && !n.suspect:
	case state != ashlar.InSync || n.suspect:
		m.renew()
	case m.knobs.keepRestarted && m.othersServe(n):
		m.renew()
	case m.leave(n):
	case slices.ContainsFunc(m.members(ashlar.InSync), m.leased):
		return // until that lease is renewed or has expired
	default:
		m.promote(n)
	}
	if n.proc.registered, n.sent = true, 0; !m.refused(n) {
		n.proc.replica.Configure(m.group)
	}
}

// findReplacement lets an up-to-date replica take over. If none can and no in-sync replica will return, an administrator accepts a loss.
func (m *masters) findReplacement() {
	for _, d := range m.upToDate {
		if n, epoch := m.nodes[d-1], m.group.Epoch; m.serving(n) {
			m.ask(n, func(p *process) error { return p.replica.Confirm() }, func() {
				if m.group.Epoch == epoch && slices.Contains(m.upToDate, d) && !slices.ContainsFunc(m.members(ashlar.InSync), m.leased) {
					m.counts.Confirmed++
					m.promote(n)
				}
			})
		}
	}
	switch {
	case slices.ContainsFunc(m.members(ashlar.InSync), func(n *node) bool { return !n.gone && !n.suspect }):
		m.stuck = 0
	case m.stuck == 0:
		m.stuck = m.now
	case m.now > m.stuck+2*callTimeout && m.knobs.accept:
		m.accept(m.rng.IntN(8))
	}
}

// accept makes one of the running replicas the only one in sync, although it may lack changes.
func (m *masters) accept(choice int) {
	running := slices.DeleteFunc(m.members(0), func(n *node) bool { return n.proc == nil || !n.proc.registered })
	if !slices.ContainsFunc(m.members(0), func(n *node) bool { return !n.gone }) {
		m.set(m.addNode(), ashlar.Offline)
	}
	if len(running) > 0 && !slices.ContainsFunc(m.members(ashlar.InSync), m.leased) {
		m.force(running[choice%len(running)])
	}
}

// force restarts a replica as the only one in sync, after accepting its loss.
func (m *masters) force(n *node) {
	m.logf("an administrator accepts disk %d", n.id)
	m.stop(n)
	if m.start(n); n.proc == nil {
		return
	}
	if err := n.proc.replica.Accept(); err != nil {
		m.fail("accept disk %d: %v", n.id, err)
	}
	n.suspect, n.unclean, m.upToDate, m.stuck = false, true, nil, 0
	m.promote(n)
	m.accepted()
}

// ask sends a request to a node unless one is in progress, and calls then if it succeeds.
func (m *masters) ask(n *node, request func(*process) error, then func()) {
	if m.asking[n.id] {
		return
	}
	m.asking[n.id] = true
	m.world.Go(func() {
		defer delete(m.asking, n.id)
		if m.call(context.Background(), nil, n, request) == nil {
			m.after(0, then)
		}
		m.sleep(50 * time.Millisecond)
	})
}

// repair adds and drops replicas.
func (m *masters) repair() {
	m.leaving = slices.DeleteFunc(m.leaving, func(d ashlar.DiskID) bool { return m.group.Index(d) < 0 })
	if len(m.group.Members)-len(m.leaving) < m.knobs.replicas {
		m.set(m.addNode(), ashlar.Offline)
	}
	if len(m.leaving) > 0 {
		n := m.nodes[m.leaving[0]-1]
		staying := slices.DeleteFunc(m.members(ashlar.InSync), func(other *node) bool { return slices.Contains(m.leaving, other.id) || !m.serving(other) })
		if n == m.primary() && len(staying) > 0 {
			m.yield()
		} else if len(staying) >= m.knobs.replicas {
			m.set(n, 0)
			m.replaced = append(slices.Clone(m.replaced), n.id)
		}
	}
	if m.replaced = slices.DeleteFunc(slices.Clone(m.replaced), func(d ashlar.DiskID) bool { return m.nodes[d-1].gone }); len(m.replaced) > 0 {
		m.deleteReplaced(m.nodes[m.replaced[0]-1])
	}
}

// deleteReplaced has the primary search a replaced disk, which then deletes its replica.
func (m *masters) deleteReplaced(n *node) {
	epoch := m.group.Epoch
	m.ask(m.primary(), func(p *process) error {
		return n.search.poll(p, func() error {
			disturbed := m.disturbed
			err := p.replica.Search(epoch, n.id)
			if err == nil && m.disturbed == disturbed {
				m.checkUnneeded(p, n)
			}
			return err
		})
	}, func() {
		m.stop(n)
		n.gone = true
	})
}

// yield passes the primary's role to the next replica.
func (m *masters) yield() {
	n, epoch := m.primary(), m.group.Epoch
	if m.asking[n.id] {
		return
	}
	m.ask(n, func(p *process) error {
		// Without a reply, the masters raise the epoch.
		defer m.after(callTimeout, func() {
			if m.group.Epoch == epoch {
				m.renew()
			}
		})
		return p.replica.Yield(epoch)
	}, func() {
		if m.group.Epoch == epoch && m.othersServe(n) {
			m.set(n, ashlar.InSync)
		}
	})
}

func (m *masters) report(r replica.Report) error {
	m.logf("report %+v", r)
	if r.Epoch != m.group.Epoch {
		return ashlar.WrongEpoch
	}
	switch r.Kind {
	case replica.Failed:
		if n := m.nodes[r.Disk-1]; m.state(n) == ashlar.Syncing {
			m.set(n, ashlar.Offline)
		} else if m.state(n) == ashlar.InSync {
			m.leave(n)
		}
	case replica.Synced:
		n := m.nodes[r.Disk-1]
		// A disk that has changed since its last registration is not the one that has joined.
		n.suspect = n.suspect && (n.proc == nil || !n.proc.registered)
		m.counts.Resyncs++
		m.set(n, ashlar.InSync)
	case replica.Changed:
		m.upToDate = nil
	case replica.Renew:
		m.renew()
	}
	return nil
}

// rollBack restores the masters while only one disk is present, so that later epochs can repeat.
func (m *masters) rollBack(n *node) {
	if m.state(n) == 0 || n.gone {
		return
	}
	for _, other := range m.nodes {
		m.stop(other)
	}
	m.force(n)
	if m.endSessions(); n.proc != nil {
		m.group.Epoch = n.joined + 1
		m.counts.Rollbacks++
	}
	for _, other := range m.nodes {
		m.after(m.upTo(time.Second), func() { m.start(other) })
	}
}
