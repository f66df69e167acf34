package snapshot

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/lease"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// selectLeases is lease.Table.Select with the volumes that tx gives.
func (f *manager) selectLeases(tx meta.Tx, s lease.Selection) (inos []ashlar.Inode, complete bool) {
	return f.leasing.Leases.Select(s, func(ino ashlar.Inode) ashlar.VolumeID { return namespace.VolumeOfInode(tx, ino) })
}

// appliedLeases is selectLeases with the applied metadata.
func (f *manager) appliedLeases(s lease.Selection) (inos []ashlar.Inode, complete bool, err error) {
	err = f.l.Read(func(tx meta.Tx) error {
		inos, complete = f.selectLeases(tx, s)
		return nil
	})
	return inos, complete, err
}

// recallOnce recalls the leases on some inodes, and waits for the answers. Clients may get the leases again.
func (f *manager) recallOnce(ctx context.Context, inos []ashlar.Inode, keep wire.LeaseMode) error {
	for first := true; first || len(inos) > 0; first = false {
		n := min(len(inos), wire.RecallsMax)
		s := f.leasing.Leases.Sweep(inos[:n], keep)
		for done, changed := s.Done(); !done; done, changed = s.Done() {
			if err := f.l.Wait(ctx, changed, leader.Forever); err != nil {
				return err
			}
		}
		inos = inos[n:]
	}
	return nil
}

// recallAll returns when there are no more leases of a selection. Nothing may grant new ones.
func (f *manager) recallAll(ctx context.Context, s lease.Selection) error {
	for {
		inos, complete, err := f.appliedLeases(s)
		if err != nil || complete && len(inos) == 0 {
			return err
		}
		if err := f.recallOnce(ctx, inos, s.Keep); err != nil {
			return err
		}
	}
}
