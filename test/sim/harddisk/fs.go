package harddisk

import (
	"hash/crc32"
	"io/fs"
	"path"

	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// The density of metadata, as in ext4.
const (
	inodesPerBlock = 16
	namesPerBlock  = 100
)

// inode is a file or a directory.
type inode struct {
	number int64
	name   string
	names  int64              // in a directory
	dirty  map[int64]struct{} // pages
	grown  bool               // its allocation has changed since the last sync
	// preallocated is the number of pages at its start that have their blocks already.
	preallocated int64
	readEnd      int64 // the offset after the last read
}

// Wrap returns a view of a file system that takes the disk's time.
func (d *Disk) Wrap(inner vfs.FS) vfs.FS { return &timedFS{inner, d} }

type timedFS struct {
	vfs.FS
	d *Disk
}

// inode returns the inode of a name that exists. Inodes are numbered in the order in which the
// model first sees them. d.mu must be held.
func (d *Disk) inode(name string) *inode {
	n := d.inodes[name]
	if n == nil {
		d.lastNumber++
		n = &inode{number: d.lastNumber}
		d.link(n, name)
	}
	return n
}

func (d *Disk) link(n *inode, name string) {
	d.inodes[name], n.name = n, name
	d.inode(path.Dir(name)).names++
}

func (d *Disk) unlink(name string) {
	delete(d.inodes, name)
	d.inode(path.Dir(name)).names--
}

func (n *inode) block() page { return page{inodeTable, n.number / inodesPerBlock} }

func (n *inode) directoryBlocks() int64 { return max(n.names, 0)/namesPerBlock + 1 }

// entryBlock returns the block of its directory that holds a name.
func (d *Disk) entryBlock(name string) page {
	dir := d.inode(path.Dir(name))
	return page{dir.number, int64(crc32.ChecksumIEEE([]byte(name))) % dir.directoryBlocks()}
}

// load reads a block of metadata unless it is cached. d.mu must be held, and is released meanwhile.
func (d *Disk) load(p page) {
	if !d.cache.hit(p) {
		d.submit(&d.stats.Reads, p, 1, 1)
		d.cache.add(p)
		d.wait()
	}
}

// lookup reads the directory entry of a name, and its inode if the name exists.
func (d *Disk) lookup(name string, exists bool) (n *inode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if exists {
		n = d.inode(name)
	}
	d.load(d.entryBlock(name))
	if exists {
		d.load(n.block())
	}
	return n
}

// create adds a name. Its inode is new, and so need not be read.
func (d *Disk) create(name string) *inode {
	d.lookup(name, false)
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.inode(name)
	d.cache.add(n.block())
	d.cache.add(d.entryBlock(name)) // the directory may have grown
	d.uncommitted = true
	return n
}

// remove frees the inode and the blocks of a name.
func (d *Disk) remove(name string) {
	n := d.lookup(name, true)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.inodes[name] == n {
		d.unlink(name)
	}
	d.discard(n)
	d.uncommitted = true
	d.submit(&d.stats.Writes, page{bitmaps, 0}, 1, 1)
	d.wait()
}

func (t *timedFS) exists(name string) bool {
	_, err := t.FS.Stat(name)
	return err == nil
}

// reach takes the time to find a name, or to add it if create is set. It returns nil for a name that
// does not exist afterwards.
func (t *timedFS) reach(name string, create bool) *inode {
	exists := t.exists(name)
	if !exists && create && t.exists(path.Dir(name)) {
		return t.d.create(name)
	}
	return t.d.lookup(name, exists)
}

func (t *timedFS) file(name string, n *inode, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	if n == nil { // it was created during the lookup
		n = t.d.lookup(name, true)
	}
	return &timedFile{f, t.d, n}, nil
}

func (t *timedFS) Open(name string) (vfs.File, error) {
	n := t.reach(name, false)
	f, err := t.FS.Open(name)
	return t.file(name, n, f, err)
}

func (t *timedFS) Create(name string) (vfs.File, error) {
	n := t.reach(name, true)
	f, err := t.FS.Create(name)
	return t.file(name, n, f, err)
}

func (t *timedFS) OpenOrCreate(name string) (vfs.File, bool, error) {
	n := t.reach(name, true)
	f, created, err := t.FS.OpenOrCreate(name)
	f, err = t.file(name, n, f, err)
	return f, created, err
}

func (t *timedFS) Stat(name string) (fs.FileInfo, error) {
	t.reach(name, false)
	return t.FS.Stat(name)
}

func (t *timedFS) MkdirAll(name string) error {
	if !t.exists(name) {
		n := t.d.create(name)
		t.d.mu.Lock()
		t.d.cache.add(page{n.number, 0})
		t.d.mu.Unlock()
	}
	return t.FS.MkdirAll(name)
}

func (t *timedFS) Remove(name string) error {
	if t.exists(name) {
		t.d.remove(name)
	} else {
		t.d.lookup(name, false)
	}
	return t.FS.Remove(name)
}

// RemoveAll removes one name after the other, so that a crash can interrupt it.
func (t *timedFS) RemoveAll(name string) error {
	info, err := t.Stat(name)
	if err != nil {
		return t.FS.RemoveAll(name)
	}
	if info.IsDir() {
		names, _ := t.List(name) // it fails only if another caller has removed the directory
		for _, child := range names {
			if err := t.RemoveAll(path.Join(name, child)); err != nil {
				return err
			}
		}
	}
	t.d.remove(name)
	return t.FS.RemoveAll(name)
}

func (t *timedFS) Rename(oldname, newname string) error {
	t.reach(oldname, false)
	if t.reach(newname, false) != nil && oldname != newname {
		t.d.remove(newname)
	}
	if err := t.FS.Rename(oldname, newname); err != nil {
		return err
	}
	d := t.d
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.inode(oldname)
	d.unlink(oldname)
	d.link(n, newname)
	d.uncommitted = true
	return nil
}

// List reads the blocks of a directory in order, which costs one seek if no other request intervenes.
func (t *timedFS) List(name string) ([]string, error) {
	if n := t.reach(name, false); n != nil {
		t.d.mu.Lock()
		t.d.read(n, 0, n.directoryBlocks(), func(int64) bool { return true })
		t.d.mu.Unlock()
	}
	return t.FS.List(name)
}

func (t *timedFS) SyncDir(name string) error {
	t.d.mu.Lock()
	if t.d.uncommitted {
		t.d.flush(true)
	}
	t.d.mu.Unlock()
	return t.FS.SyncDir(name)
}

func (t *timedFS) SyncAll(name string) error {
	d := t.d
	d.mu.Lock()
	for i := len(d.dirtyFiles); i > 0 && len(d.dirtyFiles) > 0; i-- {
		d.writeOldest()
	}
	d.flush(true)
	d.mu.Unlock()
	return t.FS.SyncAll(name)
}
