package scrub

import (
	"context"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// namesAhead is the number of chunks for which one request fetches the file names.
const namesAhead = 64

// nameCache has the current names of the files of the next chunks. Chunk headers store the names only
// for a rebuild without masters, so a failed update does not fail the scrub.
type nameCache struct {
	byOwner map[ashlar.Inode]*wire.Origin
	last    wire.ChunkKey // that byOwner covers
}

// fetch makes the cache cover the first count chunks of a page.
func (c *nameCache) fetch(ctx context.Context, n *Node, g Group, page []wire.ChunkKey, count int) {
	if page[count-1].Compare(c.last) <= 0 {
		return
	}
	page = page[:min(len(page), namesAhead)]
	c.byOwner, c.last = map[ashlar.Inode]*wire.Origin{}, page[len(page)-1]
	m := &wire.Origins{Session: n.Session}
	for _, k := range page {
		if owner := g.Owner(k); owner != 0 && !slices.Contains(m.Inodes, owner) {
			m.Inodes = append(m.Inodes, owner)
		}
	}
	if len(m.Inodes) == 0 {
		return
	}
	var reply wire.OriginsReply
	if err := n.CallLeader(ctx, m, &reply); err != nil {
		n.Log.Warn("cannot fetch file names from the masters to update the chunk headers", "group", g.ID(), "err", err)
		return
	}
	for _, o := range reply.Origins {
		if o.Owner != 0 {
			c.byOwner[o.Owner] = &o
		}
	}
}

// update rewrites the outdated headers of a chunk.
func (c *nameCache) update(n *Node, r replicas, k wire.ChunkKey, origins map[ashlar.DiskID]wire.Origin) {
	for _, d := range r.disks {
		stored := origins[d]
		current := c.byOwner[stored.Owner]
		if current == nil || stored.Restated(current) == stored {
			continue
		}
		err := r.group.SetOrigin(d, r.epoch, k, current)
		if epoch, _ := r.group.Serving(); err != nil && epoch == r.epoch {
			n.Log.Warn("cannot record the file name in a chunk header", "file", current.Hint, "group", r.group.ID(), "disk", d, "err", err)
		}
	}
}
