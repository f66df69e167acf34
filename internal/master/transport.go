package master

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of the transport.
const (
	// peerQueueMax is the most packets that wait for one member; beyond it
	// they are dropped, and raft sends them again.
	peerQueueMax = 512
	// sendWait is how long a packet may wait for a connection.
	sendWait = time.Second
	// pieceMax is the size of a checkpoint's pieces, in bytes.
	pieceMax = 1 << 20
	// pieceWait is how long one piece may take.
	pieceWait = 30 * time.Second
	// pieceVerify is how long the receiver may take to verify one piece. It
	// verifies the whole checkpoint before it responds to wire.SnapshotEnd.
	pieceVerify = time.Second
)

// transport carries consensus over rpc: packets one-way, a checkpoint as a
// stream of pieces, each of which is answered.
type transport struct {
	m        *Master
	stream   atomic.Uint64
	receiver *receiver

	mu      sync.Mutex
	addrs   map[uint64]string
	stored  map[uint64]string // the addresses in the membership
	located map[uint64]string // where members have last responded; see Master.locate
	peers   map[uint64]*peer
	wg      sync.WaitGroup
}

type peer struct {
	id    uint64
	queue chan []byte
	busy  atomic.Bool // its goroutine is sending
}

var _ consensus.Transport = (*transport)(nil)

func newTransport(m *Master) *transport {
	t := &transport{m: m, addrs: map[uint64]string{}, stored: map[uint64]string{}, located: map[uint64]string{}, peers: map[uint64]*peer{}}
	t.receiver = newReceiver(m.ctx, m.acceptCheckpoint)
	t.stream.Store(uint64(m.clk.Wall()))
	return t
}

func (t *transport) setMembers(members []consensus.Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, mem := range members {
		if old := t.stored[mem.ID]; old != "" && old != mem.Addr {
			t.located[mem.ID] = mem.Addr
		}
		t.stored[mem.ID] = mem.Addr
		if addr := t.located[mem.ID]; addr != "" {
			t.addrs[mem.ID] = addr
			continue
		}
		t.addrs[mem.ID] = mem.Addr
		for _, p := range t.m.cfg.Masters {
			// Where a first member is now the configuration knows better; one
			// that took a first member's name was added with its own address.
			if p.Name == mem.Name && p.Addr != "" && mem.ID == memberID(t.m.cfg.Cluster, p.Name, 0) {
				t.addrs[mem.ID] = p.Addr
			}
		}
	}
}

func (t *transport) addr(id uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.addrs[id]
}

// setLocated sends the packets for a member to the address at which it has responded.
func (t *transport) setLocated(id uint64, addr string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.located[id], t.addrs[id] = addr, addr
}

// locatedAddr returns where a member has last responded, or "".
func (t *transport) locatedAddr(id uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.located[id]
}

func (t *transport) Send(to uint64, packet []byte) {
	t.mu.Lock()
	p := t.peers[to]
	if p == nil && t.m.ctx.Err() == nil {
		p = &peer{id: to, queue: make(chan []byte, peerQueueMax)}
		t.peers[to] = p
		t.wg.Go(func() { t.run(p) })
	}
	addr := t.addrs[to]
	t.mu.Unlock()
	if p == nil {
		return
	}
	if len(p.queue) == 0 && !p.busy.Load() && addr != "" && len(packet) <= wire.PayloadMax &&
		t.m.cfg.RPC.TrySend(addr, &wire.Raft{From: t.m.id.Load(), To: to, Data: packet}) {
		return // without a change of goroutines
	}
	select {
	case p.queue <- packet:
	default:
	}
}

func (t *transport) run(p *peer) {
	for {
		select {
		case <-t.m.ctx.Done():
			return
		case b := <-p.queue:
			p.busy.Store(true)
			t.send(p.id, b)
			p.busy.Store(false)
		}
	}
}

func (t *transport) send(to uint64, b []byte) {
	if len(b) > wire.PayloadMax {
		t.m.log.Error("cannot send a Raft packet because it exceeds the size limit", "bytes", len(b))
		return
	}
	addr := t.addr(to)
	if addr == "" {
		t.ask()
		if addr = t.addr(to); addr == "" {
			return
		}
	}
	ctx, cancel := context.WithTimeout(t.m.ctx, sendWait)
	defer cancel()
	if err := t.m.cfg.RPC.Send(ctx, addr, &wire.Raft{From: t.m.id.Load(), To: to, Data: b}); err != nil {
		t.m.log.Debug("cannot send a Raft packet to another master", "to", addr, "err", err)
		if n := t.m.node.Load(); n != nil {
			n.Unreachable(to)
		}
	}
}

// ask learns addresses from the known masters: a member that has just
// joined has no membership yet to find them in.
func (t *transport) ask() {
	replies := askEach(t.m.ctx, t.m.cfg.knownAddrs(true), t.m.cfg.askLeader)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range replies {
		if r == nil {
			continue
		}
		for _, a := range r.Masters {
			if t.addrs[uint64(a.ID)] == "" {
				t.addrs[uint64(a.ID)] = a.Addr
			}
		}
	}
}

func (t *transport) SendCheckpoint(ctx context.Context, to uint64, r io.Reader) error {
	return t.sendStream(ctx, &wire.SnapshotBegin{To: to, Stream: t.stream.Add(1)}, r)
}

// sendStream sends the transfer that begin announces.
func (t *transport) sendStream(ctx context.Context, begin *wire.SnapshotBegin, r io.Reader) error {
	begin.From = t.m.id.Load()
	addr, id := t.addr(begin.To), begin.Stream
	if addr == "" {
		return ashlar.E("send checkpoint", ashlar.Unreachable, "", errors.New("cannot send a Raft packet, because the address of the receiving master is unknown"))
	}
	call := func(m wire.Message, wait time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return t.m.cfg.RPC.Call(ctx, addr, m, &wire.Empty{})
	}
	if err := call(begin, pieceWait); err != nil {
		return err
	}
	buf := make([]byte, pieceMax)
	for off := uint64(0); ; {
		n, err := io.ReadFull(r, buf)
		if n > 0 {
			if err := call(&wire.SnapshotData{Stream: id, Off: off, Data: buf[:n]}, pieceWait); err != nil {
				return err
			}
			off += uint64(n)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return call(&wire.SnapshotEnd{Stream: id}, pieceWait+time.Duration(off/pieceMax)*pieceVerify)
		case err != nil:
			return err
		}
	}
}

// raft receives a packet.
func (m *Master) raft(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.Raft)
	if n := m.node.Load(); n != nil && q.To == m.id.Load() {
		if err := n.Receive(q.From, q.Data); err != nil {
			m.log.Debug("cannot process a Raft packet from another master", "from", r.Peer.Name, "err", err)
		}
	}
	return &wire.Empty{}, nil
}

// acceptCheckpoint accepts the checkpoints that a leader's raft sends to this member.
func (m *Master) acceptCheckpoint(q *wire.SnapshotBegin) func(io.Reader) error {
	n, from := m.node.Load(), q.From
	if n == nil || q.To != m.id.Load() || string(q.Meta) == requestedMeta {
		return nil
	}
	return func(r io.Reader) error { return n.ReceiveCheckpoint(m.ctx, from, r) }
}

func (m *Master) receiveCheckpoint(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return m.trans.receiver.receive(ctx, r)
}

// close ends all transfers; the master's context is over.
func (t *transport) close() {
	t.receiver.close()
	t.wg.Wait()
}
