// Package disks adds and replaces the disks of running nodes, and tells nodes which disks were removed.
package disks

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// emptyFor is how long a replaced disk must be empty before it is removed. In that time, the primaries
// report the unreadable blocks that the rebuild has found.
const emptyFor = 5 * time.Second

type manager struct {
	l       leader.Leader
	term    *leader.Term
	awaited func(ashlar.DiskID) bool

	emptySince map[ashlar.DiskID]clock.Time // only the task uses it
}

// New returns the feature for one term. awaited reports whether a disk may have the only intact copy of a block.
func New(l leader.Leader, awaited func(ashlar.DiskID) bool) leader.Feature {
	f := &manager{l: l, term: l.Term(), awaited: awaited}
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.AddDisk{}, Serve: f.addDisk},
			{Request: &wire.ReplaceDisk{}, Apply: leader.Apply(replaceDisk), Audit: audit.Event(replaceEvent), Wakes: &f.term.Wakeups.Placement},
			{Request: &wire.FindRetiredDisks{}, Serve: f.findRetired, NodesOnly: true},
		},
		Tasks:  []leader.Task{{Name: "remove replaced disks", Every: time.Second, Step: leader.Pass(f.removeReplaced)}},
		Status: collect,
	}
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

// removeReplaced removes the replaced disks that are empty. It keeps a disk that may have the last
// intact copy of a block (I-16).
func (f *manager) removeReplaced(ctx context.Context) error {
	before, now := f.emptySince, f.term.Clock.Now()
	f.emptySince = map[ashlar.DiskID]clock.Time{}
	all, err := leader.Query(f.l, placement.Replacements)
	if err != nil || len(all) == 0 {
		return err
	}
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	for _, r := range all {
		if v.Draining(r.Old) && v.Holds(r.Old) || !v.Serves(r.Old) && f.awaited(r.Old) {
			continue
		}
		since, ok := before[r.Old]
		if !ok {
			since = now
		}
		if f.emptySince[r.Old] = since; now.Sub(since) < emptyFor {
			continue
		}
		err := f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
			removed, err := placement.FinishReplacement(tx, env.Now, r.Old)
			if removed && err == nil {
				err = f.term.Events(tx, nil).Add(diskEvent(r.Old, fmt.Sprintf("removed: disk %d has replaced it", r.New)))
			}
			return fmt.Sprintf("disk %d is replaced", r.Old), err
		})
		if err != nil {
			return err
		}
	}
	return nil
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

func collect(tx meta.Tx, f *status.Facts) error {
	all, err := placement.Replacements(tx)
	f.ReplacedBy = map[ashlar.DiskID]ashlar.DiskID{}
	for _, r := range all {
		f.ReplacedBy[r.Old] = r.New
	}
	return err
}
