package chunkstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"sync"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// Chunk (group, layer, index) is the file
//
//	<dir>/chunks/<group %08x>/<XX>/<layer %016x>.<index %08x>
//
// where XX, 00 to FF, is (layer>>8)&0xff: 256 consecutive layers share a
// directory, so that files made together are synced together, and only then
// comes the next one. Directories are made when first needed.
const (
	fanout    = 256
	nameBytes = 16 + 1 + 8
)

func slotOf(l ashlar.LayerID) uint8 { return uint8(l >> 8) }

func (d *Disk) groupDir(g ashlar.PGID) string {
	return path.Join(d.chunksDir, fmt.Sprintf("%08x", uint32(g)))
}

func (d *Disk) slotDir(g ashlar.PGID, slot uint8) string {
	return d.chunksDir + fmt.Sprintf("/%08x/%02X", uint32(g), slot)
}

func chunkName(k Key) string { return fmt.Sprintf("%016x.%08x", uint64(k.Layer), k.Index) }

func (d *Disk) chunkPath(k Key) string {
	return d.slotDir(k.Group, slotOf(k.Layer)) + "/" + chunkName(k)
}

// parseChunkName is the inverse of chunkName.
func parseChunkName(g ashlar.PGID, name string) (Key, bool) {
	if len(name) != nameBytes || name[16] != '.' {
		return Key{}, false
	}
	layer, err1 := strconv.ParseUint(name[:16], 16, 64)
	index, err2 := strconv.ParseUint(name[17:], 16, 32)
	k := Key{Group: g, Layer: ashlar.LayerID(layer), Index: uint32(index)}
	return k, err1 == nil && err2 == nil && chunkName(k) == name
}

func parseGroupDir(name string) (ashlar.PGID, bool) {
	g, err := strconv.ParseUint(name, 16, 32)
	return ashlar.PGID(g), err == nil && fmt.Sprintf("%08x", g) == name
}

// nameDir is one directory of chunk files.
type nameDir struct {
	path   string
	parent string // of the group

	mu         sync.Mutex
	changes    uint64 // names made or removed
	newParents bool   // the directory itself may be new

	syncMu sync.Mutex
	synced uint64 // changes known durable; syncMu must be held
}

// dirs holds a nameDir for each directory that was used.
type dirs struct {
	mu sync.Mutex
	m  map[slotKey]*nameDir
}

func (d *Disk) nameDir(g ashlar.PGID, slot uint8) *nameDir {
	d.dirs.mu.Lock()
	defer d.dirs.mu.Unlock()
	k := slotKey{g, slot}
	nd := d.dirs.m[k]
	if nd == nil {
		// A process before this one may have left changes unsynced.
		nd = &nameDir{path: d.slotDir(g, slot), parent: d.groupDir(g), changes: 1, newParents: true}
		d.dirs.m[k] = nd
	}
	return nd
}

// createFile makes the file of a chunk, and returns it with its entry in the catalog. An
// existing file is opened if the catalog lists it, and replaced otherwise.
func (d *Disk) createFile(k Key) (*replaceableFile, *entry, error) {
	nd := d.nameDir(k.Group, slotOf(k.Layer))
	nd.mu.Lock()
	defer nd.mu.Unlock()
	name := nd.path + "/" + chunkName(k)
	f, created, err := d.fs.OpenOrCreate(name)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.fs.MkdirAll(nd.path); err == nil {
			nd.newParents = true
			f, created, err = d.fs.OpenOrCreate(name)
		}
	}
	if err == nil && !created && !d.Has(k) {
		if err = errors.Join(f.Close(), d.fs.Remove(name)); err == nil {
			f, created, err = d.fs.OpenOrCreate(name)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	if created {
		nd.changes++
	}
	e, err := d.catalog.present(k, created)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	d.catalog.setNew(e)
	return replaceable(f), e, nil
}

// removeFile removes the file of a chunk; durable after syncDir. Callers that remove many
// files release them all in the catalog first, which takes one sync.
func (d *Disk) removeFile(k Key) error {
	if err := unlinkChunk(d, k); err != nil || len(d.marks.undecided(k)) == 0 && len(d.unresolved.outdatedRanges(k)) == 0 {
		return err
	}
	// The file must not return without these ranges (I-15). The holes of the next file are real (I-17).
	if err := d.syncDir(k.Group, slotOf(k.Layer)); err != nil {
		return err
	}
	return d.marks.removeUndecided(k, 0, ashlar.ChunkSizeMax)
}

func unlinkChunk(d *Disk, k Key) error {
	if err := d.catalog.release(k); err != nil {
		return err
	}
	nd := d.nameDir(k.Group, slotOf(k.Layer))
	nd.mu.Lock()
	defer nd.mu.Unlock()
	switch err := d.fs.Remove(nd.path + "/" + chunkName(k)); {
	case err == nil:
		nd.changes++
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	d.catalog.forget(k)
	d.unborn.Delete(k)
	d.unexplained.Delete(k)
	return nil
}

// create creates the directory if it is missing. It is durable after syncDir.
func (nd *nameDir) create(fsys vfs.FS) error {
	nd.mu.Lock()
	defer nd.mu.Unlock()
	nd.newParents = true
	nd.changes++
	return fsys.MkdirAll(nd.path)
}

// prepareRenames makes the directory of a chunk durable before files move into it. A power loss could
// otherwise keep a rename and lose the directory, and with it the file (I-8).
func prepareRenames(d *Disk, to Key) error {
	nd := d.nameDir(to.Group, slotOf(to.Layer))
	nd.mu.Lock()
	durable := !nd.newParents
	if nd.mu.Unlock(); durable {
		return nil
	}
	if err := nd.create(d.fs); err != nil {
		return d.ioErr("create directory of", to, err)
	}
	return d.syncDir(to.Group, slotOf(to.Layer))
}

// moveFile gives the file of a chunk the name of another, and replaces that chunk's file. It is
// durable after syncDir of both. prepareRenames must precede it.
func (d *Disk) moveFile(from, to Key) error {
	if err := d.catalog.release(from, to); err != nil {
		return err
	}
	a, b := d.nameDir(from.Group, slotOf(from.Layer)), d.nameDir(to.Group, slotOf(to.Layer))
	src, dst := a.path+"/"+chunkName(from), b.path+"/"+chunkName(to)
	err := d.fs.Rename(src, dst)
	if errors.Is(err, fs.ErrNotExist) {
		if err = b.create(d.fs); err == nil { // the directory was deleted meanwhile
			err = d.syncDir(to.Group, slotOf(to.Layer))
		}
		if err == nil {
			err = d.fs.Rename(src, dst)
		}
	}
	if err != nil {
		return err
	}
	for _, nd := range []*nameDir{a, b} {
		nd.mu.Lock()
		nd.changes++
		nd.mu.Unlock()
	}
	d.catalog.renamed(from, to)
	if _, ok := d.unexplained.LoadAndDelete(from); ok {
		d.unexplained.Store(to, true)
	}
	return nil
}

// syncDir makes the names in the directory of a layer durable. Callers that
// wait for each other share one sync.
func (d *Disk) syncDir(g ashlar.PGID, slot uint8) error {
	nd := d.nameDir(g, slot)
	nd.mu.Lock()
	want := nd.changes
	nd.mu.Unlock()
	nd.syncMu.Lock()
	defer nd.syncMu.Unlock()
	if nd.synced >= want {
		return nil
	}
	nd.mu.Lock()
	want, parents := nd.changes, nd.newParents
	nd.mu.Unlock()
	err := d.fs.SyncDir(nd.path)
	if err == nil && parents {
		if err = d.fs.SyncDir(nd.parent); err == nil {
			err = d.fs.SyncDir(d.chunksDir)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil // nothing in it ever, or the group was deleted meanwhile
	}
	if err != nil {
		return d.lose(err)
	}
	nd.synced = want
	if parents {
		nd.mu.Lock()
		nd.newParents = nd.changes != want
		nd.mu.Unlock()
	}
	return nil
}

// groupDirs returns the groups that have a directory.
func (d *Disk) groupDirs() ([]ashlar.PGID, error) {
	list, err := d.fs.List(d.chunksDir)
	if err != nil {
		return nil, err
	}
	var out []ashlar.PGID
	for _, name := range list {
		if g, ok := parseGroupDir(name); ok {
			out = append(out, g)
		}
	}
	return out, nil
}

// listDirectories returns the directories of chunk files that exist.
func (d *Disk) listDirectories() (out []slotKey, err error) {
	groups, err := d.groupDirs()
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		names, err := d.fs.List(d.groupDir(g))
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if n, err := strconv.ParseUint(name, 16, 8); err == nil && fmt.Sprintf("%02X", n) == name {
				out = append(out, slotKey{g, uint8(n)})
			}
		}
	}
	return out, nil
}

type layerRange struct{ first, last ashlar.LayerID }

func (r layerRange) has(l ashlar.LayerID) bool { return l >= r.first && l <= r.last }

func inRanges(ranges []layerRange, l ashlar.LayerID) bool {
	return slices.ContainsFunc(ranges, func(r layerRange) bool { return r.has(l) })
}

// meetsSlot tells whether any layer of the range lies in a directory.
func (r layerRange) meetsSlot(slot uint8) bool {
	if r.last-r.first >= fanout*fanout {
		return true
	}
	for l := r.first &^ (fanout - 1); l <= r.last; l += fanout {
		if slotOf(l) == slot {
			return true
		}
		if l > math.MaxUint64-fanout {
			break
		}
	}
	return false
}
