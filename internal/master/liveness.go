package master

import (
	"context"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// proveTogether is how long a proven death waits for the notices of other processes whose
	// connections have just ended, so that processes that were killed together are taken out together.
	proveTogether = 100 * time.Millisecond
	// provePoll is how often the leader looks for those notices.
	provePoll = time.Millisecond
	// disconnectedMax is how many processes without a connection are remembered.
	disconnectedMax = 1024
)

// livenessTable knows the processes of the cluster's nodes, and which of them are proven dead.
// A follower keeps it too, because it may lead after the leader's process has died.
// See "Proof of death" in docs/internals/protocol/cluster.md.
type livenessTable struct {
	m  *Master
	wg sync.WaitGroup

	mu     sync.Mutex
	closed bool
	by     map[ashlar.Incarnation]*process
	ended  []ashlar.Incarnation // oldest first
}

// process is one process of the cluster, from its first liveness connection.
type process struct {
	id           ashlar.Incarnation
	name         string
	last         wire.AnnounceProcess
	open         int        // liveness connections
	disconnected clock.Time // when the last of them ended
	dead         bool       // its death notice has arrived
}

func newLivenessTable(m *Master) *livenessTable {
	return &livenessTable{m: m, by: map[ashlar.Incarnation]*process{}}
}

// acceptLiveness takes a liveness connection.
func (m *Master) acceptLiveness(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := *r.Msg.(*wire.AnnounceProcess)
	if m.cfg.NoProofOfDeath || q.Digest == [len(q.Digest)]byte{} || r.Peer.Local || r.Peer.Incarnation == 0 {
		return &wire.Empty{}, nil
	}
	m.liveness.take(r.Peer, &q, r.Conn)
	if n := m.node.Load(); n != nil && q.Member != 0 && q.Starts > 0 {
		// Its log is locked: the lives before are over.
		n.MemberStarted(uint64(q.Member), q.Starts)
	}
	return &wire.Empty{}, nil
}

func (w *livenessTable) take(peer *rpc.Peer, q *wire.AnnounceProcess, conn *rpc.ServerConn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	p := w.by[peer.Incarnation]
	if p == nil {
		p = &process{id: peer.Incarnation, name: peer.Name}
		w.by[p.id] = p
	}
	p.last = *q
	p.open++
	w.wg.Go(func() {
		select {
		case <-conn.Closed():
			w.disconnect(p)
		case <-w.m.ctx.Done():
			conn.Close() // so that the next master of this process is told of the other one
		}
	})
}

// disconnect records the end of a liveness connection. That proves nothing, because an attacker on
// the network can forge a FIN or a reset.
func (w *livenessTable) disconnect(p *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.open--; p.open > 0 {
		return
	}
	p.disconnected = w.m.clk.Now()
	w.ended = append(w.ended, p.id)
	for len(w.ended) > disconnectedMax {
		if old := w.by[w.ended[0]]; old != nil && old.open == 0 {
			delete(w.by, old.id)
		}
		w.ended = w.ended[1:]
	}
}

// verify takes a process for dead if the notice matches the digest that the process announced (I-6).
// The notice comes from an unauthenticated connection.
func (w *livenessTable) verify(notice *wire.DeathNotice) {
	digest := notice.Digest()
	w.mu.Lock()
	p := w.by[notice.Process]
	if w.closed || p == nil || p.dead || p.last.Digest != digest {
		w.mu.Unlock()
		return
	}
	p.dead = true
	last := p.last
	w.mu.Unlock()
	w.m.log.Warn("the process of a node has exited", "peer", p.name, "addr", last.Addr, "process", p.id)
	if n := w.m.node.Load(); n != nil && last.Member != 0 {
		n.LeaderIsDead(uint64(last.Member), last.Starts)
	}
	if l := w.m.core.Load(); l != nil {
		l.wakeups.Failure.Notify()
	}
}

// isDead tells whether a process is proven dead.
func (w *livenessTable) isDead(id ashlar.Incarnation) bool {
	if id == 0 {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.by[id]
	return p != nil && p.dead
}

// undecided reports whether a death notice may be on its way, because a connection has just ended.
func (w *livenessTable) undecided() bool {
	now := w.m.clk.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.by {
		if p.open == 0 && !p.dead && now.Sub(p.disconnected) < proveTogether {
			return true
		}
	}
	return false
}

// close ends it; the master's context is over.
func (w *livenessTable) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.wg.Wait()
}

// awaitOthers waits, briefly, while other deaths are being proven.
func (l *leaderCore) awaitOthers() {
	end := l.m.clk.Now().Add(proveTogether)
	for l.m.liveness.undecided() && l.m.clk.Now().Before(end) && l.ctx.Err() == nil {
		t := timeout(l.m.clk, provePoll)
		select {
		case <-t.c:
		case <-l.ctx.Done():
			t.stop()
		}
	}
}
