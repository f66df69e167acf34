package chunkstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
	"github.com/ashlarfs/ashlar/internal/wire"
)

const (
	unresolvedName = "unresolved"
	// unresolvedFormat names an empty file in that directory: group, layer, index and an awaited disk.
	// Each listed chunk has a file for disk 0.
	unresolvedFormat = "%08x.%016x.%08x.%08x"
)

// Unresolved lists the chunks that have blocks for which no intact copy was found. It says where
// to look again. The region records say which blocks these are.
type Unresolved struct {
	d *Disk

	writing sync.Mutex   // is held while files change
	unsaved map[Key]bool // chunks whose files a full disk has refused; writing guards it
	mu      sync.Mutex
	groups  map[ashlar.PGID]map[Key][]ashlar.DiskID // sorted, so disk 0 is the first
	// pending has the chunks that only the files list. Their repair has begun, and has not failed.
	pending map[Key]bool
	// outdated has the blocks of listed chunks whose bytes may be older than their content.
	outdated map[Key][]blockRange
}

// UnresolvedChunk is an entry of the list.
type UnresolvedChunk struct {
	wire.ChunkKey
	Awaited []ashlar.DiskID // absent disks that may have the blocks
}

// Unresolved returns the disk's list.
func (d *Disk) Unresolved() *Unresolved { return &d.unresolved }

func (u *Unresolved) dir() string { return path.Join(u.d.dir, unresolvedName) }

func (u *Unresolved) load(d *Disk) error {
	u.d, u.groups = d, map[ashlar.PGID]map[Key][]ashlar.DiskID{}
	u.unsaved, u.pending, u.outdated = map[Key]bool{}, map[Key]bool{}, map[Key][]blockRange{}
	names, err := d.fs.List(u.dir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		var k Key
		var disk ashlar.DiskID
		if _, err := fmt.Sscanf(name, unresolvedFormat, &k.Group, &k.Layer, &k.Index, &disk); err == nil {
			u.set(k, withDisks(u.get(k), disk))
		}
		var r blockRange
		if _, err := fmt.Sscanf(name, outdatedFormat, &k.Group, &k.Layer, &k.Index, &r.first, &r.end); err == nil {
			u.outdated[k] = append(u.outdated[k], r)
		}
	}
	return err
}

func withDisks(have []ashlar.DiskID, more ...ashlar.DiskID) []ashlar.DiskID {
	all := append(slices.Concat(have, more), 0)
	slices.Sort(all)
	all = slices.Compact(all)
	return all[:min(len(all), wire.AwaitedMax)]
}

func (u *Unresolved) get(k Key) []ashlar.DiskID {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.groups[k.Group][k]
}

func (u *Unresolved) set(k Key, disks []ashlar.DiskID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.pending, k)
	if disks == nil {
		delete(u.groups[k.Group], k)
		return
	}
	if u.groups[k.Group] == nil {
		u.groups[k.Group] = map[Key][]ashlar.DiskID{}
	}
	u.groups[k.Group][k] = disks
}

// Has reports whether a chunk is listed.
func (u *Unresolved) Has(k Key) bool { return u.get(k) != nil }

// Count returns the number of listed chunks of a group.
func (u *Unresolved) Count(g ashlar.PGID) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.groups[g])
}

// Awaited returns the absent disks that may have the unresolved blocks of a chunk.
func (u *Unresolved) Awaited(k Key) []ashlar.DiskID {
	if disks := u.get(k); len(disks) > 1 {
		return slices.Clone(disks[1:])
	}
	return nil
}

// In returns the listed chunks of a group, in order. It does not read the disk.
func (u *Unresolved) In(g ashlar.PGID) (out []UnresolvedChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for k, disks := range u.groups[g] {
		out = append(out, UnresolvedChunk{k.inGroup(), slices.Clone(disks[1:])})
	}
	slices.SortFunc(out, func(a, b UnresolvedChunk) int { return a.Compare(b.ChunkKey) })
	return out
}

// Add durably lists a chunk, and adds to the disks that it waits for.
func (u *Unresolved) Add(k Key, awaited []ashlar.DiskID) error {
	return u.change(k, func(have []ashlar.DiskID) []ashlar.DiskID { return withDisks(have, awaited...) })
}

// addPending has a chunk listed after a restart, unless it is resolved first. Add would report the chunk
// as unreadable before any replica was asked for its blocks.
func (u *Unresolved) addPending(k Key) error {
	u.writing.Lock()
	defer u.writing.Unlock()
	if u.Has(k) {
		return nil
	}
	u.mu.Lock()
	u.pending[k] = true
	u.mu.Unlock()
	return u.save(k, nil, withDisks(nil))
}

// Pending returns the chunks of a group whose header was restored, and whose repair has not ended. After a
// merge, it has both names of such a chunk.
func (u *Unresolved) Pending(g ashlar.PGID) (out []wire.ChunkKey) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for k := range u.pending {
		if k.Group == g {
			out = append(out, k.inGroup())
		}
	}
	slices.SortFunc(out, wire.ChunkKey.Compare)
	return out
}

func (u *Unresolved) isPending(k Key) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.pending[k]
}

// Asked records that disks were asked for all unresolved blocks of a chunk.
func (u *Unresolved) Asked(k Key, disks []ashlar.DiskID) error {
	if !u.Has(k) {
		return nil
	}
	return u.change(k, func(have []ashlar.DiskID) []ashlar.DiskID {
		return slices.DeleteFunc(slices.Clone(have), func(d ashlar.DiskID) bool { return slices.Contains(disks, d) })
	})
}

// Resolved takes a chunk off the list, unless its records still have Lost blocks.
func (u *Unresolved) Resolved(k Key) error {
	if !u.isPending(k) && !u.Has(k) {
		return nil
	}
	c, err := u.d.lockForWrite(k)
	if err != nil {
		return err
	}
	defer u.d.unlock(c)
	if c.state.Load() == opened {
		if regs, err := u.d.everyRecord(c); err != nil || slices.ContainsFunc(regs, func(r region) bool { return r.hasLost() }) {
			return err
		}
		if len(u.outdatedRanges(k)) > 0 { // a power loss must not bring these bytes back (I-15)
			if err := c.f.Sync(); err != nil {
				return u.d.lose(err)
			}
		}
	}
	return u.remove(k)
}

func (u *Unresolved) remove(k Key) error {
	if !u.isPending(k) && !u.Has(k) {
		return nil
	}
	return u.change(k, func([]ashlar.DiskID) []ashlar.DiskID { return nil })
}

// renaming lists the next name of a listed chunk.
func (u *Unresolved) renaming(from, to Key) error {
	if u.isPending(from) {
		return u.addPending(to)
	}
	if !u.Has(from) {
		return nil
	}
	err := u.Add(to, u.Awaited(from))
	for _, r := range u.outdatedRanges(from) {
		err = cmp.Or(err, u.addOutdated(to, r))
	}
	return err
}

// change replaces the entry of a chunk.
func (u *Unresolved) change(k Key, f func([]ashlar.DiskID) []ashlar.DiskID) error {
	u.writing.Lock()
	defer u.writing.Unlock()
	have := u.get(k)
	want := f(have)
	if slices.Equal(have, want) && !u.unsaved[k] && !u.isPending(k) {
		return nil
	}
	u.set(k, want)
	return u.save(k, have, want)
}

// save replaces the files of a chunk. On a full disk, the change stays in memory until the next call, and
// the chunk becomes suspect. After a restart it is then opened, and listed again. u.writing must be held.
func (u *Unresolved) save(k Key, have, want []ashlar.DiskID) error {
	err := u.write(k, have, want)
	if delete(u.unsaved, k); isNoSpace(err) {
		if u.unsaved[k] = true; want != nil {
			return u.d.marks.suspectRecords(k)
		}
	} else if err != nil {
		return u.d.lose(fmt.Errorf("cannot update the list of chunks with unresolved blocks: %w", err))
	}
	return nil
}

// isUnsaved reports whether a restart would lose the last change of a chunk's entry.
func (u *Unresolved) isUnsaved(k Key) bool {
	u.writing.Lock()
	defer u.writing.Unlock()
	return u.unsaved[k]
}

// relist lists a suspect chunk if its records have unresolved blocks. c.wmu must be held.
func (u *Unresolved) relist(c *chunk) error {
	regs, _ := u.d.everyRecord(c) // the next use of an unreadable record lists the chunk
	if slices.ContainsFunc(regs, func(r region) bool { return r.hasLost() && r.epoch != unknownEpoch }) {
		return cmp.Or(u.Add(c.key, nil), u.addOutdated(c.key, outdatedIn(0, regs)))
	}
	return nil
}

func (u *Unresolved) write(k Key, have, want []ashlar.DiskID) error {
	fsys := u.d.fs
	err := vfs.MakeDir(fsys, u.dir())
	for _, disk := range withDisks(have, want...) {
		name := path.Join(u.dir(), fmt.Sprintf(unresolvedFormat, uint32(k.Group), uint64(k.Layer), k.Index, uint32(disk)))
		switch {
		case err != nil:
		case !slices.Contains(want, disk):
			err = fsys.RemoveAll(name)
		case u.unsaved[k] || !slices.Contains(have, disk):
			err = u.d.writeFile(name, nil)
		}
	}
	if err := cmp.Or(err, u.writeOutdated(k, want != nil)); err != nil {
		return err
	}
	return fsys.SyncDir(u.dir())
}
