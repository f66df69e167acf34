// Package bucket administers S3 buckets, and does their background work. The core serves objects, as it serves
// files.
package bucket

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/audit"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/bucket"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// uptimeInterval is how often the leader stores its uptime. A change of leader loses at most this
// much of it, and extends the running retention periods by as much.
const uptimeInterval = 10 * time.Second

// backfillMax is the number of names whose summaries are written in one commit.
const backfillMax = 256

// Manager maintains the buckets during one term.
type Manager struct {
	l            leader.Leader
	term         *leader.Term
	uptimeBefore int64 // the uptime when the term began

	unsummarized atomic.Uint64 // the inode of a directory that needs summaries, or 0
	requested    leader.Signal
	backfill     leader.Step
}

// New returns the Manager of a term.
func New(l leader.Leader) *Manager {
	return &Manager{l: l, term: l.Term(), backfill: leader.Batches(l, key.KindBackfill, "directory entries summarized",
		func(tx meta.Tx, _ *meta.Env) (bool, error) { return bucket.Backfill(tx, backfillMax) })}
}

// Feature declares the operations on buckets, and their maintenance.
func (f *Manager) Feature() leader.Feature {
	return leader.Feature{
		Operations: []leader.Operation{
			{Request: &wire.CreateBucket{}, Audit: audit.Bucket},
			{Request: &wire.SetBucket{}, Audit: audit.Bucket},
			{Request: &wire.SetBucketUser{}, Audit: audit.None}, // follows the change of a key, which has an event
			{Request: &wire.DeleteBucket{}, Audit: audit.Bucket},
			{Request: &wire.ImportBucket{}, Audit: audit.Bucket},
			{Request: &wire.ListBuckets{}, Serve: f.listBuckets},
		},
		Tasks: []leader.Task{
			{Name: "delete the parts of ended S3 uploads", Step: f.deleteParts},
			{Name: "index large directories for S3 listings", Wake: f.requested.Subscribe(), Step: f.summarize},
			{Name: "store the uptime for object lock", Step: leader.Pass(f.storeUptime)},
		},
		Load: func(tx meta.Tx) (err error) {
			f.uptimeBefore, _, err = meta.Uptime(tx)
			return err
		},
	}
}

// listBuckets serves wire.ListBuckets without a session.
func (f *Manager) listBuckets(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	return leader.QueryConfirmed(ctx, f.l, func(tx meta.Tx) (wire.Message, error) {
		return bucket.List(tx, r.Msg.(*wire.ListBuckets))
	})
}

// Uptime returns the clock that bounds retention periods. It counts monotonic time while the cluster has a leader.
func (f *Manager) Uptime() int64 { return f.uptimeBefore + int64(f.term.Clock.Now().Sub(f.term.Began)) }

// storeUptime stores the uptime when that is due. A cluster without locked objects stores none.
func (f *Manager) storeUptime(ctx context.Context) error {
	due, err := leader.Query(f.l, func(tx meta.Tx) (bool, error) {
		stored, used, err := meta.Uptime(tx)
		return used && f.Uptime()-stored >= int64(uptimeInterval), err
	})
	if err != nil || !due {
		return err
	}
	return f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		meta.SetUptime(tx, f.Uptime())
		return "", nil
	})
}

// deleteParts deletes some parts that did not fit into the commit that ended their upload.
func (f *Manager) deleteParts(ctx context.Context) (more bool, err error) {
	id, err := leader.Query(f.l, func(tx meta.Tx) (ashlar.Inode, error) { return bucket.EndedUpload(tx), nil })
	if err != nil || id == 0 {
		return false, err
	}
	return true, f.l.Change(ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		return "parts of an ended upload deleted", bucket.ReapUpload(tx, env.Timestamp(), env.Opens, id)
	})
}

// RequestSummaries notes a large directory in which a listing had to read inodes. If another request
// replaces this one, the next listing repeats it.
func (f *Manager) RequestSummaries(dir ashlar.Inode) {
	f.unsummarized.Store(uint64(dir))
	f.requested.Notify()
}

// summarize queues the requested directory, and writes one batch of summaries.
func (f *Manager) summarize(ctx context.Context) (more bool, err error) {
	if dir := ashlar.Inode(f.unsummarized.Swap(0)); dir != 0 {
		err := f.l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
			bucket.Summarize(tx, dir)
			return "directory summarized", nil
		})
		if err != nil {
			return false, err
		}
	}
	return f.backfill(ctx)
}
