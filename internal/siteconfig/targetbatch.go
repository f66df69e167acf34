package siteconfig

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/units"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Each commit to the iSCSI configuration reads and checks all of it, so a commit carries many changes.

// targetBatchMax leaves room in a commit for the record of the iSCSI settings.
const targetBatchMax = wire.DocumentsMax - 2

// targetEdit makes one change in the iSCSI configuration of a cluster.
type targetEdit func(context.Context, *cluster, *admin.Targets) error

// changeTargets makes changes in one commit.
func (c *cluster) changeTargets(ctx context.Context, batch ...*Change) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	store, err := admin.NewTargetStore(c.docs, c.secret)
	if err != nil {
		return err
	}
	return store.Change(ctx, units.Guard(ctx, c.sources, c.docs, func(all *admin.Targets) error {
		for _, change := range batch {
			if err := change.edit(ctx, c, all); err != nil {
				return err
			}
		}
		return nil
	}))
}

// batchTargetEdits gives each change with an edit either its apply function or its error.
func (p *planner) batchTargetEdits(ctx context.Context, changes []Change) error {
	var edits []*Change
	for i := range changes {
		if changes[i].edit != nil {
			edits = append(edits, &changes[i])
		}
	}
	for batch := range slices.Chunk(edits, targetBatchMax) {
		if err := p.rehearseBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// rehearseBatch halves a batch that fails, until it has found the invalid changes.
func (p *planner) rehearseBatch(ctx context.Context, batch []*Change) error {
	switch err := p.rehearsal.changeTargets(ctx, batch...); {
	case ctx.Err() != nil:
		return ctx.Err()
	case isUnavailable(err):
		return err
	case err == nil:
		p.live.applyTogether(batch)
		return nil
	case len(batch) == 1:
		batch[0].Error = errorText(err)
		return nil
	}
	if err := p.rehearseBatch(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return p.rehearseBatch(ctx, batch[len(batch)/2:])
}

// applyTogether makes the first change of a batch commit all of them. If the cluster refuses that, each
// change commits only itself, and so reports its own error.
func (c *cluster) applyTogether(batch []*Change) {
	committed := false
	for i, change := range batch {
		change.apply = func(ctx context.Context) error {
			if i == 0 {
				err := c.changeTargets(ctx, batch...)
				if committed = err == nil; len(batch) == 1 || isUnavailable(err) {
					return err
				}
			}
			if committed {
				return nil
			}
			return c.changeTargets(ctx, change)
		}
	}
}
