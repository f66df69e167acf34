package tier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/dataloss"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// coldSearch has the layers that depend on some sets. The later pages of a listing use it again.
type coldSearch struct {
	sets  map[uint32][]wire.ShardSetID // by pool
	files *dataloss.ColdFiles
}

// listUnavailable serves wire.ListUnavailable.
func (f *Manager) listUnavailable(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ListUnavailable)
	c, v, err := f.current()
	if err != nil {
		return nil, err
	}
	sets, search := c.Unavailable(), f.search.Load()
	if len(q.Cursor) == 0 || search == nil || !maps.EqualFunc(search.sets, sets, slices.Equal) {
		search = &coldSearch{sets: sets}
		if search.files, err = f.findFiles(ctx, v, sets); err != nil {
			return nil, err
		}
		f.search.Store(search)
	}
	page, err := leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (*wire.AffectedPage, error) {
		return dataloss.Search(tx, q.Groups, search.files, q.Cursor)
	})
	if err != nil {
		return nil, err
	}
	if len(page.Next) == 0 {
		f.search.CompareAndSwap(search, nil)
	}
	return page, nil
}

// findFiles asks the primaries for the layers that depend on some sets. It skips the groups without a primary,
// because all their files are unavailable anyway.
func (f *Manager) findFiles(ctx context.Context, v *placement.View, sets map[uint32][]wire.ShardSetID) (*dataloss.ColdFiles, error) {
	files := new(dataloss.ColdFiles)
	groups := slices.DeleteFunc(slices.Clone(v.Groups), func(g *placement.Group) bool {
		_, up := v.Primary(g)
		return !up || len(sets[g.Pool]) == 0
	})
	layers := make([][]ashlar.LayerID, len(groups))
	calls, callCtx := errgroup.WithContext(ctx)
	calls.SetLimit(leader.CallsMax)
	for i, g := range groups {
		calls.Go(func() (err error) {
			primary, _ := v.Primary(g)
			layers[i], err = f.coldLayers(callCtx, primary.Addr, &wire.ListColdLayers{Group: g.ID, Epoch: g.Epoch, Sets: sets[g.Pool]})
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	return files, f.l.Read(func(tx meta.Tx) error {
		for i, g := range groups {
			if err := files.Add(tx, g.ID, layers[i]); err != nil {
				return err
			}
		}
		return nil
	})
}

// coldLayers returns all pages of a request.
func (f *Manager) coldLayers(ctx context.Context, addr string, q *wire.ListColdLayers) (layers []ashlar.LayerID, _ error) {
	for {
		var page wire.ColdLayers
		err := leader.CallNode(ctx, f.l, addr, q, &page)
		if err == nil && page.More && (len(page.Layers) == 0 || page.Layers[len(page.Layers)-1] <= q.After) {
			err = errors.New("the primary's list does not advance")
		}
		if err != nil {
			return nil, ashlar.E("list the encoded layers of", ashlar.NotReady, fmt.Sprintf("placement group %d", q.Group), err)
		}
		if layers = append(layers, page.Layers...); !page.More {
			return layers, nil
		}
		q.After = layers[len(layers)-1]
	}
}
