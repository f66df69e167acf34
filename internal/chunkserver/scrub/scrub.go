// Package scrub verifies all chunks of placement groups, on all in-sync replicas.
//
// The primary of a group runs its scrub. This package decides which chunks are verified, in which order
// and how fast. The chunkserver compares and repairs each chunk, behind the interface [Group].
package scrub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Group is a chunkserver's replica of a placement group.
type Group interface {
	ID() ashlar.PGID
	// Serving returns the epoch and the in-sync disks, or no disks unless this is the serving primary.
	Serving() (ashlar.Epoch, []ashlar.DiskID)
	// Tracker returns the same value for as long as the replica exists.
	Tracker() *Tracker

	// Keys returns up to wire.ChunkListMax chunks of an in-sync replica, from a key on.
	Keys(ashlar.DiskID, ashlar.Epoch, wire.ChunkKey) ([]wire.ChunkKey, error)
	// Layers returns the layers for which an in-sync replica has a record other than a tombstone.
	Layers(ashlar.DiskID, ashlar.Epoch) ([]wire.Stacked, error)
	// Check compares a chunk on all in-sync replicas, and repairs it. After an error, it must be repeated.
	Check(wire.ChunkKey, ashlar.Epoch) (Result, error)
	// SetOrigin updates the file name in the header of a chunk on an in-sync replica.
	SetOrigin(ashlar.DiskID, ashlar.Epoch, wire.ChunkKey, *wire.Origin) error

	// The remaining methods describe the local replica.

	Has(wire.ChunkKey) bool
	// Owner returns the file that the header of a chunk names, or 0.
	Owner(wire.ChunkKey) ashlar.Inode
	// LastLayer returns the highest layer that has a chunk or a record.
	LastLayer() (ashlar.LayerID, error)
	// UnresolvedLayers returns the layers that have blocks without a known valid copy.
	UnresolvedLayers() []ashlar.LayerID
	// YieldToClients waits briefly while the disk serves clients.
	YieldToClients(context.Context)
}

// Result describes the comparison of one chunk.
type Result struct {
	Bytes             uint64 // read on the primary
	Damaged, Repaired uint64 // blocks, on all replicas
	Partial           bool   // the chunk's stripe was unreachable
	// Origins has the origin in the chunk's header on each replica, including the primary.
	Origins map[ashlar.DiskID]wire.Origin
}

// Node is a chunkserver during one session with the masters.
type Node struct {
	Session ashlar.SessionID
	Renewal time.Duration // the time between two lease renewals, which is the unit of most periods
	Clock   clock.Clock
	Log     *slog.Logger

	CallLeader func(ctx context.Context, request, reply wire.Message) error
	CallNode   func(ctx context.Context, addr string, request, reply wire.Message) error
	// Primary returns the node's replica of a group if it is the primary, and otherwise nil.
	Primary func(ashlar.PGID) Group
	// LogEvent adds an event about a scrub to the event log.
	LogEvent func(by wire.Actor, what string)
}

var errNotServing = errors.New("the node is not the serving primary of the placement group")

func notServing(id ashlar.PGID) error {
	return ashlar.E("scrub", ashlar.NotReady, fmt.Sprintf("pg %d", id), errNotServing)
}

// counts counts the work of a scrub.
type counts struct{ chunks, bytes, damaged, repaired, skipped atomic.Uint64 }

// handled returns the number of chunks that the scrub has left behind.
func (c *counts) handled() uint64 { return c.chunks.Load() + c.skipped.Load() }

func (c *counts) addShard(r Result, skipped bool) {
	if skipped {
		c.skipped.Add(1)
		return
	}
	c.chunks.Add(1)
	c.bytes.Add(r.Bytes)
	c.damaged.Add(r.Damaged)
	c.repaired.Add(r.Repaired)
}

// report has the masters record the progress of a scrub.
func (n *Node) report(ctx context.Context, m *wire.ReportScrub) error {
	m.Session = n.Session
	err := n.CallLeader(ctx, m, nil)
	if err != nil && !errors.Is(err, ashlar.Unsupported) && ctx.Err() == nil {
		n.Log.Warn("cannot record the progress of a scrub with the masters", "group", m.Group, "err", err)
	}
	return err
}

// logDamage adds an event if a scrub has found damage.
func (n *Node) logDamage(subject string, c *counts) {
	if damaged := c.damaged.Load(); damaged > 0 {
		n.LogEvent(wire.Actor{}, fmt.Sprintf("%s found %d damaged blocks and repaired %d", subject, damaged, c.repaired.Load()))
	}
}

// stillVerified returns the replicas that took part in all earlier steps and in the current one.
// earlier is nil before the first step.
func stillVerified(earlier, current []ashlar.DiskID) []ashlar.DiskID {
	if earlier == nil {
		return slices.Clone(current)
	}
	return slices.DeleteFunc(earlier, func(d ashlar.DiskID) bool { return !slices.Contains(current, d) })
}
