// Package loss serves the requests about placement groups that have lost every in-sync replica. Package dataloss
// describes the steps.
package loss

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/dataloss"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/report"
)

type manager struct {
	l    leader.Leader
	term *leader.Term
}

// New returns the feature for one term.
func New(l leader.Leader) leader.Feature {
	f := &manager{l: l, term: l.Term()}
	return leader.Feature{Operations: []leader.Operation{
		{Request: &wire.PlanLoss{}, Serve: f.planLoss},
		{Request: &wire.BeginLoss{}, Serve: f.beginLoss},
		{Request: &wire.ContinueLoss{}, Serve: f.continueLoss},
		{Request: &wire.NextLoss{}, Serve: f.nextLoss},
		{Request: &wire.ListAffected{}, Serve: f.listAffected},
	}}
}

// planLoss serves wire.PlanLoss.
func (f *manager) planLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.PlanLoss)
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	plan := report.Loss{Disks: slices.Compact(slices.Sorted(slices.Values(q.Disks))), Restored: q.Restored}
	if len(plan.Disks) == 0 || plan.Restored && len(plan.Disks) > 1 {
		return nil, ashlar.E("plan a loss", ashlar.Invalid, "", errors.New("the request must name one restored disk, or at least one lost disk"))
	}
	groups, err := v.LostGroups(&plan)
	if err == nil && plan.Restored {
		err = f.l.Read(func(tx meta.Tx) error { return placement.CheckNotNewer(tx, v.Disks[plan.Disks[0]]) })
	}
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		lost := report.LostGroup{ID: g.ID, Epoch: g.Epoch}
		if plan.Restored {
			lost.Older = plan.Disks[0]
		} else if lost.Older, lost.Partial, err = f.newestSurvivor(ctx, v, g); err != nil {
			return nil, err
		}
		plan.Groups = append(plan.Groups, lost)
	}
	return &wire.LossReply{Loss: plan}, f.l.Confirm(ctx)
}

// newestSurvivor returns the disk in service whose replica of a group was in sync most recently. If
// none ever was, it returns a partial replica that has data, or else 0.
func (f *manager) newestSurvivor(ctx context.Context, v *placement.View, g *placement.Group) (disk ashlar.DiskID, partial bool, err error) {
	var newest ashlar.Epoch
	for _, m := range g.Members {
		if !v.Serves(m.Disk) {
			continue
		}
		info, err := f.describeReplica(ctx, v, m.Disk, g.ID)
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
func (f *manager) describeReplica(ctx context.Context, v *placement.View, d ashlar.DiskID, g ashlar.PGID) (info wire.ReplicaInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, leader.CallTimeout)
	defer cancel()
	node := v.Nodes[v.Disks[d].Node]
	if err = f.l.Call(ctx, node.Addr, &wire.DescribeReplica{Disk: d, Group: g}, &info); err != nil {
		err = ashlar.E("inspect the older replicas on", ashlar.NotReady, "node "+node.Name, err)
	}
	return info, err
}

// changeLoss commits a step, and answers with the record that the step returns.
func (f *manager) changeLoss(ctx context.Context, step func(tx meta.Tx, now int64) (*dataloss.Record, error)) (wire.Message, error) {
	reply := &wire.LossReply{}
	err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		r, err := step(tx, env.Now)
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

// beginLoss serves wire.BeginLoss.
func (f *manager) beginLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return f.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
		return dataloss.Begin(tx, f.term.ClusterTime(), &r.Msg.(*wire.BeginLoss).Plan)
	})
}

// continueLoss serves wire.ContinueLoss.
func (f *manager) continueLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ContinueLoss)
	if q.Forget {
		return f.forgetLoss(ctx, r.Peer, q.ID)
	}
	// Compute the next page outside of a transaction, and then commit it. Each request makes one such step.
	var rec *dataloss.Record
	var page *wire.AffectedPage
	var stacks *dataloss.StackPage
	err := f.readLosses(ctx, func(tx meta.Tx) (err error) {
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
		return f.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
			return dataloss.AddPage(tx, q.ID, rec.Cursor, page)
		})
	case dataloss.Preparing:
		if err := f.restoreStacks(ctx, stacks); err != nil {
			return nil, err
		}
		return f.changeLoss(ctx, func(tx meta.Tx, now int64) (*dataloss.Record, error) { return dataloss.Prepare(tx, now, q.ID, stacks) })
	case dataloss.Accepting:
		return f.acceptLoss(ctx, r.Peer, &rec.Loss)
	case dataloss.Forgetting:
		return nil, dataloss.ErrForgetting(q.ID)
	}
	return &wire.LossReply{Loss: rec.Loss}, nil
}

// restoreStacks sends a page to the older replicas, and adds their answers to it.
func (f *manager) restoreStacks(ctx context.Context, page *dataloss.StackPage) error {
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	return cmp.Or(parallel.Map(ctx, leader.CallTimeout, page.Replicas, func(ctx context.Context, r *dataloss.ReplicaStacks) error {
		const op = "restore the snapshots in the older replicas on"
		d, subject := v.Disks[r.Older], fmt.Sprintf("disk %d", r.Older)
		if d == nil {
			return ashlar.E(op, ashlar.NotExist, subject, nil)
		}
		node, reply := v.Nodes[d.Node], new(wire.LayerPage)
		if err := f.l.Call(ctx, node.Addr, &wire.RestoreStacks{Disk: d.UUID, Group: r.ID, Epoch: r.Epoch, Layers: r.Layers}, reply); err != nil {
			return ashlar.E(op, ashlar.Busy, subject, fmt.Errorf("%s; make sure that node %s runs with this disk, and repeat the command", status.OneLine(err), node.Name))
		}
		r.Unmerged = reply.Stacks
		return nil
	})...)
}

// acceptLoss makes the last step, as soon as the disks have recorded that their dropped replicas are replaced.
func (f *manager) acceptLoss(ctx context.Context, by *rpc.Peer, loss *report.Loss) (wire.Message, error) {
	v, err := f.l.Placement()
	if err != nil {
		return nil, err
	}
	for _, g := range loss.Groups {
		for _, d := range g.Dropped {
			if !v.Serves(d) { // it records that when it registers
				continue
			}
			if info, err := f.describeReplica(ctx, v, d, g.ID); err != nil {
				return nil, err
			} else if info != (wire.ReplicaInfo{}) {
				return &wire.LossReply{Loss: *loss}, f.l.Wait(ctx, nil, leader.RetryPause)
			}
		}
	}
	defer f.term.Wakeups.Placement.Notify()
	return f.changeLoss(ctx, func(tx meta.Tx, now int64) (*dataloss.Record, error) {
		r, accepted, err := dataloss.Accept(tx, now, f.term.ClusterTime(), loss.ID)
		if accepted {
			err = f.term.Events(tx, by).Add(lossEvents(&r.Loss)...)
		}
		return r, err
	})
}

func lossEvents(loss *report.Loss) []wire.Event {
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

func (f *manager) forgetLoss(ctx context.Context, by *rpc.Peer, id uint32) (wire.Message, error) {
	return f.changeLoss(ctx, func(tx meta.Tx, _ int64) (*dataloss.Record, error) {
		r, deleted, err := dataloss.Forget(tx, id)
		if deleted {
			err = f.term.Events(tx, by).Add(wire.Event{Kind: wire.EventLoss, Subject: fmt.Sprint(id), What: "forgotten: its list of files was deleted"})
		}
		return r, err
	})
}

// nextLoss serves wire.NextLoss.
func (f *manager) nextLoss(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	reply := &wire.LossReply{}
	return reply, f.readLosses(ctx, func(tx meta.Tx) error {
		rec, err := dataloss.Next(tx, r.Msg.(*wire.NextLoss).After)
		reply.Loss = rec.Loss
		return err
	})
}

// listAffected serves wire.ListAffected.
func (f *manager) listAffected(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.ListAffected)
	var page *wire.AffectedPage
	err := f.readLosses(ctx, func(tx meta.Tx) (err error) {
		if q.Loss != 0 {
			page, err = dataloss.Files(tx, q.Loss, q.Cursor)
		} else {
			page, err = dataloss.Search(tx, q.Groups, nil, q.Cursor)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}

// readLosses reads all acknowledged changes. A search is too slow for a transaction.
func (f *manager) readLosses(ctx context.Context, read func(meta.Tx) error) error {
	if err := f.l.Confirm(ctx); err != nil {
		return err
	}
	return f.l.Read(read)
}
