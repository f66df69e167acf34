// Package importer moves the contents of a disk of a release up to 0.15.0 into a store on the same disk.
// It copies no data, because the store adopts the chunk files. No node uses it yet.
//
// A group reads as if it were imported already. Each call first imports the layers and chunks that it needs,
// and Step imports the rest. The importer reads the disk through package oldstore. It changes none of the old files,
// and removes only those of chunks that were deleted since.
//
// docs/internals/protocol/import.md specifies the import, and the first comparison of the replicas.
package importer

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strconv"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/oldstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/replica"
	"github.com/ashlarfs/ashlar/internal/chunkserver/store"
	"github.com/ashlarfs/ashlar/internal/sys/lru"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DeletedGroups is no placement group. Its values in the store name the old groups that were deleted.
const DeletedGroups = ashlar.PGID(0)

const importedStacksMax = 1 << 16

// Config describes a disk. Old and Store must be open, and have the directory Dir.
type Config struct {
	ID    ashlar.DiskID
	FS    vfs.FS
	Dir   string
	Old   *oldstore.Disk
	Store *store.Store
	// StripeName returns the name by which the store reads a stripe.
	StripeName func(wire.StripeID) string
	Random     func() uint64
	Logger     *slog.Logger
}

// Disk imports one disk. Its methods may be called concurrently.
type Disk struct {
	Config
	// importedStacks spares most reads a lookup for each layer.
	importedStacks *lru.Cache[stackKey, struct{}]

	mu sync.Mutex
	// groups has the old groups that are not deleted.
	groups map[ashlar.PGID]*group
}

// Open starts or continues the import of a disk. It reads no chunk.
func Open(c Config) (*Disk, error) {
	d := &Disk{Config: c, importedStacks: lru.New[stackKey, struct{}](importedStacksMax), groups: map[ashlar.PGID]*group{}}
	// The store must not reference bytes that only the page cache has.
	if len(c.Store.Groups()) == 0 {
		if err := c.FS.SyncAll(c.Dir); err != nil {
			return nil, fmt.Errorf("sync the disk %s before its import: %w", c.Dir, err)
		}
	}
	deleted, err := c.Store.Values(DeletedGroups)
	for _, id := range slices.Sorted(maps.Keys(c.Old.Groups)) {
		switch {
		case err != nil:
		case deleted[groupName(id)] == "":
			d.groups[id] = newGroup(d, id)
		case deleted[groupName(id)] == deleting:
			err = d.finishDeletion(id)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("import the disk %s: %w", c.Dir, err)
	}
	return d, nil
}

// Groups returns the old groups that are not deleted, in ascending order.
func (d *Disk) Groups() []ashlar.PGID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.groups))
}

func (d *Disk) group(id ashlar.PGID) *group {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.groups[id]
}

// Group returns a group's disk for a replica, and its past if it has one. The first call for an old group
// imports its doubtful chunks and its state.
func (d *Disk) Group(id ashlar.PGID) (replica.Disk, replica.OldDisk, error) {
	g := d.group(id)
	if g == nil {
		return replica.InStore(d.Store, id), nil, nil
	}
	if err := g.open(); err != nil {
		return nil, nil, fmt.Errorf("import placement group %d on the disk %s: %w", id, d.Dir, err)
	}
	return view{g.disk, g}, g, nil
}

// MarkComplete ends the state that the Incomplete of a group's disk reports because of a lost catalog. The replica must have recorded it.
func (d *Disk) MarkComplete(id ashlar.PGID) error {
	g := d.group(id)
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.catalog != catalogLost {
		return nil
	}
	return g.commit(replica.Edit{Values: []replica.Value{catalogValue(catalogUntrusted)}}, nil)
}

// Step does a bounded part of the import. It first frees the space of deleted chunks. It returns false if the import is complete.
func (d *Disk) Step() (worked bool, err error) {
	for _, step := range []func(*group) (bool, error){(*group).purge, (*group).advance} {
		for _, id := range d.Groups() {
			g := d.group(id)
			if g == nil {
				continue
			}
			if err = g.open(); err == nil {
				worked, err = step(g)
			}
			if err != nil {
				return true, fmt.Errorf("import placement group %d on the disk %s: %w", id, d.Dir, err)
			}
			if worked {
				return true, nil
			}
		}
	}
	return false, nil
}

// The values of DeletedGroups.
const (
	deleting = "deleting"
	deleted  = "deleted"
)

func groupName(id ashlar.PGID) string { return strconv.FormatUint(uint64(id), 10) }

// DeleteGroup durably deletes a group, with the chunks that are not imported yet. Its replica must be closed.
func (d *Disk) DeleteGroup(id ashlar.PGID) error {
	g := d.group(id)
	if g == nil {
		return d.deleteFromStore(id)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// This record comes first, because the group would otherwise be imported again.
	err := d.recordDeletion(id, deleting)
	if err == nil {
		g.opened = true
		g.done.Store(true)
		err = d.finishDeletion(id)
	}
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.groups, id)
	}
	return err
}

func (d *Disk) finishDeletion(id ashlar.PGID) error {
	dir := d.Old.GroupDir(id)
	err := d.deleteFromStore(id)
	if err == nil {
		err = d.FS.RemoveAll(dir)
	}
	if err == nil {
		err = d.syncParent(dir)
	}
	if err != nil {
		return err
	}
	return d.recordDeletion(id, deleted)
}

func (d *Disk) recordDeletion(id ashlar.PGID, value string) error {
	t := &store.Txn{Group: DeletedGroups}
	t.SetValue(groupName(id), value)
	return d.commitDurably(t)
}

func (d *Disk) deleteFromStore(id ashlar.PGID) error {
	t := &store.Txn{Group: id}
	t.DeleteGroup()
	return d.commitDurably(t)
}

func (d *Disk) commitDurably(t *store.Txn) error {
	if err := d.Store.Commit(t); err != nil {
		return err
	}
	return d.Store.Sync(t.Group)
}

// syncParent makes the removal of a name durable.
func (d *Disk) syncParent(name string) error { return ignoreMissing(d.FS.SyncDir(path.Dir(name))) }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
