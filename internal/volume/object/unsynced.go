package object

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// ErrUnsyncedLost is in the error of a sync if earlier writes may be lost. It is reported once.
var ErrUnsyncedLost = errors.New("every up-to-date replica lost power or had a disk error, so writes that were not synced may be lost")

// Unsynced tracks the writes to one object that no sync has covered. The zero value is ready to
// use, and a nil pointer tracks nothing.
type Unsynced struct {
	mu     sync.Mutex
	groups []unsyncedGroup
}

type unsyncedGroup struct {
	id     ashlar.PGID
	epoch  ashlar.Epoch // of the oldest unsynced write; 0 if there is none
	writes uint64
}

// group returns the entry of a group. u.mu must be held.
func (u *Unsynced) group(id ashlar.PGID) *unsyncedGroup {
	i := slices.IndexFunc(u.groups, func(g unsyncedGroup) bool { return g.id == id })
	if i < 0 {
		i, u.groups = len(u.groups), append(u.groups, unsyncedGroup{id: id})
	}
	return &u.groups[i]
}

// wrote notes an acknowledged write that was sent in an epoch.
func (u *Unsynced) wrote(id ashlar.PGID, epoch ashlar.Epoch) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	g := u.group(id)
	if g.writes++; g.epoch == 0 || epoch < g.epoch {
		g.epoch = epoch
	}
}

// before returns the state of a group before it is synced.
func (u *Unsynced) before(id ashlar.PGID) unsyncedGroup {
	if u == nil {
		return unsyncedGroup{id: id}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return *u.group(id)
}

// synced notes that the writes of was have been synced in an epoch, or reported as lost.
func (u *Unsynced) synced(was unsyncedGroup, epoch ashlar.Epoch) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch g := u.group(was.id); {
	case g.writes == was.writes:
		g.epoch = 0
	case g.epoch == was.epoch: // there are later writes, and losses up to now are accounted for
		g.epoch = epoch
	}
}

// syncGroup syncs an object in one group. If the group has changed since the oldest unsynced
// write, it asks whether that write can have been lost.
func (s *Store) syncGroup(ctx context.Context, ref *Ref, was unsyncedGroup, sent rpc.SyncBatches[wire.Address]) error {
	id := was.id
	r := &syncRequest{store: s, ref: ref, sent: sent}
	if err := s.run(ctx, ref, id, r); err != nil || was.epoch == 0 {
		return err
	}
	var loss ashlar.Epoch
	if was.epoch < r.epoch {
		var err error
		if loss, err = s.LastLoss(ctx, id); err != nil {
			return err
		}
	}
	ref.Unsynced.synced(was, r.epoch)
	if was.epoch < loss {
		return ashlar.E("sync", ashlar.IO, fmt.Sprintf("pg %d", id), ErrUnsyncedLost)
	}
	return nil
}

// LastLoss returns the epoch in which a group resumed after it had last lost unsynced writes, or 0.
func (s *Store) LastLoss(ctx context.Context, id ashlar.PGID) (ashlar.Epoch, error) {
	q := &lossRequest{store: s}
	err := s.run(ctx, new(Ref), id, q)
	return q.reply.Epoch, err
}

type lossRequest struct {
	store *Store
	reply wire.LastLossReply
}

func (r *lossRequest) prepare(ctx context.Context, k *known) (wire.Message, wire.Message, error) {
	session, _, err := r.store.masters.WaitSession(ctx)
	if err != nil {
		return nil, nil, err
	}
	return &wire.LastLoss{Session: session, Group: k.group.ID, Epoch: k.group.Epoch}, &r.reply, nil
}

func (r *lossRequest) failed(error) {}
func (r *lossRequest) done() error  { return nil }
