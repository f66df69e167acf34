// Package trash lists, restores and purges deleted files and volumes, on top of package namespace.
//
// [namespace.TrashStore] adds an entry when a file operation deletes a name. [Dispatch] evaluates the requests,
// including the deletion of a volume. The leader chooses entries with [All] and [FreedByEntries], and deletes them
// with [Purge]. docs/internals/protocol/trash.md describes the design.
package trash

import (
	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Dispatch dispatches the operations on the trash.
func Dispatch(o *namespace.Op, body wire.Message) (reply wire.Message, handled bool, err error) {
	switch m := body.(type) {
	case *wire.SetTrash:
		reply, err = setTrash(o, m)
	case *wire.ListTrash:
		reply, err = listTrash(o, m)
	case *wire.ListRemovals:
		reply, err = listRemovals(o, &m.ListTrash)
	case *wire.ListTrashGaps:
		reply, err = listGaps(o, m)
	case *wire.RestoreTrash:
		reply, err = restoreTrash(o, m)
	case *wire.LeaveInTrash:
		reply, err = leaveInTrash(o, m)
	case *wire.EmptyTrash:
		reply, err = emptyTrash(o, m)
	case *wire.DeleteVolume:
		reply, err = deleteVolume(o, m)
	case *wire.RestoreVolume:
		reply, err = restoreVolume(o, m)
	case *wire.EraseVolume:
		reply, err = eraseDeletedVolume(o, m)
	default:
		return nil, false, nil
	}
	return reply, true, err
}

// setTrash evaluates wire.SetTrash.
func setTrash(o *namespace.Op, m *wire.SetTrash) (wire.Message, error) {
	o.Name = "set trash retention"
	id, _, ok, err := o.VolumeNamed(m.Volume)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, o.Fail(ashlar.NotExist, m.Volume)
	case m.Retention < 0:
		return nil, o.Reject(ashlar.Invalid, "the retention is negative")
	}
	o.Trash().Record(id).Retention = m.Retention
	o.Log(o.Name).Text(m.Volume).Number(uint64(m.Retention))
	return &wire.Empty{}, nil
}
