package master

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// readBucket serves a read of a bucket from a snapshot, beside the evaluator. If a mount may have
// buffered changes that the read must show, the evaluator serves it and recalls the leases.
func (l *leaderCore) readBucket(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	if err := l.Confirm(ctx); err != nil {
		return nil, err
	}
	reply, current, err := l.readSnapshot(o)
	if !current {
		return l.evaluated(ctx, o)
	}
	if err := l.Confirm(ctx); err != nil {
		return nil, err
	}
	return reply, err
}

// readSnapshot evaluates a read of a bucket. current is false if another session has or had an
// exclusive lease that may hide a change from it.
func (l *leaderCore) readSnapshot(o *wire.Operation) (reply wire.Message, current bool, err error) {
	var visited leasing.Visited
	ended := l.leases.ExclusiveEnded()
	reply, err = l.readOnce(o, &visited)
	visited.AddListed(reply)
	return reply, !l.leases.Blocked(o.Session, visited.Inodes, wire.LeaseShared) && l.leases.ExclusiveEnded() == ended, err
}

// lowerWriteOnce lowers the exclusive leases on write-once files that a hello claims. No leader has
// granted such a lease.
func (l *leaderCore) lowerWriteOnce(claimed []wire.HeldLease) error {
	var exclusive []ashlar.Inode
	for _, h := range claimed {
		if h.Mode == wire.LeaseExclusive {
			exclusive = append(exclusive, h.Inode)
		}
	}
	writeOnce, err := l.writeOnceAmong(exclusive)
	for n := range claimed {
		if h := &claimed[n]; writeOnce[h.Inode] {
			h.Mode = min(h.Mode, wire.LeaseShared)
		}
	}
	return err
}

func (l *leaderCore) writeOnceAmong(inos []ashlar.Inode) (map[ashlar.Inode]bool, error) {
	return leader.Query(l, func(tx meta.Tx) (map[ashlar.Inode]bool, error) { return namespace.WriteOnceAmong(tx, inos), nil })
}

// listingReader reads a snapshot for a listing, which looks up an inode and an extended attribute
// for every key. It keeps a cursor for each of the two kinds.
type listingReader struct {
	*kv.Snap
	inodes, xattrs *kv.Cursor
}

func (r *listingReader) Get(k []byte) (value []byte, ok bool, err error) {
	var c **kv.Cursor
	switch key.KindOf(k) {
	case key.KindInode:
		c = &r.inodes
	case key.KindXattr:
		c = &r.xattrs
	default:
		return r.Snap.Get(k)
	}
	if *c == nil {
		if *c, err = r.Cursor(); err != nil {
			return nil, false, err
		}
	}
	return (*c).Get(k)
}

func (r *listingReader) closeCursors() {
	for _, c := range []*kv.Cursor{r.inodes, r.xattrs} {
		if c != nil {
			c.Close()
		}
	}
}
