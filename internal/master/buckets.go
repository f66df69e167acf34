package master

import (
	"context"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/leasing"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// uptimeInterval is how often the leader stores its uptime. A change of leader loses at most this
// much of it, and extends the running retention periods by as much.
const uptimeInterval = 10 * time.Second

// readBucket serves a read of a bucket from a snapshot, beside the evaluator. If a mount may have
// buffered changes that the read must show, the evaluator serves it and recalls the leases.
func (l *lead) readBucket(ctx context.Context, o *wire.Operation) (wire.Message, error) {
	if err := l.confirm(ctx); err != nil {
		return nil, err
	}
	reply, current, err := l.readSnapshot(o)
	if !current {
		return l.evaluated(ctx, o)
	}
	if err := l.confirm(ctx); err != nil {
		return nil, err
	}
	return reply, err
}

// readSnapshot evaluates a read of a bucket. current is false if another session has or had an
// exclusive lease that may hide a change from it.
func (l *lead) readSnapshot(o *wire.Operation) (reply wire.Message, current bool, err error) {
	var visited leasing.Visited
	ended := l.leases.ExclusiveEnded()
	reply, err = l.readOnce(o, &visited)
	visited.AddListed(reply)
	return reply, !l.leases.Blocked(o.Session, visited.Inodes, ashlar.LeaseShared) && l.leases.ExclusiveEnded() == ended, err
}

// lowerWriteOnce lowers the exclusive leases on write-once files that a hello claims. No leader has
// granted such a lease.
func (l *lead) lowerWriteOnce(claimed []wire.HeldLease) error {
	var exclusive []ashlar.Inode
	for _, h := range claimed {
		if h.Mode == ashlar.LeaseExclusive {
			exclusive = append(exclusive, h.Inode)
		}
	}
	writeOnce, err := l.writeOnceAmong(exclusive)
	for n := range claimed {
		if h := &claimed[n]; writeOnce[h.Inode] {
			h.Mode = min(h.Mode, ashlar.LeaseShared)
		}
	}
	return err
}

func (l *lead) writeOnceAmong(inos []ashlar.Inode) (map[ashlar.Inode]bool, error) {
	return query(l, func(tx meta.Tx) (map[ashlar.Inode]bool, error) { return namespace.WriteOnceAmong(tx, inos), nil })
}

// uptime returns the clock that bounds retention periods. It counts monotonic time while the
// cluster has a leader.
func (l *lead) uptime() int64 { return l.uptimeBefore + int64(l.m.clk.Now().Sub(l.began)) }

// storeUptime stores the uptime when that is due. A cluster without locked objects stores none.
func (l *lead) storeUptime() {
	due, err := query(l, func(tx meta.Tx) (bool, error) {
		stored, used, err := meta.Uptime(tx)
		return used && l.uptime()-stored >= int64(uptimeInterval), err
	})
	if err == nil && due {
		err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
			meta.SetUptime(tx, l.uptime())
			return "", nil
		})
	}
	l.logged("store the uptime for object lock", err)
}

// reapUploads deletes the parts that did not fit into the commit that ended their upload.
func (l *lead) reapUploads() {
	for l.ctx.Err() == nil {
		id, err := query(l, func(tx meta.Tx) (ashlar.Inode, error) { return namespace.EndedUpload(tx), nil })
		if err != nil || id == 0 {
			l.logged("cannot list the ended uploads", err)
			return
		}
		err = l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
			return "parts of an ended upload deleted", namespace.ReapUpload(tx, l.timestamp(), l.leasing.OpenFiles(), id)
		})
		if err != nil {
			l.logged("delete the parts of an ended upload", err)
			return
		}
	}
}

// backfillMax is the number of names whose summaries are written in one commit.
const backfillMax = 256

// requestSummaries notes a large directory in which a listing had to read inodes. A request that
// another one replaces is repeated by the next listing.
func (l *lead) requestSummaries(dir ashlar.Inode) {
	l.unsummarized.Store(uint64(dir))
	l.tidy()
}

// summarize writes the summaries of large directories, in small commits.
func (l *lead) summarize() {
	const failure = "cannot index a large directory for S3 listings"
	if dir := ashlar.Inode(l.unsummarized.Swap(0)); dir != 0 {
		l.logged(failure, l.change(l.ctx, func(tx meta.Tx, _ int64) (string, error) {
			return "directory summarized", namespace.Summarize(tx, dir)
		}))
	}
	l.littleByLittle(failure, key.KindBackfill, func(tx meta.Tx) (bool, error) { return namespace.Backfill(tx, backfillMax) })
}

// listingReader reads a snapshot for a listing, which looks up an inode and an extended attribute
// for every key. It keeps a cursor for each of the two kinds.
type listingReader struct {
	*kv.Snap
	inodes, xattrs *kv.Cursor
}

// Get implements reader.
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
