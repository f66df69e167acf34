package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// prepareChown prepares a change of a file's user or group in a volume with user or group quotas. It
// commits the buffered data, so that the data moves to the new owner together with the file. It reports
// whether the change may be buffered. Only root's may, because no quota refuses it. i is nil for a
// file that is not open.
func (fs *FS) prepareChown(ctx context.Context, cred *ashlar.Cred, i *inode, m *wire.SetAttr) (mayBuffer bool, err error) {
	if m.Valid&(wire.SetUID|wire.SetGID) == 0 {
		return true, nil
	}
	if was, ok := fs.Known(m.Inode); ok {
		if uid, gid := m.OwnerAfter(&was); uid == was.UID && gid == was.GID {
			return true, nil
		}
	}
	byOwner, recent := fs.headrooms.countsOwners()
	if !recent && cred.UID != 0 && cred.Checked && fs.o.WriteBehind {
		r, err := fs.QuotaHeadroom(ctx, fs.Root())
		if err != nil {
			return false, err
		}
		byOwner = r.ByOwner
		fs.headrooms.setByOwner(byOwner)
	}
	if !byOwner {
		return true, nil
	}
	if i != nil {
		if err = i.flush(ctx, false); err == nil {
			err = i.commit(ctx)
		}
	}
	return cred.UID == 0, err
}
