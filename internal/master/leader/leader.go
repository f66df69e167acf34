// Package leader is the interface between the core of the leading master and its features.
//
// The core implements [Leader]. Each package below master/feature uses it, and describes itself to the
// core as a [Feature]. The core constructs all features again for each Raft term, so their memory is
// lost when the leadership moves.
package leader

import (
	"context"
	"math"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Leader is the core of the leading master during one term. It is safe for concurrent use.
type Leader interface {
	// Term returns the settings, clocks and signals of the term.
	Term() *Term
	// OperationTime returns the time for timeouts, in nanoseconds since 1970. It never goes back.
	OperationTime() int64

	Reader
	// Confirm verifies that this master still leads, so the store has every acknowledged change (I-2).
	Confirm(context.Context) error
	// Change runs a transaction, and returns when its writes are committed and applied. If the
	// transaction fails, nothing is written. After any other error, the outcome is unknown.
	Change(context.Context, Transaction) error
	// ChangeCached is Change for inodes that clients may have cached. It recalls their leases, and
	// may run the transaction several times.
	ChangeCached(context.Context, Transaction) error
	// Evaluate serves a session's operation as the core does without [Operation.InSession].
	// Unless adjust is nil, it modifies the environment of a change.
	Evaluate(ctx context.Context, by *rpc.Peer, o *wire.Operation, adjust func(*meta.Env)) (wire.Message, error)

	// Placement returns the committed pools, nodes, disks and groups. The caller must not modify them.
	Placement() (*placement.View, error)
	// PlacementChanged returns a channel that is closed at the next change of the placement.
	PlacementChanged() <-chan struct{}
	// Facts returns the latest reports of the chunkservers.
	Facts(*placement.View) *placement.Facts
	// Chunkserver returns the node that owns a live chunkserver session.
	Chunkserver(ashlar.SessionID) (ashlar.NodeID, error)
	// Masters returns the state of the Raft group, with the current addresses of its members.
	Masters(context.Context) (consensus.Status, error)

	// Call sends a request to a node.
	Call(ctx context.Context, addr string, request, reply wire.Message) error
	// Wait returns when ch is ready or d has passed. It fails when ctx or the term ends. ch may be nil.
	Wait(ctx context.Context, ch <-chan struct{}, d time.Duration) error
	// Go starts a goroutine, for which the end of the term waits. It returns false if the term has ended.
	Go(func()) bool
}

// Reader reads the applied metadata.
type Reader interface {
	// Read calls f with a consistent snapshot, and returns f's error. A failed read of the store aborts f
	// with a panic that Read recovers. So f must release its locks with defer, and must not keep the transaction.
	Read(f func(meta.Tx) error) error
}

// Transaction changes the metadata. Transactions run one at a time, so it must be short and must not
// wait. It must check again everything that its caller has read before. The note goes into the Raft log.
type Transaction = func(tx meta.Tx, env *meta.Env) (note string, err error)

// Forever makes [Leader.Wait] wait without a time limit.
const Forever time.Duration = math.MaxInt64

// ErrTermEnded sends a client to the next leader.
var ErrTermEnded = consensus.ErrNotLeader

// Query is [Reader.Read] for a function with a result.
func Query[T any](r Reader, f func(meta.Tx) (T, error)) (result T, err error) {
	err = r.Read(func(tx meta.Tx) (err error) {
		result, err = f(tx)
		return err
	})
	return result, err
}

// Exists reports whether the store has a key.
func Exists(r Reader, k []byte) (bool, error) {
	return Query(r, func(tx meta.Tx) (bool, error) {
		_, ok := tx.Get(k)
		return ok, nil
	})
}

// QueryConfirmed is a linearizable [Query] (I-2).
func QueryConfirmed[T any](ctx context.Context, l Leader, f func(meta.Tx) (T, error)) (T, error) {
	var none T
	if err := l.Confirm(ctx); err != nil { // the store now has every acknowledged change
		return none, err
	}
	result, err := Query(l, f)
	if err := l.Confirm(ctx); err != nil {
		return none, err
	}
	return result, err
}

// ChangeUntilDone commits batches until one reports that no work is left.
func ChangeUntilDone(ctx context.Context, l Leader, batch func(meta.Tx, *meta.Env) (more bool, note string, err error)) error {
	for more := true; more; {
		err := l.Change(ctx, func(tx meta.Tx, env *meta.Env) (note string, err error) {
			more, note, err = batch(tx, env)
			return note, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
