// Package shardset stores stripes on the disks of shard sets, reads them back, and keeps the sets complete.
// docs/internals/protocol/shards.md describes the protocol.
//
// A [Node] has three parts. The reporter exchanges the node's holdings for the leader's map. The client accesses
// the shards on all nodes. Each local disk serves, rebuilds and scrubs its own shards.
package shardset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/shardstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Config connects a Node to its chunkserver.
type Config struct {
	Session ashlar.SessionID
	Clock   clock.Clock
	Log     *slog.Logger
	Disks   []Disk

	CallLeader func(ctx context.Context, request, reply wire.Message) error
	CallNode   func(ctx context.Context, addr string, request, reply wire.Message) error
	// Spawn starts a goroutine that may hang on a disk. It returns false if the incarnation is ending.
	Spawn func(func()) bool
	// Groups describes the groups that the node leads. It may be nil, and must not wait for a disk.
	Groups func() []wire.GroupTier
}

// Disk is a disk of the chunkserver.
type Disk struct {
	ID    ashlar.DiskID
	Store shardstore.Config
	// Spend waits until n bytes of a shard may be rebuilt from fanIn other shards. It fails while the pool's repair is paused.
	Spend func(ctx context.Context, pool uint32, n, fanIn int) error
	// ServeClient records that a client waits for the disk, until done is called.
	ServeClient func() (done func())
	// YieldToClients waits briefly while the disk serves clients.
	YieldToClients func(context.Context)
	// Usage returns the last known free and total bytes, without waiting.
	Usage func() (free, total uint64)
	// StripesEnabled reports whether the disk may have references. It may be nil, and must not wait.
	StripesEnabled func() bool
}

// Node is the access to shards of one incarnation of a chunkserver.
type Node struct {
	*Client
	reporter *reporter
}

// New returns a node. It does nothing until Run is called.
func New(cfg Config) *Node {
	r := newReporter(&cfg)
	c := &Client{cfg: &cfg, reporter: r, local: map[ashlar.DiskID]*disk{}, repairs: make(chan wire.StripeID, repairQueue)}
	for _, d := range cfg.Disks {
		c.local[d.ID] = newDisk(d, c)
		r.disks = append(r.disks, c.local[d.ID])
	}
	return &Node{Client: c, reporter: r}
}

// Run does the node's background work until ctx ends.
func (n *Node) Run(ctx context.Context) {
	for _, d := range n.reporter.disks {
		n.cfg.Spawn(func() { d.run(ctx) })
	}
	var loops sync.WaitGroup
	loops.Go(func() { n.repairLoop(ctx) })
	n.reporter.run(ctx)
	loops.Wait()
}

// Map returns the latest map, which must not be changed. It is nil before the leader's first reply.
func (n *Node) Map() *wire.TierMap {
	if v := n.reporter.view.Load(); v != nil {
		return v.TierMap
	}
	return nil
}

// Refresh gets a map that is at least as new as the call.
func (n *Node) Refresh(ctx context.Context) error {
	_, err := n.reporter.refresh(ctx)
	return err
}

func notReady(op string, id wire.StripeID, cause error) error {
	return ashlar.E(op, ashlar.NotReady, id.String(), cause)
}

func errOutOfService(d ashlar.DiskID) error {
	return ashlar.E("shards", ashlar.NotReady, fmt.Sprintf("disk %d", d), errors.New("the disk is not in service"))
}

// signal wakes the receiver of a channel with a buffer of one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// await waits for a signal, and returns false when ctx has ended.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
