package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// progressWindow is how recently a member must have synced a chunk for its sync to count as progressing.
	progressWindow = 10 * time.Second
	// memberPatience is the longest wait for a member that makes progress. The progress may be that of
	// other requests.
	memberPatience = 10 * time.Minute
)

// call makes a request of a member, patiently.
func (t *replica) call(ctx context.Context, d ashlar.DiskID, e ashlar.Epoch, req, reply wire.Message) error {
	addr := t.addr(d)
	return t.patiently(ctx, d, e, func(ctx context.Context) error {
		return t.l.s.cfg.RPC.Call(ctx, addr, req, reply)
	})
}

// patiently waits for an answer of a member. It reports a member that cannot be reached, or that takes
// longer than memberSlow without making progress.
func (t *replica) patiently(ctx context.Context, d ashlar.DiskID, e ashlar.Epoch, answer func(context.Context) error) error {
	cctx, cancel := context.WithTimeout(ctx, memberPatience)
	defer cancel()
	stop := t.l.s.clk.AfterFunc(memberTimeout, func() {
		t.watchMember(cctx, d, e)
		cancel()
	})
	err := answer(cctx)
	stop()
	if err == nil || ctx.Err() != nil {
		return err
	}
	if cctx.Err() != nil && ashlar.KindOf(err) == ashlar.Canceled {
		err = ashlar.E("request", ashlar.Timeout, fmt.Sprintf("disk %d", d), fmt.Errorf("the replica has not answered for at least %v, and makes no progress", memberSlow))
	}
	if isSilence(err) {
		t.failed(d, e, err)
	}
	return err
}

func isSilence(err error) bool {
	return errors.Is(err, ashlar.Unreachable) || errors.Is(err, ashlar.Timeout)
}

// watchMember runs while a request is late. It reports the member if that is not alive. It returns when
// ctx ends, or when the request is to be given up. A member before 0.9.0 never shows progress.
func (t *replica) watchMember(ctx context.Context, d ashlar.DiskID, e ashlar.Epoch) {
	s := t.l.s
	ask := func(m wire.Message) error {
		ctx, cancel := context.WithTimeout(ctx, memberTimeout)
		defer cancel()
		return s.cfg.RPC.Call(ctx, t.addr(d), m, nil)
	}
	deadline := s.clk.Now().Add(memberSlow - memberTimeout)
	if err := ask(&wire.ReplicaCommit{Disk: d, Group: t.group, Epoch: e}); ctx.Err() == nil && isSilence(err) {
		t.failed(d, e, err)
	}
	s.sleep(ctx, deadline.Sub(s.clk.Now()))
	for ctx.Err() == nil && ask(&wire.MemberProgress{Disk: d, Group: t.group, Epoch: e}) == nil {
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
