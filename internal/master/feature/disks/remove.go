package disks

import (
	"context"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
)

// reportTime is how long a primary needs to report its unreadable blocks. Only reports that list a
// problem are sent, so their absence counts only if the primary has renewed its session after this time.
const reportTime = 5 * time.Second

// observation is the beginning of a period in which no data has needed a replaced disk.
type observation struct {
	since   int64            // operation time
	session ashlar.SessionID // the newest of any primary; a restart discards a primary's report
}

// removeReplaced removes the replaced disks that cannot have the last intact copy of a block (I-16).
func (f *manager) removeReplaced(ctx context.Context) error {
	before := f.unneeded
	f.unneeded = map[ashlar.DiskID]observation{}
	all, err := leader.Query(f.l, placement.Replacements)
	if err != nil || len(all) == 0 {
		return err
	}
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	facts := f.l.Facts(v)
	session, renewed := primaries(v, facts)
	for _, r := range all {
		if renewed == 0 || f.isNeeded(v, facts, r.Old) {
			continue
		}
		o, ok := before[r.Old]
		if !ok || o.session != session {
			o = observation{facts.Now, session}
		}
		if f.unneeded[r.Old] = o; renewed-o.since < int64(reportTime) {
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

// isNeeded reports whether a replaced disk must stay. A disk in service deletes each former replica when
// the group's primary allows it. Any other disk may have a copy of any unreadable block.
func (f *manager) isNeeded(v *placement.View, facts *placement.Facts, id ashlar.DiskID) bool {
	switch {
	case !v.Draining(id): // FinishReplacement only deletes the record
		return false
	case v.Holds(id):
		return true
	case v.Serves(id):
		u, ok := facts.Usage(id)
		return !ok || u.Chunks > 0
	}
	return f.anyUnreadable()
}

// primaries returns the newest session of any primary, and the operation time of the oldest renewal.
// The time is 0 if a group has no primary that has reported to this leader.
func primaries(v *placement.View, facts *placement.Facts) (newest ashlar.SessionID, renewed int64) {
	renewed = facts.Now
	for _, g := range v.Groups {
		i := g.Primary()
		if i < 0 {
			return 0, 0
		}
		disk := g.Members[i].Disk
		u, ok := facts.Usage(disk)
		if !ok || !v.Serves(disk) {
			return 0, 0
		}
		newest, renewed = max(newest, v.Nodes[v.Disks[disk].Node].Session), min(renewed, u.At)
	}
	return newest, renewed
}
