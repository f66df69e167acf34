package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// renewRefusedFor is how long a replica waits for the new epoch that a refused renewal implies.
const renewRefusedFor = 3 * time.Second

// errRenewalRefused ends an incarnation.
var errRenewalRefused = errors.New("the chunkserver is registering again to restore missing chunk files, because the leader runs an older release")

// peerSync protects the remaining copies of missing files until their repair. A replica that loses power
// may have missed a sync, and without content digests nothing proves its copy. So the other replicas sync
// the group in an epoch after the files' last change, and this disk records that epoch (I-16).
type peerSync struct {
	wanted  atomic.Uint64 // the lowest sufficient epoch, or 0 if no sync is needed
	running atomic.Bool
}

// request is called when the audit has found missing files.
func (s *peerSync) request(t *replica) {
	if chunkstore.StoresDigests(t.d.store) {
		return
	}
	var wanted ashlar.Epoch
	for _, k := range t.d.store.Incomplete(t.group) {
		wanted = max(wanted, cmp.Or(t.d.store.ContentEpoch(t.key(k)), t.before)+1)
	}
	s.wanted.Store(uint64(wanted))
	s.poll(t)
}

// poll starts the next step, if there is one.
func (s *peerSync) poll(t *replica) {
	wanted := s.wanted.Load()
	if wanted == 0 || !s.running.CompareAndSwap(false, true) {
		return
	}
	t.l.spawn(func() {
		defer s.running.Store(false)
		e, store := t.epoch(), t.d.store
		ctx, peers := t.localJob(e), t.peers(e)
		switch {
		case ctx.Err() != nil: // the epoch has ended
			return
		case len(peers) == 0, uint64(chunkstore.SyncedEpoch(store, t.group)) >= wanted, len(store.Incomplete(t.group)) == 0:
		case uint64(e) < wanted:
			endEpoch(ctx, t, e)
			return
		case syncPeers(ctx, t, peers, e) != nil, chunkstore.SetSyncedEpoch(store, t.group, e) != nil:
			return
		}
		s.wanted.CompareAndSwap(wanted, 0)
	})
}

// endEpoch asks for the end of an epoch, which cancels ctx. After an error, the next step asks again.
//
// An older leader renews only the epoch of a complete group, and only for its primary. The chunkserver then
// registers again, as that release did. This replica leaves the in-sync set, so the remaining copy is current.
func endEpoch(ctx context.Context, t *replica, e ashlar.Epoch) {
	l := t.l
	err := l.s.cfg.Leader.Call(ctx, &wire.RenewEpoch{Session: l.session, Group: t.group, Epoch: e}, nil)
	if !errors.Is(err, ashlar.WrongEpoch) && !errors.Is(err, ashlar.Unsupported) {
		l.s.sleep(ctx, retryMax)
	} else if clock.Sleep(ctx, l.s.clk, renewRefusedFor) {
		l.cancel(errRenewalRefused)
	}
}

// syncPeers makes the writes of all epochs before e durable on some replicas.
func syncPeers(ctx context.Context, t *replica, peers []ashlar.DiskID, e ashlar.Epoch) error {
	for _, d := range peers {
		q := &wire.SyncCopies{Attempt: wire.Attempt{Disk: d, Group: t.group, Epoch: e}}
		for syncs := uint32(0); syncs < 2; { // the first may have begun in an earlier epoch
			var reply wire.StepReply
			if err := t.l.s.cfg.RPC.Call(ctx, t.memberOn(d).Addr, q, &reply); err != nil {
				return err
			}
			syncs += reply.Done
		}
	}
	return nil
}
