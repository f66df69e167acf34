package master

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// reapMax is how many orphans one commit changes.
const reapMax = 128

// changeOrphans calls change for each orphan that due selects, in batches. due sees the committed
// state, so change has to check again.
func (l *lead) changeOrphans(note string, due func(meta.Tx, ashlar.Inode) bool, change func(tx meta.Tx, now int64, ino ashlar.Inode) error) error {
	for from := ashlar.Inode(0); l.ctx.Err() == nil; {
		var orphans, batch []ashlar.Inode
		err := l.Read(func(tx meta.Tx) error {
			orphans = namespace.Orphans(tx, from, reapMax)
			batch = slices.DeleteFunc(slices.Clone(orphans), func(ino ashlar.Inode) bool { return !due(tx, ino) })
			return nil
		})
		if err != nil {
			return err
		}
		if len(batch) > 0 {
			err := l.Change(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
				for _, ino := range batch {
					if err := change(tx, env.Now, ino); err != nil {
						return "", err
					}
				}
				return note, nil
			})
			if err != nil {
				return err
			}
		}
		if len(orphans) < reapMax {
			return nil
		}
		from = orphans[len(orphans)-1] + 1
	}
	return l.ctx.Err()
}

// reapOrphans removes inodes without names that no client has open any more. It also ends the retention
// of orphans whose client has come back, so that their space is free as soon as they are closed.
func (l *lead) reapOrphans(context.Context) error {
	if !l.opens.complete() {
		return nil
	}
	isOpen := l.leasing.OpenFiles().IsOpen
	return l.changeOrphans("orphans removed", func(tx meta.Tx, ino ashlar.Inode) bool {
		r, _, err := namespace.RetentionOf(tx, ino)
		if isOpen(ino) {
			return r.Reclaimed(l.opens.newest(ino))
		}
		return err != nil || r.Until <= l.OperationTime() && !namespace.Shared(tx, ino)
	}, func(tx meta.Tx, now int64, ino ashlar.Inode) error {
		if isOpen(ino) {
			return namespace.EndRetention(tx, ino, l.opens.newest(ino))
		}
		if r, _, err := namespace.RetentionOf(tx, ino); err != nil || r.Until > now {
			return err
		}
		return namespace.Reap(tx, ino)
	})
}

// retainOrphans keeps the orphans of a lost session for Config.OrphanGrace if its client may come
// back. It is called before the session's open files and leases are released.
func (l *lead) retainOrphans(id ashlar.SessionID) error {
	l.sessMu.Lock()
	s := l.sessions[id]
	mayReturn := s != nil && s.mayReturn && !l.m.witnesses.isDead(s.process) && !l.revoked(s)
	known := mayReturn && s.hello // otherwise any orphan may be one of its files
	l.sessMu.Unlock()
	if !mayReturn {
		return nil
	}
	return l.changeOrphans("orphans of a lost session retained", func(_ meta.Tx, ino ashlar.Inode) bool {
		return !known || l.opens.has(id, ino) || l.leases.HeldBy(ino, id)
	}, func(tx meta.Tx, now int64, ino ashlar.Inode) error {
		return namespace.Retain(tx, ino, id, now+int64(l.m.cfg.OrphanGrace))
	})
}
