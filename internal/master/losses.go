package master

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/dataloss"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file serves the requests about groups that have lost every in-sync replica. Package dataloss
// describes the steps.

// planLoss serves wire.PlanLoss.
func (l *lead) planLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.PlanLoss)
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	plan := ashlar.Loss{Disks: slices.Compact(slices.Sorted(slices.Values(q.Disks))), Restored: q.Restored}
	if len(plan.Disks) == 0 || plan.Restored && len(plan.Disks) > 1 {
		return nil, ashlar.E("plan a loss", ashlar.Invalid, "", errors.New("the request must name one restored disk, or at least one lost disk"))
	}
	groups, err := v.LostGroups(&plan)
	if err == nil && plan.Restored {
		err = l.view(func(tx meta.Tx) error { return placement.CheckNotNewer(tx, v.Disks[plan.Disks[0]]) })
	}
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		lost := ashlar.LostGroup{ID: g.ID, Epoch: g.Epoch}
		if plan.Restored {
			lost.Older = plan.Disks[0]
		} else if lost.Older, lost.Partial, err = l.newestSurvivor(ctx, v, g); err != nil {
			return nil, err
		}
		plan.Groups = append(plan.Groups, lost)
	}
	return &wire.LossReply{Loss: plan}, l.confirm(ctx)
}

// newestSurvivor returns the disk in service whose replica of a group was in sync most recently. If
// none ever was, it returns a partial replica that has data, or else 0.
func (l *lead) newestSurvivor(ctx context.Context, v *placement.View, g *placement.Group) (disk ashlar.DiskID, partial bool, err error) {
	var newest ashlar.Epoch
	for _, m := range g.Members {
		if !v.Serves(m.Disk) {
			continue
		}
		info, err := l.describeReplica(ctx, v, m.Disk, g.ID)
		if err != nil {
			return 0, false, err
		}
		if info.LastInSync > newest || disk == 0 && info.HasChunks {
			disk, newest = m.Disk, info.LastInSync
		}
	}
	return disk, disk != 0 && newest == 0, nil
}

// describeReplica asks the node of a disk in service about its replica of a group.
func (l *lead) describeReplica(ctx context.Context, v *placement.View, d ashlar.DiskID, g ashlar.PGID) (info wire.ReplicaInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, driveCall)
	defer cancel()
	node := v.Nodes[v.Disks[d].Node]
	switch err = l.m.cfg.RPC.Call(ctx, node.Addr, &wire.DescribeReplica{Disk: d, Group: g}, &info); {
	case errors.Is(err, ashlar.Unsupported):
		err = ashlar.E("inspect the older replicas on", ashlar.Version, "node "+node.Name, errors.New("upgrade this node to 0.7.0 or later first"))
	case err != nil:
		err = ashlar.E("inspect the older replicas on", ashlar.NotReady, "node "+node.Name, err)
	}
	return info, err
}

// changeLoss commits a step, and answers with the record that the step returns.
func (l *lead) changeLoss(ctx context.Context, step func(tx meta.Tx, now int64) (*dataloss.Record, error)) (wire.Message, error) {
	reply := &wire.LossReply{}
	err := l.change(ctx, func(tx meta.Tx, now int64) (string, error) {
		r, err := step(tx, now)
		if err != nil {
			return "", err
		}
		reply.Loss = r.Loss
		return "record of lost data", nil
	})
	if err != nil {
		return nil, err
	}
	return reply, nil
}

// readLosses reads a snapshot of the store. A search is too slow for the evaluator.
func (l *lead) readLosses(ctx context.Context, read func(tx meta.Tx) error) error {
	if err := l.confirm(ctx); err != nil {
		return err
	}
	return l.view(read)
}

// beginLoss serves wire.BeginLoss.
func (l *lead) beginLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return l.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
		return dataloss.Begin(tx, l.m.clusterTime(), &r.Msg.(*wire.BeginLoss).Plan)
	})
}

// continueLoss serves wire.ContinueLoss.
func (l *lead) continueLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ContinueLoss)
	if q.Forget {
		return l.forgetLoss(ctx, r.Peer, q.ID)
	}
	var rec *dataloss.Record
	var page *wire.AffectedPage
	var stacks *dataloss.StackPage
	err := l.readLosses(ctx, func(tx meta.Tx) (err error) {
		switch rec, err = dataloss.Get(tx, q.ID); {
		case err != nil:
		case rec.Stage == dataloss.Searching:
			page, err = rec.Search(tx)
		case rec.Stage == dataloss.Preparing:
			stacks, err = rec.Stacks(tx)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	switch rec.Stage {
	case dataloss.Searching:
		return l.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
			return dataloss.AddPage(tx, q.ID, rec.Cursor, page)
		})
	case dataloss.Preparing:
		if err := l.restoreStacks(ctx, stacks); err != nil {
			return nil, err
		}
		return l.changeLoss(ctx, func(tx meta.Tx, now int64) (*dataloss.Record, error) { return dataloss.Prepare(tx, now, q.ID, stacks) })
	case dataloss.Accepting:
		return l.acceptLoss(ctx, r.Peer, &rec.Loss)
	case dataloss.Forgetting:
		return nil, dataloss.ErrForgetting(q.ID)
	}
	return &wire.LossReply{Loss: rec.Loss}, nil
}

// restoreStacks sends a page to the older replicas, and adds their answers to it.
func (l *lead) restoreStacks(ctx context.Context, page *dataloss.StackPage) error {
	v, err := l.current()
	if err != nil {
		return err
	}
	return cmp.Or(askEachWithin(ctx, driveCall, page.Replicas, func(ctx context.Context, r *dataloss.ReplicaStacks) error {
		const op = "restore the snapshots in the older replicas on"
		d, subject := v.Disks[r.Older], fmt.Sprintf("disk %d", r.Older)
		if d == nil {
			return ashlar.E(op, ashlar.NotExist, subject, nil)
		}
		node, reply := v.Nodes[d.Node], new(wire.LayerPage)
		switch err := l.m.cfg.RPC.Call(ctx, node.Addr, &wire.RestoreStacks{Disk: d.UUID, Group: r.ID, Epoch: r.Epoch, Layers: r.Layers}, reply); {
		case errors.Is(err, ashlar.Unsupported):
			return ashlar.E(op, ashlar.Version, subject, fmt.Errorf("upgrade node %s to 0.8.0 or later first", node.Name))
		case err != nil:
			return ashlar.E(op, ashlar.Busy, subject, fmt.Errorf("%s; make sure that node %s runs with this disk, and repeat the command", oneLine(err), node.Name))
		}
		r.Unmerged = reply.Stacks
		return nil
	})...)
}

// acceptLoss makes the last step, as soon as the dropped replicas are deleted.
func (l *lead) acceptLoss(ctx context.Context, by *rpc.Peer, loss *ashlar.Loss) (wire.Message, error) {
	v, err := l.current()
	if err != nil {
		return nil, err
	}
	for _, g := range loss.Groups {
		for _, d := range g.Dropped {
			if !v.Serves(d) { // it deletes the replica when it registers
				continue
			}
			if info, err := l.describeReplica(ctx, v, d, g.ID); err != nil {
				return nil, err
			} else if info != (wire.ReplicaInfo{}) {
				return &wire.LossReply{Loss: *loss}, l.await(ctx, nil, driveWait)
			}
		}
	}
	defer l.kickBackground()
	return l.changeLoss(ctx, func(tx meta.Tx, now int64) (*dataloss.Record, error) {
		r, accepted, err := dataloss.Accept(tx, now, l.m.clusterTime(), loss.ID)
		if accepted {
			err = l.events(tx, by).Add(lossEvents(&r.Loss)...)
		}
		return r, err
	})
}

func lossEvents(loss *ashlar.Loss) []wire.Event {
	older := loss.OlderReplicas()
	events := []wire.Event{{Kind: wire.EventLoss, Subject: fmt.Sprint(loss.ID), What: fmt.Sprintf(
		"accepted: %d placement groups given up, %d continued with an older replica, %d files affected", len(loss.Groups)-older, older, loss.Files)}}
	what := "removed: permanently lost"
	if loss.Restored {
		what = "changed: accepted after a restore from an older state"
	}
	for _, d := range loss.Disks {
		events = append(events, wire.Event{Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(d)), What: what})
	}
	return events
}

func (l *lead) forgetLoss(ctx context.Context, by *rpc.Peer, id uint32) (wire.Message, error) {
	return l.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
		r, deleted, err := dataloss.Forget(tx, id)
		if deleted {
			err = l.events(tx, by).Add(wire.Event{Kind: wire.EventLoss, Subject: fmt.Sprint(id), What: "forgotten: its list of files was deleted"})
		}
		return r, err
	})
}

// nextLoss serves wire.NextLoss.
func (l *lead) nextLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	reply := &wire.LossReply{}
	return reply, l.readLosses(ctx, func(tx meta.Tx) error {
		rec, err := dataloss.Next(tx, r.Msg.(*wire.NextLoss).After)
		reply.Loss = rec.Loss
		return err
	})
}

// listAffected serves wire.ListAffected.
func (l *lead) listAffected(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ListAffected)
	var page *wire.AffectedPage
	err := l.readLosses(ctx, func(tx meta.Tx) (err error) {
		if q.Loss != 0 {
			page, err = dataloss.Files(tx, q.Loss, q.Cursor)
		} else {
			page, err = dataloss.Search(tx, q.Groups, q.Cursor)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}
