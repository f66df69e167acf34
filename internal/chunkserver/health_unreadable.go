package chunkserver

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	// countsPerReport limits the chunks whose records one health report reads.
	countsPerReport = 16
	// recountAfter is the least time between two counts of a chunk.
	recountAfter = 10 * time.Second
)

// unreadableCounter counts the unresolved blocks in the groups that a chunkserver leads. It caches the
// counts, because each needs a read of a disk that may be failing. The zero value is ready to use.
type unreadableCounter struct {
	chunks map[chunkstore.Key]*unreadableChunk
}

type unreadableChunk struct {
	store   *chunkstore.Disk
	key     chunkstore.Key
	awaited []ashlar.DiskID

	owner   ashlar.Inode
	blocks  uint64 // 0 before the first count
	counted clock.Time
}

// count reads the chunk's records. A chunk whose header or records are unreadable counts as one block.
func (c *unreadableChunk) count(now clock.Time) {
	c.blocks, c.counted = 1, now
	if info, ok, err := c.store.Info(c.key); err == nil && ok && !info.Damaged {
		c.owner = info.Owner
	}
	if states, _, err := c.store.Sums(c.key); err == nil {
		c.blocks = uint64(max(1, bytes.Count(states, []byte{chunkstore.Lost})))
	}
}

// list returns the chunks that have unresolved blocks now, and forgets all others.
func (u *unreadableCounter) list(replicas []*replica) (list []*unreadableChunk) {
	before := u.chunks
	u.chunks = map[chunkstore.Key]*unreadableChunk{}
	for _, t := range replicas {
		if !t.isPrimary() {
			continue
		}
		for _, entry := range t.d.store.Unresolved().In(t.group) {
			k := t.key(entry.ChunkKey)
			c := cmp.Or(before[k], &unreadableChunk{key: k})
			c.store, c.awaited = t.d.store, entry.Awaited
			u.chunks[k], list = c, append(list, c)
		}
	}
	return list
}

// layers sums up the counts by layer. truncated reports that it has left out chunks.
func (u *unreadableCounter) layers(replicas []*replica, now clock.Time) (layers []wire.UnreadableLayer, truncated bool) {
	chunks := u.list(replicas)
	oldest := slices.SortedStableFunc(slices.Values(chunks), func(a, b *unreadableChunk) int { return cmp.Compare(a.counted, b.counted) })
	for _, c := range oldest[:min(len(oldest), countsPerReport)] {
		if c.blocks == 0 || now.Sub(c.counted) >= recountAfter {
			c.count(now)
		}
	}
	index := map[ashlar.LayerID]int{}
	for _, c := range chunks {
		i, listed := index[c.key.Layer]
		if !listed && (c.blocks == 0 || len(layers) == wire.HealthEntriesMax) {
			truncated = true
			continue
		}
		if !listed {
			i, layers = len(layers), append(layers, wire.UnreadableLayer{Layer: c.key.Layer})
			index[c.key.Layer] = i
		}
		l := &layers[i]
		l.Owner, l.Blocks, l.Awaits = cmp.Or(l.Owner, c.owner), l.Blocks+c.blocks, wire.MergeAwaited(l.Awaits, c.awaited)
	}
	return layers, truncated
}
