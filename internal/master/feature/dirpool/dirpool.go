// Package dirpool assigns pools to directories, and detaches the pools that a volume no longer uses.
package dirpool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// releaseEvery is long, because a search may read all inodes.
	releaseEvery = time.Hour
	// dropBatch is the number of obsolete assignments that one commit deletes.
	dropBatch = 1024
)

type manager struct {
	l               leader.Leader
	reservationTime time.Duration

	searching chan struct{}                        // a mutex for users that a context can stop waiting for
	users     map[namespace.ExtraPool]ashlar.Inode // that the last searches have found
}

// New returns the feature for one term. reservationTime is how long a client may rely on a space reservation.
func New(l leader.Leader, reservationTime time.Duration) leader.Feature {
	f := &manager{l: l, reservationTime: reservationTime, searching: make(chan struct{}, 1), users: map[namespace.ExtraPool]ashlar.Inode{}}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.AssignPool{}, InSession: f.assign, Audit: audit.Event(assignEvent)},
			{Request: &wire.ReleasePool{}, InSession: f.releasePool},
		},
		Tasks: []leader.Task{{
			Name: "detach unused pools from volumes", Every: releaseEvery,
			Step: leader.Pass(func(ctx context.Context) error {
				_, err := f.release(ctx, 0)
				return err
			}),
		}},
	}
}

func assignEvent(tx meta.Tx, m *wire.AssignPool) wire.Event {
	var d audit.Details
	d.Addf(m.Pool != "", "pool %s for new files", m.Pool)
	d.Addf(m.Pool == "", "new files use the pool of the parent directory")
	return d.Event(wire.EventVolume, namespace.FullPath(tx, m.Inode), "changed")
}

// assign serves wire.AssignPool. The clients' space reservations do not cover a pool that is new to the volume.
// So the pool is added first, and gets files only after those reservations have expired and their files have arrived.
func (f *manager) assign(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	var added bool
	err := f.l.Change(f.l.Term().Context, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
		added, err = namespace.PrepareAssignment(tx, &o.Cred, o.Body.(*wire.AssignPool))
		return "prepare the assignment of a pool", err
	})
	if err == nil && added {
		err = f.l.Wait(ctx, nil, 2*f.reservationTime)
	}
	if err != nil {
		return nil, err
	}
	return f.l.Evaluate(ctx, by, o, nil)
}

// releasePool serves wire.ReleasePool.
func (f *manager) releasePool(ctx context.Context, _ *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	name := o.Body.(*wire.ReleasePool).Name
	pool, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (uint64, error) {
		id, _, err := key.LoadNumber(tx, key.PoolName(name))
		return id, err
	})
	var kept []keptPool
	if err == nil && pool != 0 { // DeletePool reports a missing pool
		kept, err = f.release(ctx, uint32(pool))
	}
	if err != nil {
		return nil, err
	} else if len(kept) == 0 {
		return &wire.Empty{}, nil
	}
	reason, err := leader.Query(f.l, func(tx meta.Tx) (string, error) {
		return namespace.ExplainPoolUser(tx, kept[0].Volume, kept[0].user), nil
	})
	if err != nil {
		return nil, err
	}
	return nil, ashlar.E("delete pool", ashlar.Busy, name, errors.New(reason))
}

// keptPool is an extra pool that stays with its volume.
type keptPool struct {
	namespace.ExtraPool
	user ashlar.Inode // 0 if the volume has changed during the search
}

// release detaches a pool, or with 0 every pool, from the volumes that do not use it. It returns the others.
// Once the search has begun, it continues even if ctx ends, so that a repeated request finds the result.
func (f *manager) release(ctx context.Context, pool uint32) (kept []keptPool, err error) {
	select {
	case f.searching <- struct{}{}:
		defer func() { <-f.searching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx = f.l.Term().Context
	s, err := leader.Query(f.l, func(tx meta.Tx) (*namespace.PoolSearch, error) {
		return namespace.SearchPools(tx, pool, f.users, ctx.Err)
	})
	if ctx.Err() != nil {
		return nil, leader.ErrTermEnded
	} else if err != nil {
		return nil, err
	}
	if pool == 0 {
		clear(f.users)
	}
	maps.Copy(f.users, s.Users)
	if s.HasObsolete() {
		err = leader.ChangeUntilDone(ctx, f.l, func(tx meta.Tx, _ *meta.Env) (bool, string, error) {
			return s.DropObsolete(tx, dropBatch), "pool assignments of deleted directories removed", nil
		})
	}
	byVolume := func(a, b namespace.ExtraPool) int {
		return cmp.Or(cmp.Compare(a.Volume, b.Volume), cmp.Compare(a.Pool, b.Pool))
	}
	for _, e := range slices.SortedFunc(maps.Keys(s.Users), byVolume) {
		released := false
		if err == nil && s.Users[e] == 0 {
			err = f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
				released, err = s.Release(tx, e)
				return fmt.Sprintf("volume %d no longer uses pool %d", e.Volume, e.Pool), err
			})
		}
		if err != nil {
			return nil, err
		}
		if !released {
			kept = append(kept, keptPool{e, s.Users[e]})
		}
	}
	return kept, err
}
