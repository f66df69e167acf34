package master

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file rebuilds a stopped master from a checkpoint of another. See
// docs/internals/protocol/recovery.md for why that is safe.

const (
	// incomingDir holds the checkpoint until it replaces the store.
	incomingDir = "incoming.tmp"
	// requestedMeta in wire.SnapshotBegin marks a checkpoint that a stopped master has requested.
	requestedMeta = "requested"
)

// errNoDonor says that a rebuild failed before any data was transferred.
var errNoDonor = errors.New("cannot rebuild this master, because no other master can send a metadata checkpoint")

func needsRepair(cause error) bool {
	return errors.Is(cause, consensus.ErrLogLost) || errors.Is(cause, consensus.ErrStateLost) || errors.Is(cause, errStoreDamaged)
}

// rebuild replaces the store, and the log if that is lost. It changes neither
// before it has a verified checkpoint.
func (r *Role) rebuild(cause error) error {
	c := &r.cfg
	log := c.consensusConfig()
	q := &wire.RequestCheckpoint{Name: c.Name, LostLog: errors.Is(cause, consensus.ErrLogLost)}
	if !q.LostLog {
		hasLog, err := consensus.HasLog(c.FS, log.Dir)
		if hasLog {
			q.MinIndex, err = consensus.LogStart(c.FS, log.Dir)
		}
		if q.LostLog = errors.Is(err, consensus.ErrLogLost) || err == nil && !hasLog; err != nil && !q.LostLog {
			return err
		}
	}
	dir := path.Join(c.Dir, incomingDir)
	defer func() { _ = c.FS.RemoveAll(dir) }() // otherwise the next rebuild does
	cp, err := r.fetchFromAny(q, dir)
	if err != nil {
		return err
	}
	replaceStore := func() error { return kv.Replace(c.storeOptions(), dir) }
	if !q.LostLog {
		if err := cp.KeepLog(log); err != nil {
			return err
		}
		return replaceStore()
	}
	err = cp.ReplaceLog(log, func() error {
		if err := c.writeIdentity(&identity{ID: cp.Member}); err != nil {
			return err
		}
		return replaceStore()
	})
	if err == nil {
		c.recovery.setLogIncomplete(false)
	}
	return err
}

// fetchFromAny tries each intact master in turn.
func (r *Role) fetchFromAny(q *wire.RequestCheckpoint, dir string) (*consensus.Checkpoint, error) {
	c := &r.cfg
	for _, reply := range askEach(r.ctx, c.knownAddrs(true), c.askLeader) {
		if reply != nil { // the leader may be a master that was added later
			c.recovery.addContact(reply.Leader, true)
		}
	}
	addrs := c.knownAddrs(true)
	var failures []error
	transferred := false
	for i, st := range askEach(r.ctx, addrs, c.masterState) {
		if !canDonate(st) {
			continue
		}
		cp, began, err := r.fetch(addrs[i], q, dir)
		if err == nil {
			return cp, nil
		}
		transferred = transferred || began
		failures = append(failures, fmt.Errorf("%s: %w", addrs[i], err))
	}
	if !transferred {
		failures = append([]error{errNoDonor}, failures...)
	}
	return nil, errors.Join(failures...)
}

// fetch receives a checkpoint from one master into dir and verifies it. began
// tells whether that master began to send.
func (r *Role) fetch(addr string, q *wire.RequestCheckpoint, dir string) (cp *consensus.Checkpoint, began bool, err error) {
	c := &r.cfg
	if err := c.FS.RemoveAll(dir); err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	request := *q
	request.Stream = uint64(c.Clock.Now())<<1 | 1
	in := newReceiver(ctx, func(begin *wire.SnapshotBegin) func(io.Reader) error {
		if begin.Stream != request.Stream || string(begin.Meta) != requestedMeta {
			return nil
		}
		return func(stream io.Reader) (err error) {
			began = true
			cp, err = consensus.ImportCheckpoint(c.FS, dir, c.Cluster, stream)
			return err
		}
	})
	r.receiver.Store(in)
	in.wg.Go(func() { // a transfer has no time limit, but its sender must stay responsive
		for failed := 0; failed < donorProbes && clock.Sleep(ctx, c.Clock, joinAsk); {
			if failed++; askEach(ctx, []string{addr}, c.masterState)[0] != nil {
				failed = 0
			}
		}
		cancel()
	})
	err = c.RPC.Call(ctx, addr, &request, &wire.Empty{})
	r.receiver.Store(nil)
	cancel()
	in.close()
	if cp == nil {
		return nil, began, errors.Join(err, errors.New("the other master did not send a metadata checkpoint"))
	}
	return cp, true, kv.Verify(c.storeOptions(), dir)
}

// donorProbes is how many probes in a row a sender may leave unanswered.
const donorProbes = 5

// sendRequested serves wire.RequestCheckpoint.
func (m *Master) sendRequested(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	q := r.Msg.(*wire.RequestCheckpoint)
	node := m.node.Load()
	if node == nil || m.store.Applied() < q.MinIndex {
		return nil, ashlar.E("send checkpoint", ashlar.NotReady, "", errors.New("the metadata on this master is not recent enough to rebuild another master from it"))
	}
	mem, ok := m.memberNamed(q.Name)
	if !ok || mem.ID == m.id.Load() {
		return nil, ashlar.E("send checkpoint", ashlar.NotExist, q.Name, errors.New("the node is not one of the masters; add it with `ashlar node add`"))
	}
	if !m.track() {
		return nil, m.notLeader()
	}
	defer m.wg.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	if q.LostLog {
		if err := m.commitWithout(ctx, mem); err != nil {
			return nil, err
		}
	}
	m.log.Info("sending a metadata checkpoint to rebuild another master", "to", q.Name, "lost_log", q.LostLog)
	return &wire.Empty{}, node.ExportCheckpoint(ctx, mem.ID, func(stream io.Reader) error {
		return m.trans.sendStream(ctx, &wire.SnapshotBegin{To: mem.ID, Stream: q.Stream, Meta: []byte(requestedMeta)}, stream)
	})
}

// track adds a request that uses the store to m.wg, unless the master has stopped.
func (m *Master) track() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return false
	}
	m.wg.Add(1)
	return true
}

// commitWithout commits an entry that a stopped member cannot have
// acknowledged. Afterwards its forgotten votes and acknowledgements are void (I-1).
func (m *Master) commitWithout(ctx context.Context, stopped consensus.Member) error {
	members := *m.members.Load()
	if len(members) == 2 && !members[0].Learner && !members[1].Learner {
		return nil // every vote and every commit has needed this master, too
	}
	l, err := m.leader()
	if err != nil {
		return err
	}
	return l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		k, rec := key.Master(ashlar.MemberID(stopped.ID)), &masterRecord{Name: stopped.Name, Vote: !stopped.Learner}
		if _, err := key.Load(tx, k, rec); err != nil {
			return "", err
		}
		rec.Started = true
		key.Store(tx, k, rec)
		return "rebuild master " + stopped.Name, l.masterEvent(tx, nil, stopped.Name, "has lost its log and is being rebuilt")
	})
}
