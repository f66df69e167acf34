// Package damage tracks the problems that primaries cannot resolve: stalled placement groups,
// unreadable blocks, and ambiguous blocks. It finds the affected files.
//
// The primaries repeat their reports of stalled groups and unreadable blocks, so the leader keeps
// those in memory. An ambiguous block leaves no trace on its disk, so the masters store its report.
package damage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// refreshEvery is the period of the background task.
const refreshEvery = 2 * time.Second

type tracker struct {
	l    leader.Leader
	term *leader.Term

	mu      sync.Mutex
	reports map[ashlar.NodeID]*wire.ReportHealth
	// searched has the results of searches for the files of layers. 0 means that a layer has no file.
	// The map is replaced, and never modified.
	searched map[ashlar.LayerID]ashlar.Inode
	// salvaging has the files of the salvages whose next step is expected.
	salvaging map[salvager][]ashlar.Inode
}

// New returns the feature for one term. anyUnreadable tells whether a primary reports an unreadable block.
func New(l leader.Leader) (_ leader.Feature, anyUnreadable func() bool) {
	f := &tracker{l: l, term: l.Term(), reports: map[ashlar.NodeID]*wire.ReportHealth{}, salvaging: map[salvager][]ashlar.Inode{}}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.ReportHealth{}, Serve: f.reportHealth, NodesOnly: true},
			{Request: &wire.ReportAmbiguous{}, Serve: f.reportAmbiguous, NodesOnly: true},
			{Request: &wire.FindRemovedDisks{}, Serve: f.findRemovedDisks, NodesOnly: true},
			{Request: &wire.FindUpToDate{}, Serve: f.findUpToDate, NodesOnly: true},
			{Request: &wire.FindUpwardMerge{}, Serve: f.findUpwardMerge, NodesOnly: true},
			{Request: &wire.ListDamaged{}, Serve: f.listDamaged},
			{Request: &wire.AcknowledgeFiles{}, Serve: f.acknowledgeFiles},
			{Request: &wire.SalvageFiles{}, Serve: f.salvageFiles},
		},
		Tasks:  []leader.Task{{Name: "find the files with damaged blocks", Every: refreshEvery, Step: leader.Pass(f.refresh)}},
		Status: f.status,
	}, f.anyUnreadable
}

func (f *tracker) anyUnreadable() bool {
	return slices.ContainsFunc(f.currentReports(), func(r *wire.ReportHealth) bool { return r.Truncated || len(r.Unreadable) > 0 })
}

func (f *tracker) refresh(ctx context.Context) error {
	return cmp.Or(f.searchFiles(ctx), f.updateRecords(ctx))
}

// reportHealth serves wire.ReportHealth.
func (f *tracker) reportHealth(_ context.Context, r *rpc.Request) (wire.Message, error) {
	q := *r.Msg.(*wire.ReportHealth)
	node, err := f.l.Chunkserver(q.Session)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reports[node] = &q
	return &wire.Empty{}, nil
}

// currentReports returns the reports of the chunkservers that are still in the same session.
func (f *tracker) currentReports() []*wire.ReportHealth {
	f.mu.Lock()
	reports := slices.Collect(maps.Values(f.reports))
	f.mu.Unlock()
	return slices.DeleteFunc(reports, func(r *wire.ReportHealth) bool {
		_, err := f.l.Chunkserver(r.Session)
		return err != nil
	})
}

// findRemovedDisks serves wire.FindRemovedDisks. Disk numbers are never reused, and the masters
// refuse a disk with data whose record is gone.
func (f *tracker) findRemovedDisks(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		reply := &wire.RemovedDisks{}
		for _, id := range r.Msg.(*wire.FindRemovedDisks).Disks {
			var d placement.Disk
			var n placement.Node
			if ok, err := key.Load(tx, key.Disk(id), &d); err != nil {
				return nil, err
			} else if !ok {
				reply.Disks = append(reply.Disks, id)
			} else if _, err := key.Load(tx, key.Node(d.Node), &n); err == nil && n.Up {
				reply.Online = append(reply.Online, wire.DiskAddr{Disk: id, Addr: n.Addr})
			}
		}
		return reply, nil
	})
}

// findUpToDate serves wire.FindUpToDate.
func (f *tracker) findUpToDate(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		disks, err := placement.UpToDateDisks(tx, r.Msg.(*wire.FindUpToDate).Group)
		return &wire.UpToDateDisks{Disks: disks}, err
	})
}

// findUpwardMerge serves wire.FindUpwardMerge.
func (f *tracker) findUpwardMerge(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.FindUpwardMerge)
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		possible, err := namespace.MayHaveMergedUp(tx, q.Layer, q.Into)
		return &wire.UpwardMerge{Possible: possible}, err
	})
}

func (f *tracker) status(tx meta.Tx, facts *status.Facts) error {
	facts.Stalled = map[ashlar.PGID]wire.StalledGroup{}
	for _, r := range f.currentReports() {
		for _, g := range r.Stalled {
			facts.Stalled[g.Group] = g
		}
	}
	list, err := f.files(tx)
	if err != nil {
		return err
	}
	facts.Unreadable, facts.Ambiguous = list.unreadable, list.ambiguous
	for _, s := range []*status.DamagedFiles{&facts.Unreadable, &facts.Ambiguous} {
		if err := addNames(tx, s.Files[:min(len(s.Files), status.FilesNamed)]); err != nil {
			return err
		}
	}
	return nil
}
