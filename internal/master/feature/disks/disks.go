// Package disks adds, changes, replaces and removes the disks of running nodes, and tells nodes which disks were removed.
package disks

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

type manager struct {
	l             leader.Leader
	term          *leader.Term
	anyUnreadable func() bool
	setsNeeding   func(*placement.View, ashlar.DiskID) int

	drained atomic.Pointer[observations] // the task replaces it; never nil
}

// New returns the feature for one term. anyUnreadable tells whether a primary reports an unreadable block.
// setsNeeding counts the shard sets that may lose data with a disk.
func New(l leader.Leader, anyUnreadable func() bool, setsNeeding func(*placement.View, ashlar.DiskID) int) leader.Feature {
	f := &manager{l: l, term: l.Term(), anyUnreadable: anyUnreadable, setsNeeding: setsNeeding}
	f.drained.Store(&observations{})
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.AddDisk{}, Serve: f.addDisk},
			{Request: &wire.SetDisk{}, InSession: f.awaitRemovable, Apply: leader.Apply(f.setDisk), Audit: audit.Event(setDiskEvent), Wakes: &f.term.Wakeups.Placement},
			{Request: &wire.ReplaceDisk{}, Apply: leader.Apply(replaceDisk), Audit: audit.Event(replaceEvent), Wakes: &f.term.Wakeups.Placement},
			{Request: &wire.FindRetiredDisks{}, Serve: f.findRetired, NodesOnly: true},
		},
		Tasks:  []leader.Task{{Name: "remove replaced disks", Every: time.Second, Step: leader.Pass(f.removeReplaced)}},
		Status: f.collect,
	}
}

func setDiskEvent(_ meta.Tx, m *wire.SetDisk) wire.Event {
	var d audit.Details
	d.Addf(m.Drain, "drain")
	d.Addf(m.Undrain, "undrain")
	d.Addf(m.Force && !m.Accept, "by force")
	d.Addf(m.Relabel, "labels %v", m.Labels)
	d.Addf(m.Accept && !m.Force, "accepted after a restore from an older state")
	d.Addf(m.Accept && m.Force, "accepted after a metadata restore, without its newer replicas")
	return d.Event(wire.EventDisk, fmt.Sprint(uint32(m.Disk)), audit.Verb(m.Remove, "removed"))
}

func replaceDisk(tx meta.Tx, _ int64, m *wire.ReplaceDisk) (string, error) {
	return fmt.Sprintf("replace disk %d", m.Old), placement.ReplaceDisk(tx, m)
}

func replaceEvent(_ meta.Tx, m *wire.ReplaceDisk) wire.Event {
	return diskEvent(m.Old, fmt.Sprintf("is being replaced by disk %d", m.New))
}

func diskEvent(id ashlar.DiskID, what string) wire.Event {
	return wire.Event{Kind: wire.EventDisk, Subject: fmt.Sprint(uint32(id)), What: what}
}

// findRetired serves wire.FindRetiredDisks.
func (f *manager) findRetired(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		reply := new(wire.RetiredDisks)
		for _, uuid := range r.Msg.(*wire.FindRetiredDisks).Disks {
			if t, err := placement.Removed(tx, uuid); err != nil {
				return nil, err
			} else if t != nil && !t.Lost {
				reply.Disks = append(reply.Disks, uuid)
			}
		}
		return reply, nil
	})
}

func (f *manager) collect(tx meta.Tx, facts *status.Facts) error {
	all, err := placement.Replacements(tx)
	facts.ReplacedBy, facts.AnyUnreadable = map[ashlar.DiskID]ashlar.DiskID{}, f.anyUnreadable()
	for _, r := range all {
		facts.ReplacedBy[r.Old] = r.New
	}
	return err
}
