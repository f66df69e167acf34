package bucket

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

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
	dirs []*namespace.Inode
	// mappable reports that the object can be stored at its path. See also fit.
	mappable bool
	// foreign reports that the path leads out of the bucket: see endsAt.
	foreign bool
	// keepOrigin is set by fitReturning.
	keepOrigin bool

	file     *namespace.Inode // the regular file at the path
	entry    namespace.Dentry // of file
	folder   *namespace.Inode // the directory of a folder key
	unmapped *namespace.Inode // the object in the index of unmapped keys
}

// dir returns the deepest existing directory on the path.
func (s *slot) dir() *namespace.Inode { return s.dirs[len(s.dirs)-1] }

// isFileName reports whether a part of a key can be the name of a file.
func isFileName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= ashlar.NameMax && strings.IndexByte(name, 0) < 0
}

// isKey reports whether a string can be the key of an object.
func isKey(s string) bool { return s != "" && len(s) <= wire.KeyMax && utf8.ValidString(s) }

// resolve finds the slot of a key. It follows no symbolic link and no "..", so it never leaves the
// bucket. It fails if the caller may not search a directory on the path.
func (b *bucketOp) resolve(name string) (*slot, error) {
	if !isKey(name) {
		return nil, ashlar.E(b.ns.Name, ashlar.Invalid, wire.SubjectKey, fmt.Errorf("an object key must be valid UTF-8 of 1 to %d bytes", wire.KeyMax))
	}
	parts := strings.Split(name, "/")
	s := &slot{key: name, names: parts[:len(parts)-1], name: parts[len(parts)-1], dirs: []*namespace.Inode{b.root}}
	s.mappable = (s.name == "" || isFileName(s.name)) && !slices.ContainsFunc(s.names, func(n string) bool { return !isFileName(n) })
	if err := b.walk(s); err != nil {
		return nil, err
	}
	if b.Unmapped == 0 {
		return s, nil
	}
	value, ok := b.ns.Tx.Get(key.Indexed(key.KindUnmapped, b.Root, name, 0))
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
func (b *bucketOp) step(s *slot, name string, want ashlar.FileType) (*namespace.Inode, namespace.Dentry, error) {
	if err := b.ns.CheckAccess(s.dir(), namespace.MayExec); err != nil || !isFileName(name) {
		return nil, namespace.Dentry{}, err
	}
	d, ok, err := b.ns.Find(s.dir(), name)
	if err != nil || !ok {
		s.foreign = name == wire.SnapshotsDir && namespace.IsVolumeRoot(s.dir()) // the name must stay free for schedules
		return nil, d, err
	}
	if d.Type != want {
		s.mappable = false
		return nil, d, nil
	}
	i, err := b.ns.Child(d.Inode)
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
		return b.ns.Reject(ashlar.CrossVolume, "the key lies in the directory of another bucket or of the scheduled snapshots")
	}
	return nil
}

// endsAt reports whether a directory below the root is not part of the bucket. Another bucket has
// its own keys, versioning and locks. Scheduled snapshots must outlive the deletion of objects, and
// so must old versions that wait for their import.
func (b *bucketOp) endsAt(dir *namespace.Inode) bool {
	return dir.Attr.Inode != b.Root && (b.ns.ProtectionOf(dir).BucketRoot || b.isSnapshotsDir(dir) || b.hasSavedState(dir))
}

// isSnapshotsDir reports whether a directory is the wire.SnapshotsDir of its volume. A directory of
// that name that release 0.6.0 created for an object holds objects.
func (b *bucketOp) isSnapshotsDir(dir *namespace.Inode) bool {
	if dir.Attr.Type != ashlar.TypeDir || dir.Parent != b.Root || !namespace.IsVolumeRoot(b.root) || dir.Attr.Flags&namespace.ImplicitDir != 0 {
		return false
	}
	d, ok, err := b.ns.Find(b.root, wire.SnapshotsDir)
	if err != nil {
		b.ns.Damage = err
	}
	return ok && d.Inode == dir.Attr.Inode
}

func (b *bucketOp) decodeUnmapped(value []byte) (*namespace.Inode, error) {
	var n key.Number
	if err := key.Decode(value, &n); err != nil {
		return nil, err
	}
	return b.ns.Child(ashlar.Inode(n))
}

// fit prepares a slot for an object, and creates the missing directories of its path. A directory
// cannot hold data or a lock, so such a folder object is unmapped.
func (b *bucketOp) fit(s *slot, size uint64, writeOnce bool) error {
	if s.name == "" && (size > 0 || writeOnce) {
		s.mappable = false
	}
	for s.mappable && len(s.dirs) <= len(s.names) {
		dir, err := b.ns.MakeDirectory(s.dir(), s.names[len(s.dirs)-1], directoryMode, objectUmask, namespace.ImplicitDir)
		if err != nil {
			return err
		}
		s.dirs = append(s.dirs, dir)
	}
	return nil
}

// prune removes the empty implicit directories at the end of the path of a slot. It keeps a directory
// with a quota or a pool.
func (b *bucketOp) prune(s *slot) error {
	for n := len(s.dirs) - 1; n > 0; n-- {
		dir, parent := s.dirs[n], s.dirs[n-1]
		if dir.Entries > 0 || dir.Attr.Flags&namespace.ImplicitDir == 0 || b.ns.HasQuota(dir) || b.ns.HasPool(dir) || b.ns.CheckDelete(parent, dir) != nil {
			break
		}
		if _, explicit, err := loadRecord(b.ns, dir); err != nil || explicit {
			return err
		}
		b.discarded().prunes(parent.Attr.Inode, s.names[n-1], dir.Attr.Inode)
		b.ns.RemoveDirectory(parent, s.names[n-1], dir)
	}
	return nil
}

// place makes a file the current object of a free slot after fit, and writes the inode. A mappable
// folder object is stored in its directory, and the file is not used.
func (b *bucketOp) place(s *slot, i *namespace.Inode, r *objectRecord) error {
	h, dir := b.ns.ProtectionOf(i), s.dir()
	if s.mappable && s.name == "" {
		storeRecord(b.ns, dir, r)
		b.ns.Stamp(dir)
		b.ns.Put(dir)
		return nil
	}
	if s.mappable && h.Entries <= 1 { // the caller removes one entry
		b.ns.ReplaceXattr(i, originXattr, nil) // needs no lookup while a new file has no record
	}
	storeRecord(b.ns, i, r)
	if !s.mappable {
		if !s.keepOrigin {
			b.storeOrigin(s, i)
		}
		b.addUnmapped(s.key, i)
		b.ns.Put(i)
		return nil
	}
	first := i.Attr.Nlink == 0
	if first {
		if err := b.ns.ChargeTo(i, dir); err != nil {
			return err
		}
	}
	b.ns.AddLink(dir, s.name, i, first)
	i.Attr.Nlink++
	b.ns.Stamp(i)
	b.ns.Put(i)
	b.ns.Put(dir)
	b.storeSummary(s, i, r)
	if i.Attr.IsWriteOnce() {
		b.pin(s)
	}
	return nil
}

// addUnmapped adds a file to the index of unmapped objects. The caller writes the inode.
func (b *bucketOp) addUnmapped(name string, i *namespace.Inode) {
	b.setIndexed(key.KindUnmapped, name, 0, new(key.Number(i.Attr.Inode)))
	b.Unmapped++
	h := b.ns.ProtectionOf(i)
	h.Entries++
	b.ns.SetProtection(i, h)
}

// pin forbids renaming the directories between the root of the bucket and a slot.
func (b *bucketOp) pin(s *slot) {
	for _, dir := range s.dirs[1:] {
		pinDirectory(b.ns, dir)
	}
}

func pinDirectory(o *namespace.Op, dir *namespace.Inode) {
	if h := o.ProtectionOf(dir); !h.Pinned {
		h.Pinned = true
		o.SetProtection(dir, h)
		o.Put(dir)
	}
}
