package disks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// reportTime is how long a primary needs to report its unreadable blocks. Only reports that list a
// problem are sent, so their absence counts only if the primary has renewed its session after this time.
const reportTime = 5 * time.Second

const (
	// removalWait is how long a request waits for a disk to become removable. It is below the timeout of commands.
	removalWait = 2 * reportTime
	removalPoll = 100 * time.Millisecond
)

// The reasons why a drained disk may have the last intact copy of a block (I-16).
const (
	keepsReplicas = "the disk still keeps former replicas as a source of repairs; resolve the problems in `ashlar status`, and try again"
	mayHaveCopies = "the disk may have intact copies of unreadable blocks; bring it back, or restore the files that `ashlar lost blocks` lists"
	lacksScrub    = "the disk may have the last intact copy of a block, because a pool has not been scrubbed since it got fewer replicas; " +
		"bring the disk back, or run `ashlar disk scrub DISK --wait` for the other disks"
	lacksReports = "a placement group has not reported whether it needs the disk for repairs; start the nodes that are down, and try again"
)

// hasLastShards is the reason why a disk that is not drained yet must stay.
const hasLastShards = "without the disk, some encoded data would have too few intact shards, and would be lost; " +
	"bring back every disk that is out of service, and wait for the rebuild; `ashlar lost list` lists the files that may be unavailable"

// observation says whether any data may need a drained disk.
type observation struct {
	obstacle string           // empty if the disk may be removed
	since    int64            // operation time since which no data has needed the disk, or 0
	session  ashlar.SessionID // the newest of any primary; a restart discards a primary's report
}

type observations map[ashlar.DiskID]observation

// isDrained reports whether a disk is in no group, and cannot join one.
func isDrained(v *placement.View, id ashlar.DiskID) bool {
	return v.Disks[id] != nil && (!v.Serves(id) || v.Draining(id)) && !v.Holds(id)
}

// observe examines the drained disks. A disk in service deletes each former replica when the group's
// primary allows it. Any other disk may have a copy of any unreadable block. A required scrub may find more such blocks.
func (f *manager) observe(v *placement.View) (observations, error) {
	before, now := *f.drained.Load(), observations{}
	ids := slices.DeleteFunc(v.DiskIDs(), func(id ashlar.DiskID) bool { return !isDrained(v, id) })
	if len(ids) == 0 {
		return now, nil
	}
	unscrubbed, err := leader.Query(f.l, placement.ScrubRequired)
	if err != nil {
		return nil, err
	}
	facts := f.l.Facts(v)
	session, renewed := primaries(v, facts)
	for _, id := range ids {
		o := before[id]
		switch u, reported := facts.Usage(id); {
		case v.Serves(id) && (!reported || u.Chunks > 0):
			o = observation{obstacle: keepsReplicas}
		case !v.Serves(id) && f.anyUnreadable():
			o = observation{obstacle: mayHaveCopies}
		case !v.Serves(id) && unscrubbed:
			o = observation{obstacle: lacksScrub}
		case renewed == 0:
			o = observation{obstacle: lacksReports}
		case o.since == 0 || o.session != session:
			o = observation{lacksReports, facts.Now, session}
		case renewed-o.since >= int64(reportTime):
			o.obstacle = ""
		}
		now[id] = o
	}
	return now, nil
}

// obstacle returns why a drained disk must stay, or "". Package placement refuses to remove other disks.
func (f *manager) obstacle(v *placement.View, id ashlar.DiskID) string {
	if !isDrained(v, id) {
		return ""
	}
	if o, ok := (*f.drained.Load())[id]; ok {
		return o.obstacle
	}
	return lacksReports
}

// awaitRemovable serves wire.SetDisk. A removal often follows a drain at once, so it waits for the reports.
func (f *manager) awaitRemovable(ctx context.Context, by *rpc.Peer, o *wire.Operation) (wire.Message, error) {
	m := o.Body.(*wire.SetDisk)
	for end := f.term.Clock.Now().Add(removalWait); m.Remove && !m.Force && f.term.Clock.Now().Before(end); {
		v, err := f.l.Placement()
		if err != nil {
			return nil, err
		}
		if f.obstacle(v, m.Disk) == "" {
			break
		}
		if err := f.l.Wait(ctx, nil, removalPoll); err != nil {
			return nil, err
		}
	}
	return f.l.Evaluate(ctx, by, o, nil)
}

func (f *manager) setDisk(tx meta.Tx, now int64, m *wire.SetDisk) (string, error) {
	if m.Remove && !m.Force {
		v, err := placement.Load(tx)
		if err != nil {
			return "", err
		}
		why := f.obstacle(v, m.Disk)
		if v.Positions(m.Disk) > 0 && (!v.Serves(m.Disk) || v.Draining(m.Disk)) && f.setsNeeding(v, m.Disk) > 0 {
			why = hasLastShards
		}
		if why != "" {
			return "", ashlar.E("remove", ashlar.Busy, fmt.Sprintf("disk %d", m.Disk), fmt.Errorf("%s; to give up its data: ashlar disk remove %d --force", why, m.Disk))
		}
	}
	return "set disk", placement.SetDisk(tx, now, m)
}

// removeReplaced updates the observations, and removes the replaced disks that no data needs.
func (f *manager) removeReplaced(ctx context.Context) error {
	v, err := f.l.Placement()
	if err != nil {
		return err
	}
	seen, err := f.observe(v)
	if err != nil {
		return err
	}
	f.drained.Store(&seen)
	all, err := leader.Query(f.l, placement.Replacements)
	if err != nil || len(all) == 0 {
		return err
	}
	if v, err = f.l.Placement(); err != nil { // it must be as new as the records
		return err
	}
	for _, r := range all {
		// For a disk that is not draining, FinishReplacement only deletes the record.
		if v.Draining(r.Old) && (v.Holds(r.Old) || f.obstacle(v, r.Old) != "") {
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
