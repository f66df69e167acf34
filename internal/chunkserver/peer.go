package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// progressWindow is how recently a member must have synced a chunk for its sync to count as progressing.
	progressWindow = 10 * time.Second
	// memberPatience limits the wait for one request to a replica, even if that replica
	// keeps making progress on other requests.
	memberPatience = 10 * time.Minute
)

// peer is another member of a replica's group, in one epoch. It sends requests to that member, and
// detects its failure.
type peer struct {
	t     *replica
	disk  ashlar.DiskID
	epoch ashlar.Epoch
}

func (t *replica) peer(d ashlar.DiskID, e ashlar.Epoch) peer { return peer{t, d, e} }

// job returns a context that ends with the epoch, or when the member's resync restarts.
func (p peer) job() context.Context { return p.t.job(p.disk, p.epoch) }

// addr returns the member's address in the current configuration.
func (p peer) addr() string { return p.t.memberOn(p.disk).Addr }

// request is call in the context of the member's job.
func (p peer) request(req, reply wire.Message) error { return p.call(p.job(), req, reply) }

// call sends a request, and waits for the reply as await does.
func (p peer) call(ctx context.Context, req, reply wire.Message) error {
	addr := p.addr()
	return p.await(ctx, func(ctx context.Context) error {
		return p.t.l.s.cfg.RPC.Call(ctx, addr, req, reply)
	})
}

// change sends a request that must not take effect late. If its outcome is unknown, change reports the
// member, and returns only when the job has ended.
func (p peer) change(req wire.Message) error {
	ctx := p.job()
	err := p.call(ctx, req, nil)
	switch ashlar.KindOf(err) {
	case ashlar.Unreachable, ashlar.Timeout, ashlar.Canceled:
		if !errors.Is(err, rpc.ErrNotSent) {
			p.fail(err)
			<-ctx.Done()
		}
	}
	return err
}

// await waits for a reply. It reports a member that cannot be reached, or that takes longer than
// memberSlow without making progress.
func (p peer) await(ctx context.Context, answer func(context.Context) error) error {
	cctx, cancel := context.WithTimeout(ctx, memberPatience)
	defer cancel()
	stop := p.t.l.s.clk.AfterFunc(memberTimeout, func() {
		p.probe(cctx)
		cancel()
	})
	err := answer(cctx)
	stop()
	if err == nil || ctx.Err() != nil {
		return err
	}
	if cctx.Err() != nil && ashlar.KindOf(err) == ashlar.Canceled {
		err = ashlar.E("request", ashlar.Timeout, fmt.Sprintf("disk %d", p.disk), fmt.Errorf("the replica has not answered for at least %v, and makes no progress", memberSlow))
	}
	if isSilence(err) {
		p.fail(err)
	}
	return err
}

func isSilence(err error) bool {
	return errors.Is(err, ashlar.Unreachable) || errors.Is(err, ashlar.Timeout)
}

// probe runs while a request is late. It reports the member if that is not alive. It returns when
// ctx ends, or when the request has timed out. A member before 0.9.0 never shows progress.
func (p peer) probe(ctx context.Context) {
	s := p.t.l.s
	ask := func(m wire.Message) error {
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		return s.cfg.RPC.Call(ctx, p.addr(), m, nil)
	}
	deadline := s.clk.Now().Add(memberSlow - memberTimeout)
	if err := ask(&wire.ReplicaCommit{Disk: p.disk, Group: p.t.group, Epoch: p.epoch}); ctx.Err() == nil && isSilence(err) {
		p.fail(err)
	}
	s.sleep(ctx, deadline.Sub(s.clk.Now()))
	for ctx.Err() == nil && ask(&wire.MemberProgress{Disk: p.disk, Group: p.t.group, Epoch: p.epoch}) == nil {
		s.sleep(ctx, memberTimeout)
	}
}

// handleMemberProgress tells a primary whether to continue waiting for this member.
func (s *Server) handleMemberProgress(_ context.Context, r *rpc.Request) (wire.Message, error) {
	m := r.Msg.(*wire.MemberProgress)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if !t.d.store.Syncing(m.Group, progressWindow) {
		return nil, ashlar.NotReady
	}
	return nil, nil
}

// fail passes a failure of the member to the state machine.
func (p peer) fail(err error) {
	t := p.t
	if isSilence(err) {
		t.l.silences.note(replicaKey{p.disk, t.group}, t.memberOn(p.disk).Incarnation, t.l.s.clk.Now())
	}
	t.step(nil, func(g *replication.Group) { g.Failed(p.disk, p.epoch, err) })
}

// reportFailure reports the member to the masters, and allows another report after a pause. A stopping
// server has canceled its own requests. It reports no member, or it would become the last in-sync replica.
func (p peer) reportFailure(cause error) {
	t, l := p.t, p.t.l
	if l.s.ctx.Err() != nil {
		return
	}
	l.s.log.Warn("a replica of a placement group failed; reporting it to the masters", "group", t.group, "epoch", p.epoch, "disk", p.disk, "err", cause)
	ctx := p.job()
	reason := cause.Error()
	if len(reason) > 1024 {
		reason = reason[:1024]
	}
	err := l.s.cfg.Leader.Call(ctx, &wire.ReportMember{
		Session: l.session, Group: t.group, Epoch: p.epoch, Disk: p.disk, Reason: reason,
	}, nil)
	if err != nil && l.lost(err) {
		return
	}
	l.s.sleep(ctx, 3*retryMax)
	if t.isClosing() { // a hung disk may delay the close, and the reports would then repeat without a pause
		return
	}
	// The masters keep the last in-sync replica. Damage must not stop its group, and a new epoch lets it serve again (I-17).
	if damaged := ashlar.KindOf(cause) == ashlar.Corrupt || errors.Is(cause, chunkstore.ErrStripeUnavailable); p.disk == t.d.number() && damaged && ctx.Err() == nil {
		_ = l.s.cfg.Leader.Call(ctx, &wire.RenewEpoch{Session: l.session, Group: t.group, Epoch: p.epoch}, nil) // the next report asks again
	}
	t.step(nil, func(g *replication.Group) { g.Reportable(p.disk, p.epoch) })
}

// detached is [replication.Group.Detached] for the member.
func (p peer) detached() bool {
	t := p.t
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sm.Detached(p.disk, p.epoch)
}

// chunks returns up to wire.ChunkListMax of the member's chunks, from a key on.
func (p peer) chunks(from wire.ChunkKey) ([]wire.ChunkKey, error) {
	var rep wire.ChunkKeysReply
	err := p.request(&wire.ChunkKeys{Disk: p.disk, Group: p.t.group, Epoch: p.epoch, From: from}, &rep)
	if errors.Is(err, ashlar.Unsupported) { // an older release cannot list them
		return nil, nil
	}
	return rep.Chunks, err
}

// extraChunks returns the chunks that the member has and this replica does not. After an error, the list is incomplete.
func (p peer) extraChunks() ([]wire.ChunkKey, error) {
	return p.chunksExcept(p.t.d.store.Has)
}

// chunksExcept returns the member's chunks for which omit is false. After an error, the list is incomplete.
func (p peer) chunksExcept(omit func(chunkstore.Key) bool) (out []wire.ChunkKey, err error) {
	for from := (wire.ChunkKey{}); ; from.Index++ {
		keys, err := p.chunks(from)
		if err != nil || len(keys) == 0 {
			return out, err
		}
		for _, k := range keys {
			if from = k; !omit(p.t.key(k)) {
				out = append(out, k)
			}
		}
	}
}
