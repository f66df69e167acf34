package chunkserver

import (
	"context"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replication"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// resyncLink connects the parts of a resync to the primary and the member. It addresses their requests,
// locks their chunks, and limits the member's unsynced data.
type resyncLink struct {
	t      *replica
	member ashlar.DiskID
	epoch  ashlar.Epoch
	pool   uint32
	ctx    context.Context
	pass   uint64 // the number of the current attempt
	// older says that the member's release is before 0.9.0; see resync_older.go.
	older bool
	// unsynced counts the copies since the last SyncCopies.
	unsynced backlog
}

func (c *resyncLink) peer() peer { return c.t.peer(c.member, c.epoch) }

func (c *resyncLink) call(req, reply wire.Message) error {
	return c.peer().call(c.ctx, req, reply)
}

// attempt addresses the member in the present attempt.
func (c *resyncLink) attempt() wire.Attempt {
	return wire.Attempt{Disk: c.member, Group: c.t.group, Epoch: c.epoch, Pass: c.pass}
}

// checkProgress fails unless a member's reply covers between one and all items of the request.
func (c *resyncLink) checkProgress(done, asked int) error {
	if done < 1 || done > asked {
		return ashlar.E("resynchronize", ashlar.Invalid, c.t.subject(),
			fmt.Errorf("disk %d answered for %d of %d items (a bug or version mismatch in the sender)", c.member, done, asked))
	}
	return nil
}

func (c *resyncLink) has(k wire.ChunkKey) bool { return c.t.d.store.Has(c.t.key(k)) }

// withChunks calls f while no chunk of keys can be written, or, unless shared, read.
func (c *resyncLink) withChunks(keys []wire.ChunkKey, shared bool, f func() error) error {
	spans := make([]*replication.Span, len(keys))
	for i, k := range keys {
		spans[i] = span(k.Layer, k.Index, 0, ashlar.ChunkSizeMax, shared)
	}
	if err := c.t.lockAll(c.ctx, c.epoch, spans); err != nil {
		return err
	}
	defer c.t.unlockAll(spans)
	return f()
}

// awaitChanges waits until the writes and other changes in progress have ended on all replicas.
func (c *resyncLink) awaitChanges() error {
	return c.t.quiesce(c.ctx, c.epoch, nil)
}

// repairer returns a Repairer that gives up on no block before the member has been asked for it.
func (c *resyncLink) repairer() *repair.Repairer {
	r := c.t.repairer(c.epoch)
	r.Needed, r.Patient = c.member, false
	return r
}

// syncCopies waits until the member has synced nearly all that it was sent. No client waits meanwhile.
func (c *resyncLink) syncCopies() error {
	for rep := (wire.StepReply{}); rep.Done == 0 && !c.older; {
		if err := c.call(&wire.SyncCopies{Attempt: c.attempt()}, &rep); err != nil {
			return err
		}
	}
	c.unsynced = backlog{}
	return nil
}

// limitBacklog waits for the member to sync if it has been sent much.
func (c *resyncLink) limitBacklog() error {
	if !c.unsynced.full() {
		return nil
	}
	return c.syncCopies()
}

// The primary waits for the member to sync when it has sent this much. A client's sync waits for all
// copies to its layer, so these limits keep that wait short on a hard disk. They also end a batch.
const (
	backlogBytes       = 96 << 20
	backlogChunks      = 128 // at most wire.BatchedCopiesMax
	backlogLayerChunks = 12
)

// backlog counts copies, which come in the order of their keys.
type backlog struct {
	bytes, chunks int
	last          wire.ChunkKey
	inLayer       int // chunks of the last one's layer
	mostInLayer   int
}

func (b *backlog) add(k wire.ChunkKey, bytes int) {
	if k.Layer != b.last.Layer {
		b.inLayer = 0
	}
	if k != b.last {
		b.chunks, b.inLayer = b.chunks+1, b.inLayer+1
	}
	b.bytes, b.last, b.mostInLayer = b.bytes+bytes, k, max(b.mostInLayer, b.inLayer)
}

func (b *backlog) full() bool {
	return b.bytes >= backlogBytes || b.chunks >= backlogChunks || b.mostInLayer >= backlogLayerChunks
}
