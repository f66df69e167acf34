package audit

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Snapshot is the Rule for the operations on volume snapshots. It adds no events for temporary snapshots, nor
// for the routine work of schedules and backups.
func Snapshot(log event.Log, by *wire.Principal, o *wire.Operation) func(wire.Message) error {
	var m wire.DeleteSnapshot
	switch b := o.Body.(type) {
	case *wire.CreateSnapshot:
		m.Volume = b.Volume
	case *wire.DeleteSnapshot:
		m = *b
	case *wire.RollbackSnapshot:
		m.Volume, m.ID = b.Volume, b.ID
	}
	all, err := namespace.Snapshots(log.Tx, m.Volume)
	var named wire.VolumeSnapshot
	if n := slices.IndexFunc(all, func(s *namespace.Snapshot) bool { return s.ID == m.ID }); n >= 0 {
		named = all[n].VolumeSnapshot
	}
	return func(reply wire.Message) error {
		var v namespace.Volume
		if _, loadErr := key.Load(log.Tx, key.Volume(m.Volume), &v); err != nil || loadErr != nil {
			return cmp.Or(err, loadErr)
		}
		s, what := &named, event.SnapshotPrefix+named.Name+" deleted"
		if taken, ok := reply.(*wire.VolumeSnapshot); ok && m.ID == 0 {
			s, what = taken, event.SnapshotPrefix+taken.Name+" created"
		} else if ok {
			s, what = taken, event.RollbackPrefix+named.Name+"; snapshot "+taken.Name+" has the previous state"
		}
		if s.Session != 0 || isOwn(by, log.By.Host) && s.Owner != "" {
			return nil
		}
		return log.Add(wire.Event{Kind: wire.EventVolume, Subject: v.Name, What: what})
	}
}
