package master

import (
	"context"
	"errors"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/reconcile"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file has what the masters keep of a reconciliation after they have restarted from it.

// beforeRestore reports whether a disk's position is from before the last reconciliation. Such a
// position does not show that the masters are behind. If the position is not in their history, missed
// says that the disk missed the reconciliation, so it may hold data that they would delete.
func beforeRestore(tx meta.Tx, uuid wire.UUID, at wire.Position) (before, missed bool, err error) {
	var rec placement.Restore
	if _, err := key.Load(tx, key.Restore(), &rec); err != nil || at.Term >= rec.Term {
		return false, false, err
	}
	id, accepted, err := placement.AcceptedDisk(tx, uuid)
	return id != 0, id != 0 && !accepted && !slices.Contains(rec.Disks, uuid), err
}

// listChangedFiles serves wire.ListChangedFiles.
func (l *lead) listChangedFiles(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	from, out := r.Msg.(*wire.ListChangedFiles).From, new(wire.ChangedFiles)
	err := l.view(func(tx meta.Tx) error {
		var rec placement.Restore
		ok, err := key.Load(tx, key.Restore(), &rec)
		if err == nil && !ok {
			err = ashlar.E("list changed files", ashlar.NotExist, "", errors.New("the metadata of this cluster was never restored"))
		}
		if err != nil {
			return err
		}
		if from == 0 {
			out.Restore = rec.Report
		}
		_, hi := key.Range(0, key.KindChanged)
		tx.Scan(key.Changed(from), hi, func(_, v []byte) bool {
			var c reconcile.Change
			err = key.Decode(v, &c)
			out.Files = append(out.Files, c.ChangedFile)
			return err == nil && len(out.Files) < wire.ChangedFilesMax
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, l.confirm(ctx)
}
