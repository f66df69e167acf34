package namespace

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// implicit is the flag of a directory that was created for the key of an object. Deleting the last
// object in it removes it. The bit is that of ashlar.WriteOnce, which only files have.
const implicit = ashlar.WriteOnce

// makeExplicit keeps a directory whose permissions or attributes were set. If it were removed and
// created again for the next object, they would be lost.
func makeExplicit(i *Inode) {
	if i.Attr.Type == ashlar.TypeDir {
		i.Attr.Flags &^= implicit
	}
}

// The modes of new objects, as a process with the usual umask would create them.
const (
	objectMode    = 0o666
	directoryMode = 0o777
	objectUmask   = 0o022
)

// slot is the place of a key in a bucket. A key that ends in a slash is a folder: its object is
// the directory itself.
type slot struct {
	key   string
	names []string // of the directories on the path
	name  string   // of the file; empty for a folder
	// dirs is the root of the bucket and the directories of names, as far as they exist.
	dirs []*Inode
	// mappable reports that the object can be stored at its path. See also fit.
	mappable bool
	// foreign reports that the path leads out of the bucket: see endsAt.
	foreign bool
	// keepOrigin is set by fitReturning.
	keepOrigin bool

	file     *Inode // the regular file at the path
	entry    Dentry // of file
	folder   *Inode // the directory of a folder key
	unmapped *Inode // the object in the index of unmapped keys
}

// dir returns the deepest existing directory on the path.
func (s *slot) dir() *Inode { return s.dirs[len(s.dirs)-1] }

// isFileName reports whether a part of a key can be the name of a file.
func isFileName(name string) bool {
	return name != "" && !special(name) && len(name) <= ashlar.NameMax && strings.IndexByte(name, 0) < 0
}

// isKey reports whether a string can be the key of an object.
func isKey(s string) bool { return s != "" && len(s) <= wire.KeyMax && utf8.ValidString(s) }

// resolve finds the slot of a key. It follows no symbolic link and no "..", so it never leaves the
// bucket. It fails if the caller may not search a directory on the path.
func (b *bucketOp) resolve(name string) (*slot, error) {
	if !isKey(name) {
		return nil, ashlar.E(b.name, ashlar.Invalid, wire.SubjectKey, fmt.Errorf("an object key must be valid UTF-8 of 1 to %d bytes", wire.KeyMax))
	}
	parts := strings.Split(name, "/")
	s := &slot{key: name, names: parts[:len(parts)-1], name: parts[len(parts)-1], dirs: []*Inode{b.root}}
	s.mappable = (s.name == "" || isFileName(s.name)) && !slices.ContainsFunc(s.names, func(n string) bool { return !isFileName(n) })
	if err := b.walk(s); err != nil {
		return nil, err
	}
	if b.Unmapped == 0 {
		return s, nil
	}
	value, ok := b.tx.Get(key.Indexed(key.KindUnmapped, b.Root, name, 0))
	if !ok {
		return s, nil
	}
	var err error
	if s.unmapped, err = b.decodeUnmapped(value); err == nil && s.file != nil && s.file.Attr.Inode == s.unmapped.Attr.Inode {
		s.unmapped = s.file // two copies of one record would overwrite each other's changes
	}
	return s, err
}

// walk follows the path of a slot as far as it exists.
func (b *bucketOp) walk(s *slot) error {
	for _, name := range s.names {
		i, _, err := b.step(s, name, ashlar.TypeDir)
		if i == nil {
			return err
		}
		s.dirs = append(s.dirs, i)
	}
	if s.name == "" {
		s.folder = s.dir()
		return nil
	}
	var err error
	s.file, s.entry, err = b.step(s, s.name, ashlar.TypeFile)
	return err
}

// step looks up the next name of a path. It returns nil if the name is missing or has another type.
func (b *bucketOp) step(s *slot, name string, want ashlar.FileType) (*Inode, Dentry, error) {
	if err := b.may(s.dir(), mayExec); err != nil || !isFileName(name) {
		return nil, Dentry{}, err
	}
	d, ok, err := b.find(s.dir(), name)
	if err != nil || !ok {
		s.foreign = name == wire.SnapshotsDir && isVolumeRoot(s.dir()) // the name must stay free for schedules
		return nil, d, err
	}
	if d.Type != want {
		s.mappable = false
		return nil, d, nil
	}
	i, err := b.child(&d)
	if err == nil && b.endsAt(i) {
		s.mappable, s.foreign = false, true
		return nil, d, nil
	}
	return i, d, err
}

// checkOwnKey refuses to change a key beyond the end of the bucket. When an inner bucket is removed,
// its older files would hide the change.
func (b *bucketOp) checkOwnKey(s *slot) error {
	if s.foreign {
		return b.reject(ashlar.CrossVolume, "the key lies in the directory of another bucket or of the scheduled snapshots")
	}
	return nil
}

// endsAt reports whether a directory below the root is not part of the bucket. Another bucket has
// its own keys, versioning and locks. Scheduled snapshots must outlive the deletion of objects, and
// so must old versions that wait for their import.
func (b *bucketOp) endsAt(dir *Inode) bool {
	return dir.Attr.Inode != b.Root && (b.holdOf(dir).BucketRoot || b.holdsSnapshots(dir) || b.holdsSavedState(dir))
}

// holdsSnapshots reports whether a directory is the wire.SnapshotsDir of its volume. A directory of
// that name that release 0.6.0 created for an object holds objects.
func (b *bucketOp) holdsSnapshots(dir *Inode) bool {
	if dir.Attr.Type != ashlar.TypeDir || dir.Parent != b.Root || !isVolumeRoot(b.root) || dir.Attr.Flags&implicit != 0 {
		return false
	}
	d, ok, err := b.find(b.root, wire.SnapshotsDir)
	if err != nil {
		b.damage = err
	}
	return ok && d.Inode == dir.Attr.Inode
}

func isVolumeRoot(dir *Inode) bool { return dir.Parent == dir.Attr.Inode }

func (b *bucketOp) decodeUnmapped(value []byte) (*Inode, error) {
	var n key.Number
	if err := key.Decode(value, &n); err != nil {
		return nil, err
	}
	return b.child(&Dentry{Inode: ashlar.Inode(n)})
}

// fit prepares a slot for an object, and creates the missing directories of its path. A directory
// cannot hold data or a lock, so such a folder object is unmapped.
func (b *bucketOp) fit(s *slot, size uint64, writeOnce bool) error {
	if s.name == "" && (size > 0 || writeOnce) {
		s.mappable = false
	}
	for s.mappable && len(s.dirs) <= len(s.names) {
		dir, err := b.makeDirectory(s.dir(), s.names[len(s.dirs)-1], implicit)
		if err != nil {
			return err
		}
		s.dirs = append(s.dirs, dir)
	}
	return nil
}

// makeDirectory creates a directory under a name that is free.
func (o *op) makeDirectory(parent *Inode, name string, flags uint8) (*Inode, error) {
	m := &wire.Make{Type: ashlar.TypeDir, Mode: directoryMode, Umask: objectUmask}
	if err := o.mayCreate(parent); err != nil {
		return nil, err
	}
	if err := o.checkMake(m, parent); err != nil {
		return nil, err
	}
	if err := o.countNew(parent); err != nil {
		return nil, err
	}
	dir, err := o.newInode(m, parent, nil)
	if err != nil {
		return nil, err
	}
	dir.Attr.Flags |= flags
	o.attach(dir, parent.Attr.Inode, o.addName(parent, name, dir), true)
	o.put(dir)
	o.put(parent)
	return dir, nil
}

// removeDirectory removes an empty directory.
func (o *op) removeDirectory(parent *Inode, name string, dir *Inode) {
	o.quota().noteQuota(dir, false)
	o.trash().deleteName(parent, name, Dentry{Type: ashlar.TypeDir, Cookie: dir.Cookie}, dir, 0)
	o.put(parent)
}

// prune removes the empty implicit directories at the end of the path of a slot. It keeps a directory
// with a quota or a pool.
func (b *bucketOp) prune(s *slot) error {
	for n := len(s.dirs) - 1; n > 0; n-- {
		dir, parent := s.dirs[n], s.dirs[n-1]
		if dir.Entries > 0 || dir.Attr.Flags&implicit == 0 || b.quota().heads(dir) != nil || b.pools().isAssigned(dir) || b.mayDelete(parent, dir) != nil {
			break
		}
		if _, explicit, err := b.buckets().loadRecord(dir); err != nil || explicit {
			return err
		}
		b.env.Discarded.prunes(parent.Attr.Inode, s.names[n-1], dir.Attr.Inode)
		b.removeDirectory(parent, s.names[n-1], dir)
	}
	return nil
}

// place makes a file the current object of a free slot after fit, and writes the inode. A mappable
// folder object is stored in its directory, and the file is not used.
func (b *bucketOp) place(s *slot, i *Inode, r *objectRecord) error {
	h, dir := b.holdOf(i), s.dir()
	if s.mappable && s.name == "" {
		b.buckets().storeRecord(dir, r)
		b.stamp(dir)
		b.put(dir)
		return nil
	}
	if s.mappable && h.Entries <= 1 { // the caller removes one entry
		b.replaceXattr(i, originXattr, nil) // needs no lookup while a new file has no record
	}
	b.buckets().storeRecord(i, r)
	if !s.mappable {
		if !s.keepOrigin {
			b.storeOrigin(s, i)
		}
		b.addUnmapped(s.key, i)
		b.put(i)
		return nil
	}
	first := i.Attr.Nlink == 0
	if first {
		if err := b.chargeTo(i, dir); err != nil {
			return err
		}
	}
	b.attach(i, dir.Attr.Inode, b.addName(dir, s.name, i), first)
	i.Attr.Nlink++
	b.stamp(i)
	b.put(i)
	b.put(dir)
	b.storeSummary(s, i, r)
	if i.Attr.IsWriteOnce() {
		b.pin(s)
	}
	return nil
}

// addUnmapped adds a file to the index of unmapped objects. The caller writes the inode.
func (b *bucketOp) addUnmapped(name string, i *Inode) {
	b.setIndexed(key.KindUnmapped, name, 0, new(key.Number(i.Attr.Inode)))
	b.Unmapped++
	h := b.holdOf(i)
	h.Entries++
	b.setHold(i, h)
}

// chargeTo moves a file without a name to the quota of a directory.
func (o *op) chargeTo(i, dir *Inode) error {
	if i.Attr.Project == dir.Attr.Project {
		return nil
	}
	o.add(i.Attr.Project, -1, -bytesOf(i))
	i.Attr.Project = dir.Attr.Project
	return o.charge(i.Attr.Project, 1, bytesOf(i))
}

// pin forbids renaming the directories between the root of the bucket and a slot.
func (b *bucketOp) pin(s *slot) {
	for _, dir := range s.dirs[1:] {
		b.pinDirectory(dir)
	}
}

func (o *op) pinDirectory(dir *Inode) {
	if h := o.holdOf(dir); !h.Pinned {
		h.Pinned = true
		o.setHold(dir, h)
		o.put(dir)
	}
}
