package master

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
)

// reapMax is how many orphans one commit changes.
const reapMax = 128

// noOrphan is higher than every inode.
const noOrphan ashlar.Inode = math.MaxUint64

// orphanBound is a lower bound of the orphans' inode numbers. Each S3 upload is an orphan at first
// and leaves a tombstone in the store. The bound lets the periodic scan skip these tombstones.
type orphanBound struct {
	searchMu sync.Mutex // one search at a time

	mu    sync.Mutex // taken inside searchMu, never held during a read
	bound ashlar.Inode
}

// applied must be called after the store has applied ops.
func (b *orphanBound) applied(ops []kv.Op) {
	for _, op := range ops {
		if ino, ok := key.OrphanOf(op.Key); ok && !op.Delete {
			b.lower(ino)
		}
	}
}

func (b *orphanBound) lower(ino ashlar.Inode) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bound = min(b.bound, ino)
}

// first returns the lowest orphan or noOrphan, and raises the bound to it.
func (b *orphanBound) first(read func(func(meta.Tx) error) error) (ino ashlar.Inode, err error) {
	b.searchMu.Lock()
	defer b.searchMu.Unlock()
	b.mu.Lock()
	ino, b.bound = b.bound, noOrphan // an orphan that the read misses lowers the bound again
	b.mu.Unlock()
	if ino == noOrphan {
		return ino, nil
	}
	err = read(func(tx meta.Tx) error {
		ino = append(namespace.Orphans(tx, ino, 1), noOrphan)[0]
		return nil
	})
	b.lower(ino) // the former bound if the read failed
	return ino, err
}

// changeOrphans calls change for each orphan that due selects, in batches, starting at from. due sees the
// committed state, so change has to check again.
func (l *leaderCore) changeOrphans(from ashlar.Inode, note string, due func(meta.Tx, ashlar.Inode) bool, change func(tx meta.Tx, now int64, ino ashlar.Inode) error) error {
	for l.ctx.Err() == nil {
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
func (l *leaderCore) reapOrphans(context.Context) error {
	if !l.opens.complete() {
		return nil
	}
	first, err := l.orphans.first(l.Read)
	if err != nil || first == noOrphan {
		return err
	}
	isOpen := l.leasing.OpenFiles().IsOpen
	return l.changeOrphans(first, "orphans removed", func(tx meta.Tx, ino ashlar.Inode) bool {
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

// retainOrphans keeps the orphans of an expired session for Config.OrphanGrace if its client may come
// back. It is called before the session's open files and leases are released.
func (l *leaderCore) retainOrphans(id ashlar.SessionID) error {
	l.sessMu.Lock()
	s := l.sessions[id]
	mayReturn := s != nil && s.mayReturn && !l.m.liveness.isDead(s.process) && !l.revoked(s)
	known := mayReturn && s.hello // otherwise any orphan may be one of its files
	l.sessMu.Unlock()
	if !mayReturn {
		return nil
	}
	return l.changeOrphans(0, "orphans of a lost session retained", func(_ meta.Tx, ino ashlar.Inode) bool {
		return !known || l.opens.has(id, ino) || l.leases.HeldBy(ino, id)
	}, func(tx meta.Tx, now int64, ino ashlar.Inode) error {
		return namespace.Retain(tx, ino, id, now+int64(l.m.cfg.OrphanGrace))
	})
}
