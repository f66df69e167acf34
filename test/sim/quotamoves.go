package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Directory trees move between quotas, as they do for SMB clients. The leader recounts a moved tree in the
// background. In the end no directory may be missing, and each quota must count exactly what it contains.

const (
	withQuotaMoves = "quota-moves"
	movedQuotas    = 2
	movedDirs      = 6
	movePause      = 2 * time.Second
)

// makeQuotaTrees makes the directories with quotas, and a chain of directories in the last.
func (r *run) makeQuotaTrees(ctx context.Context) (err error) {
	if r.c.quotaTop, err = r.makeDir(ctx, r.c.volume.Root, withQuotaMoves); err != nil {
		return err
	}
	var dir ashlar.Inode
	for i := range movedQuotas {
		if dir, err = r.makeDir(ctx, r.c.quotaTop, fmt.Sprint("quota", i)); err != nil {
			return err
		}
		if err := r.administer(&wire.SetQuota{Inode: dir, Set: wire.QuotaInodes, Inodes: 100}); err != nil {
			return err
		}
	}
	for i := 0; i < movedDirs && err == nil; i++ {
		dir, err = r.makeDir(ctx, dir, fmt.Sprint("dir", i))
	}
	return err
}

// moveAcrossQuotas moves a random directory into another one. The leader refuses a move that would make a loop.
func (w *worker) moveAcrossQuotas() {
	w.linger(movePause)
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	entries, err := w.listTree(ctx, w.c.quotaTop)
	if tolerate(err) {
		return
	}
	from, to := entries[w.rng.IntN(len(entries))], entries[w.rng.IntN(len(entries))]
	if from.dir == w.c.quotaTop {
		return
	}
	m := &wire.Rename{OldParent: from.dir, OldName: from.Name, NewParent: to.Inode, NewName: from.Name, Flags: wire.RenameAcrossQuotas}
	if err = w.conn.Do(ctx, ashlar.Cred{Checked: true}, m, &wire.Entry{}); errors.Is(err, ashlar.CrossVolume) || errors.Is(err, ashlar.Quota) {
		w.wrong("cannot move %s into %s: %v", from.Name, to.Name, err)
	}
	tolerate(err)
	w.c.trace.add("client %d moves %s into %s: %v", w.id, from.Name, to.Name, err)
}

// endQuotaMoves waits until the quotas are exact.
func (r *run) endQuotaMoves() error {
	if !r.c.conf.has(withQuotaMoves) {
		return nil
	}
	defer setNode(setNode(r.admin.node))
	return eventually(repairTimeout, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
		defer cancel()
		w := r.admin.workers[0]
		entries, err := w.listTree(ctx, r.c.quotaTop)
		if err != nil || len(entries) != movedQuotas+movedDirs {
			return errors.Join(fmt.Errorf("%d of %d directories remain after the moves between quotas", len(entries), movedQuotas+movedDirs), err)
		}
		for _, e := range entries {
			if e.dir != r.c.quotaTop {
				continue
			}
			var quotas wire.QuotasReply
			below, err := w.listTree(ctx, e.Inode)
			if err = errors.Join(err, w.conn.Do(ctx, ashlar.Cred{Checked: true}, &wire.GetQuotas{Inode: e.Inode}, &quotas)); err != nil {
				return err
			}
			if q := quotas.List[0]; q.Counting || q.Inodes != uint64(1+len(below)) {
				return fmt.Errorf("%s has %d inodes, but its quota is %+v", e.Name, 1+len(below), q)
			}
		}
		return nil
	})
}
