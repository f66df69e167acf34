package chunkstore

import (
	"slices"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
)

// syncAllFrom is the number of unsynced chunks from which SyncMany syncs the whole file system.
const syncAllFrom = 8

// bulkSync is one sync of the whole file system. A chunk points to it from before that sync began
// until the chunk's next change.
type bulkSync struct{ done atomic.Bool }

// SyncMany is SyncGroup for groups that may have received many small chunks. It makes them durable with
// one sync of the file system, instead of one for each file and directory. Other syncs do not wait for it.
func (d *Disk) SyncMany(groups ...ashlar.PGID) error {
	wanted := make(map[ashlar.PGID]bool, len(groups))
	for _, g := range groups {
		wanted[g] = true
	}
	var keys []Key
	d.unsynced.each(func(k Key) {
		if wanted[k.Group] {
			keys = append(keys, k)
		}
	})
	if len(keys) >= syncAllFrom {
		if err := d.syncInBulk(keys); err != nil {
			return err
		}
	}
	return d.syncLayers(slices.DeleteFunc(d.unsynced.layers(nil), func(l layerKey) bool { return !wanted[l.group] }))
}

// syncInBulk syncs the file system, and notes that the files and directories of unsynced chunks
// need no sync of their own. Where it notes nothing, they are synced one by one.
func (d *Disk) syncInBulk(keys []Key) error {
	// Life is known for exactly those kernels and file systems whose syncfs is reliable.
	if life, _ := d.fs.Life(d.dir); life == "" {
		return nil
	}
	bulk, changes := new(bulkSync), map[*nameDir]uint64{}
	var sample *Key
	for _, k := range keys {
		c := d.handles.acquireNow(k)
		if c == nil {
			continue
		}
		c.wmu.Lock()
		if c.f != nil {
			c.bulk, sample = bulk, &k
		}
		c.wmu.Unlock()
		d.handles.release(c)
		nd := d.nameDir(k.Group, slotOf(k.Layer))
		nd.mu.Lock()
		changes[nd] = nd.changes
		nd.mu.Unlock()
	}
	if sample == nil {
		return nil
	}
	f, err := d.fs.Open(d.chunkPath(*sample)) // now, because the chunk may be deleted at any time
	if err != nil {
		return nil
	}
	defer f.Close()
	if err := d.fs.SyncAll(d.dir); err != nil { // it may concern any file
		d.log.Warn("cannot sync the file system of a disk; syncing the chunks one by one", "err", err)
		return nil
	}
	// XFS flushes the drive's cache in syncfs only if it has to write its log. A sync of a file always does.
	if err := f.Sync(); err != nil {
		return d.lose(err)
	}
	bulk.done.Store(true)
	for nd, n := range changes {
		nd.syncMu.Lock()
		nd.synced = max(nd.synced, n)
		nd.syncMu.Unlock()
	}
	return nil
}

// syncedInBulk reports whether all changes of a chunk were made durable by a bulkSync. c.wmu must be held.
func (c *chunk) syncedInBulk() bool { return c.bulk != nil && c.bulk.done.Load() }
