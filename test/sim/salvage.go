package sim

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// salvageFiles accepts the loss of the destroyed blocks in half of the runs. No file may stay unreadable,
// unless it waits for an absent disk. The final check of the replicas shows that no other block has changed.
func (r *run) salvageFiles() error {
	if !r.c.survival.AnyDestroyed() || newRand(r.c.conf.Seed, "salvage").IntN(2) == 0 {
		return nil
	}
	return eventually(repairTimeout, func() error {
		files, err := r.unreadableFiles()
		if err != nil || len(files) == 0 {
			return err
		}
		var result wire.Salvaged
		if err := r.askLeader(&wire.SalvageFiles{Inodes: files}, &result); err != nil {
			return err
		}
		return fmt.Errorf("the inodes %v are unreadable after a salvage: %+v", files, result)
	})
}

// unreadableFiles returns one page of the files that have unreadable blocks and await no disk.
func (r *run) unreadableFiles() (files []ashlar.Inode, err error) {
	for m := new(wire.ListDamaged); len(files) == 0; {
		var page wire.DamagedFiles
		if err := r.askLeader(m, &page); err != nil || len(page.Files) == 0 {
			return nil, err
		}
		for _, f := range page.Files {
			if m.After = f.Inode; f.Unreadable > 0 && len(f.Awaits) == 0 {
				files = append(files, f.Inode)
			}
		}
	}
	return files, nil
}
