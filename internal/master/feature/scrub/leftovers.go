package scrub

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// leftoversMax limits the layers that wait for a search. The next scrub reports the others again.
	leftoversMax = 1 << 18
	// searchPause is the pause after a search of all inodes, as a multiple of its duration.
	searchPause = 10
)

// leftovers frees the remains of deleted layers that scrubs have found. It needs two proofs for each
// layer: its deletion is recorded, and no inode names it.
type leftovers struct {
	l          leader.Leader
	nextSearch clock.Time // only free uses it

	mu      sync.Mutex
	waiting map[ashlar.LayerID][]ashlar.PGID
}

// findDeleted serves wire.FindDeletedLayers.
func (f *leftovers) findDeleted(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return f.find(r.Msg.(*wire.FindDeletedLayers).Layers, namespace.WasDeleted)
}

// findObsolete serves wire.FindObsoleteLayers.
func (f *leftovers) findObsolete(_ context.Context, r *rpc.Request) (wire.Message, error) {
	return f.find(r.Msg.(*wire.FindObsoleteLayers).Layers, namespace.IsObsolete)
}

func (f *leftovers) find(layers []ashlar.LayerID, matches func(key.Tx, ashlar.LayerID) (bool, error)) (wire.Message, error) {
	return leader.Query(f.l, func(tx meta.Tx) (wire.Message, error) {
		reply := &wire.DeletedLayers{}
		for _, id := range layers {
			if ok, err := matches(tx, id); err != nil {
				return nil, err
			} else if ok {
				reply.Layers = append(reply.Layers, id)
			}
		}
		return reply, nil
	})
}

// add serves wire.FreeLayers. It ignores the layers that the group is about to delete anyway.
func (f *leftovers) add(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.FreeLayers)
	if _, err := f.l.Chunkserver(q.Session); err != nil {
		return nil, err
	}
	return &wire.Empty{}, f.l.Read(func(tx meta.Tx) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, id := range q.Layers {
			var queued namespace.Deletion
			if _, err := key.Load(tx, key.Deletion(id), &queued); err != nil {
				return err
			}
			if len(f.waiting) < leftoversMax && !slices.Contains(queued.Groups, q.Group) && !slices.Contains(f.waiting[id], q.Group) {
				f.waiting[id] = append(f.waiting[id], q.Group)
			}
		}
		return nil
	})
}

func (f *leftovers) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.waiting)
}

// free moves the waiting layers that no file uses to the deletion queue.
func (f *leftovers) free(ctx context.Context) error {
	clk := f.l.Term().Clock
	began := clk.Now()
	if f.count() == 0 || began.Before(f.nextSearch) {
		return nil
	}
	f.mu.Lock()
	groups := maps.Clone(f.waiting)
	f.mu.Unlock()
	layers := slices.Sorted(maps.Keys(groups))
	owners, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (map[ashlar.LayerID]ashlar.Inode, error) {
		return namespace.SearchOwners(tx, layers, ctx.Err)
	})
	if f.nextSearch = clk.Now().Add(searchPause * clk.Now().Sub(began)); err != nil {
		return err
	}
	unused := slices.DeleteFunc(layers, func(id ashlar.LayerID) bool { return owners[id] != 0 })
	for batch := range slices.Chunk(unused, wire.DeletedLayersMax) {
		err := f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (_ string, err error) {
			for _, id := range batch {
				err = cmp.Or(err, namespace.RepeatDeletion(tx, id, groups[id]))
			}
			return fmt.Sprintf("delete the remains of %d layers", len(batch)), err
		})
		if err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.waiting, func(id ashlar.LayerID, now []ashlar.PGID) bool { return slices.Equal(now, groups[id]) })
	return nil
}
