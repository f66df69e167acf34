// Package tier moves the data of placement groups between their replicas and erasure-coded stripes.
//
// Each disk has a [Worker], which handles the groups that the disk leads. It encodes idle chunks, gives all
// replicas the same references, and deletes the stripes that no replica references. No step changes any content,
// so an interruption needs no recovery. See docs/internals/protocol/tier.md.
package tier

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardset"
	"github.com/ashlarfs/ashlar/internal/chunkserver/stripe"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Group is the serving primary of a placement group in one epoch. All methods fail once that epoch has ended.
type Group interface {
	Config() *ashlar.Group
	// Context ends with the epoch.
	Context() context.Context
	// Ask sends a request to a replica, which may be the primary. It does not report a replica that fails.
	Ask(ctx context.Context, disk ashlar.DiskID, req, reply wire.Message) error
	// Release performs wire.ReleaseBlocks on all replicas while requests to the chunk wait. It first calls allow, which may refuse.
	Release(k wire.ChunkKey, to *wire.ColdBlocks, allow func() error) error
	// Repair repairs a chunk on the primary, including its cold blocks.
	Repair(k wire.ChunkKey) error
	// YieldToClients waits briefly while the disk serves clients.
	YieldToClients(context.Context)
}

// Shards is the cluster's shard sets. [shardset.Node] implements it.
type Shards interface {
	Map() *wire.TierMap
	CheckSpare(ctx context.Context, set *wire.ShardSet, request wire.CheckSpare) error
	Store(ctx context.Context, set *wire.ShardSet, id wire.StripeID, e *stripe.Encoded, chunk stripe.Chunk) error
	Present(ctx context.Context, id wire.StripeID) (bool, error)
	DataBytes(ctx context.Context, id wire.StripeID) (int, error)
	List(ctx context.Context, pool uint32, group ashlar.PGID, visit func(shardset.Listed) error) (complete bool, err error)
	Retire(ctx context.Context, ids []wire.StripeID) error
	Reinstate(ctx context.Context, ids []wire.StripeID) error
	Remove(ctx context.Context, ids []wire.StripeID) error
}

// Config describes the disk of a Worker.
type Config struct {
	Disk   ashlar.DiskID
	Store  *chunkstore.Disk
	Shards Shards
	// Groups returns the groups that the disk serves as their primary, in order.
	Groups func() []Group
	// Encoder is the same for all workers of a node.
	Encoder *Encoder
	// Retention is how long a retired stripe is kept, and AuditEvery how often a group is audited without a cause.
	// Zero selects a day.
	Retention, AuditEvery time.Duration
	// MinBytes is the least data of a chunk that is encoded. Zero selects one region for each data shard.
	MinBytes uint64
	Clock    clock.Clock
	Log      *slog.Logger
}

// Encoder has the memory that a node uses for encoding.
type Encoder struct {
	memory     *semaphore.Weighted // counts the data of the chunks that are being encoded, without the parity
	compressor stripe.Compressor
}

// NewEncoder returns an idle Encoder.
func NewEncoder() *Encoder { return &Encoder{memory: semaphore.NewWeighted(2 * ashlar.ChunkSizeMax)} }

func (e *Encoder) newBuilder(p *wire.TierPolicy, size int) *stripe.Builder {
	if p.Compress {
		return stripe.NewBuilder(p.Code, &e.compressor, size)
	}
	return stripe.NewBuilder(p.Code, nil, size)
}
