package namespace

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Shared tells whether an NFS client has a file open.
func Shared(tx key.Tx, ino ashlar.Inode) bool {
	_, ok := tx.Get(key.Share(ino))
	return ok
}

// SetDenied sets or clears ashlar.Denied of a file, if that is still there. Its times stay.
func SetDenied(tx key.Tx, ino ashlar.Inode, denied bool) error {
	o := &Op{Tx: tx, Name: "deny"}
	i, err := o.Inode(ino)
	if errors.Is(err, ashlar.Stale) || wire.InSnapshot(ino) {
		return nil
	} else if err != nil || IsVolumeRoot(i) { // there the bit is wire.HidesSnapshots
		return err
	}
	if i.Attr.Flags &^= ashlar.Denied; denied {
		i.Attr.Flags |= ashlar.Denied
	}
	o.Put(i)
	return nil
}
