package namespace

import (
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The type op has the methods for files and directories. Each feature extends it with a type of its
// own. A call such as o.trash().deleteName therefore shows where a file operation enters a feature.
type (
	// trashOp keeps, lists, restores and purges deleted files and volumes.
	trashOp struct{ *op }
	// snapshotOp manages volume snapshots, and saves old values before a change (copy-on-write).
	snapshotOp struct{ *op }
	// bucketsOp manages the records of buckets and objects. An operation on one bucket uses [bucketOp].
	bucketsOp struct{ *op }
	// summaryOp maintains the index that speeds up S3 listings of large directories.
	summaryOp struct{ *op }
	// quotaOp sets, moves and recounts directory quotas.
	quotaOp struct{ *op }
	// ownerOp sets, counts and enforces user and group quotas.
	ownerOp struct{ *op }
)

func (o *op) trash() trashOp        { return trashOp{o} }
func (o *op) snapshots() snapshotOp { return snapshotOp{o} }
func (o *op) buckets() bucketsOp    { return bucketsOp{o} }
func (o *op) quota() quotaOp        { return quotaOp{o} }
func (o *op) owners() ownerOp       { return ownerOp{o} }
func (o *op) summaries() summaryOp  { return summaryOp{o} }

// dispatchFeatures offers a request to each feature.
func (o *op) dispatchFeatures(body wire.Message) (reply wire.Message, handled bool, err error) {
	if m, ok := body.(*wire.CloneTemporary); ok {
		reply, err = o.cloneTemporary(m)
		return reply, true, err
	}
	if reply, handled, err = o.buckets().dispatchBucket(body); handled {
		return reply, true, err
	}
	if reply, handled, err = o.snapshots().dispatchSnapshot(body); handled {
		return reply, true, err
	}
	if reply, handled, err = o.pools().dispatchPool(body); handled {
		return reply, true, err
	}
	return o.trash().dispatchTrash(body)
}
