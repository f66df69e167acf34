package namespace

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An old version cannot be reached with chmod. To read another user's old version, a caller must therefore be
// able to read every later file of its key. A later file can be renamed or deleted, so the newest old version
// before it records its permissions whenever they change.

const (
	// restrictionsXattr holds the restrictions of an old version or an upload.
	restrictionsXattr = "trusted.ashlar.s3.restrictions"
	// historyXattr holds the history of a file that has replaced an old version.
	historyXattr = "trusted.ashlar.s3.history"
	// restrictionsBytes bounds restrictionsXattr. Longer restrictions become ownerOnly.
	restrictionsBytes = 24 << 10
	// laterVersionsMax bounds the versions that a read checks. Only the owner can read an older one.
	laterVersionsMax = 10000
)

// restriction has the permissions of a file that limit the readers of another file.
type restriction struct {
	File permissions
	// Dirs are the directories of a file that was moved to another directory.
	Dirs origin
}

type restrictions []restriction

// ownerOnly admits no user.
var ownerOnly = restrictions{{}}

func (r *restrictions) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.List(c, (*[]restriction)(r), restrictionsBytes, func(c *wire.Codec, e *restriction) {
		codePermissions(c, &e.File)
		wire.List(c, (*[]permissions)(&e.Dirs), wire.KeyMax, codePermissions)
	})
}

// history locates the old versions of a file, even after a rename.
type history struct {
	File     ashlar.Inode // for which the record was written
	Root     ashlar.Inode
	Key      string
	Position uint64 // of the newest old version that precedes the file
}

func (h *history) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.U64(c, &h.File)
	wire.U64(c, &h.Root)
	wire.Text(c, &h.Key, wire.KeyMax)
	wire.U64(c, &h.Position)
}

// restrictionsOf returns the restrictions that a file has recorded. A damaged record admits no user.
func (o *op) restrictionsOf(i *Inode) (r restrictions) {
	x, ok, err := o.findXattr(i, restrictionsXattr)
	if o.damage = cmp.Or(o.damage, err); ok && key.Decode(x.Value, &r) != nil {
		return slices.Clone(ownerOnly)
	}
	return r
}

// storeRestrictions replaces the restrictions of a file, and writes the inode if they have changed.
func (o *op) storeRestrictions(i *Inode, r restrictions) {
	var value []byte
	if len(r) > 0 {
		if value = key.Encode(&r); len(value) > restrictionsBytes {
			value = key.Encode(&ownerOnly)
		}
	}
	if old, _, _ := o.findXattr(i, restrictionsXattr); !bytes.Equal(old.Value, value) {
		o.replaceXattr(i, restrictionsXattr, value)
		o.stamp(i)
		o.put(i)
		o.changed = o.changed[:len(o.changed)-1] // the caller's reply must not show this file
	}
}

// with adds the restrictions that are new. The permissions of their files are final.
func (r restrictions) with(more ...restriction) restrictions {
	for _, e := range more {
		if !slices.ContainsFunc(r, func(have restriction) bool { return have.File.Inode == 0 && have.equal(e) }) {
			e.File.Inode = 0
			r = append(r, e)
		}
	}
	return r
}

// withoutInodes returns restrictions from another cluster, whose inode numbers mean nothing here.
func (r restrictions) withoutInodes() restrictions {
	for _, e := range r {
		for n := range e.Dirs {
			e.Dirs[n].Inode = 0
		}
	}
	return restrictions(nil).with(r...)
}

func (e restriction) equal(other restriction) bool {
	e.File.Inode, other.File.Inode = 0, 0
	return bytes.Equal(key.Encode(&restrictions{e}), key.Encode(&restrictions{other}))
}

func (e restriction) admitsAll() bool {
	return len(e.Dirs) == 0 && e.File.ofOthers().AllowsAll(mayRead)
}

// oldFileAt returns the newest old version of a key, at or before a position, that is not a delete marker.
func (o *op) oldFileAt(root ashlar.Inode, name string, position uint64) (ino ashlar.Inode, at uint64) {
	_, hi := key.IndexRange(key.KindVersion, root, name)
	left := laterVersionsMax
	o.tx.Scan(key.Indexed(key.KindVersion, root, name, ^position), hi, func(k, value []byte) bool {
		var old oldVersion
		o.damage = cmp.Or(o.damage, key.Decode(value, &old))
		_, number := key.IndexedParts(k)
		ino, at, left = old.Inode, ^number, left-1
		return ino == 0 && left > 0
	})
	return ino, at
}

// startHistory records that a file follows the old versions of a key, if there are any. The caller writes the inode.
func (o *op) startHistory(i *Inode, root ashlar.Inode, name string) (h history, ok bool) {
	older, position := o.oldFileAt(root, name, math.MaxUint64)
	if older == 0 || older == i.Attr.Inode {
		return h, false
	}
	h = history{File: i.Attr.Inode, Root: root, Key: name, Position: position}
	o.replaceXattr(i, historyXattr, key.Encode(&h))
	return h, true
}

// historyOf returns the history of a file. An object from a backup or an earlier release gets its history
// from its path. The caller writes the inode.
func (o *op) historyOf(i *Inode) (h history, ok bool) {
	if o.known != nil || i.Attr.Type != ashlar.TypeFile || i.Xattrs == 0 {
		return h, false
	}
	x, recorded, err := o.findXattr(i, historyXattr)
	if o.damage = cmp.Or(o.damage, err); recorded && key.Decode(x.Value, &h) == nil && h.File == i.Attr.Inode {
		return h, true
	}
	if _, isObject, _ := o.findXattr(i, recordXattr); !recorded && !isObject {
		return h, false
	}
	if root, name := o.snapshots().keyAt(i, 0); root != 0 && isKey(name) {
		return o.startHistory(i, root, name)
	}
	return h, false
}

// restrictHistory applies the permissions of a file to its old versions. It is called after they have changed, and
// before the file loses its name. to, unless nil, is the directory to which the file moves. The caller writes i.
func (o *op) restrictHistory(i, to *Inode) {
	if h, ok := o.historyOf(i); ok {
		o.restrictVersions(h, i, to, nil)
	}
}

// restrictVersions is restrictHistory for a known history. loaded, unless nil, is an inode that the caller also writes.
func (o *op) restrictVersions(h history, i, to, loaded *Inode) {
	ino, _ := o.oldFileAt(h.Root, h.Key, h.Position)
	older := loaded
	if loaded == nil || loaded.Attr.Inode != ino {
		older = o.inodeIfAny(ino)
	}
	if older == nil || ino == i.Attr.Inode || older.Volume != i.Volume {
		return
	}
	all, e := o.restrictionsOf(older), restriction{File: o.permissionsOf(i)}
	if n := slices.IndexFunc(all, func(r restriction) bool { return r.File.Inode == i.Attr.Inode }); n >= 0 {
		e.Dirs = all[n].Dirs
		all = slices.Delete(all, n, n+1)
	}
	if to != nil {
		dirs := o.ancestors(to, h.Root)
		slices.Reverse(dirs)
		e.Dirs = o.originOf(dirs)
	}
	// An editor replaces a file again and again. Equal restrictions of files without a name are stored once.
	all = slices.DeleteFunc(all, func(r restriction) bool {
		if !r.equal(e) || r.File.Inode == 0 {
			return false
		}
		other := o.inodeIfAny(r.File.Inode)
		return other == nil || other.Attr.Nlink == 0
	})
	if !e.admitsAll() {
		all = append(all, e)
	}
	o.storeRestrictions(older, all)
}

// renameHistory keeps old versions protected in a rename. A file that replaces another one takes over its history.
func (o *op) renameHistory(v *move) {
	var newDir, oldDir *Inode
	if v.across() {
		newDir, oldDir = v.newDir, v.oldDir
	}
	if h, ok := o.historyOf(v.from); ok {
		o.restrictVersions(h, v.from, newDir, v.to)
	}
	if v.to == nil || o.known != nil {
		return
	}
	if v.exchange() {
		if h, ok := o.historyOf(v.to); ok {
			o.restrictVersions(h, v.to, oldDir, v.from)
		}
		return
	}
	h, replaces := o.historyOf(v.to)
	if replaces {
		o.restrictVersions(h, v.to, nil, v.from)
	}
	if !replaces && o.holdOf(v.to).Entries == 0 || v.from.Attr.Type != ashlar.TypeFile {
		return
	}
	if root, name := o.snapshots().keyAt(v.to, 0); root != 0 && isKey(name) {
		if h, ok := o.startHistory(v.from, root, name); ok {
			o.restrictVersions(h, v.from, nil, v.to)
		}
	}
}

// eraseVersion is erase for a key that keeps its other versions. The next older one takes over the restrictions.
func (b *bucketOp) eraseVersion(s *slot, v *version, bypass bool) error {
	if b.Versions > 0 && v.inode != nil && v.at != inFolder {
		before, passed := uint64(math.MaxUint64), restrictions(nil)
		if v.at == inVersions {
			before, passed = v.position-1, b.restrictionsOf(v.inode)
		}
		if ino, _ := b.oldFileAt(b.Root, s.key, before); ino != 0 && ino != v.inode.Attr.Inode {
			older, err := b.child(&Dentry{Inode: ino})
			if err != nil {
				return err
			}
			all := slices.DeleteFunc(b.restrictionsOf(older), func(r restriction) bool { return r.File.Inode == v.inode.Attr.Inode && len(r.Dirs) == 0 })
			if e := (restriction{File: b.permissionsOf(v.inode)}); !e.admitsAll() && !e.equal(restriction{File: b.permissionsOf(older)}) {
				all = all.with(e)
			}
			b.storeRestrictions(older, append(all, passed...))
		}
	}
	return b.erase(s, v, bypass)
}

// checkLaterFiles checks that the caller may read the files that have followed an old version.
func (b *bucketOp) checkLaterFiles(s *slot, v *version) error {
	if b.owns(v.inode) {
		return nil
	}
	lo, _ := key.IndexRange(key.KindVersion, b.Root, s.key)
	later := scanIndex(b.tx, lo, key.Indexed(key.KindVersion, b.Root, s.key, ^v.position), laterVersionsMax+1)
	if len(later) > laterVersionsMax {
		return b.fail(ashlar.Permission, "")
	}
	for _, current := range []*Inode{s.file, s.unmapped} {
		if current != nil && b.may(current, mayRead) != nil {
			return b.fail(ashlar.Permission, "")
		}
	}
	for _, e := range later {
		var old oldVersion
		if err := key.Decode(e.value, &old); err != nil {
			return err
		}
		if i := b.inodeIfAny(old.Inode); i != nil {
			if err := cmp.Or(b.may(i, mayRead), b.checkRestrictions(i)); err != nil {
				return err
			}
		}
	}
	return b.checkRestrictions(v.inode)
}

func (b *bucketOp) checkRestrictions(i *Inode) error {
	for _, e := range b.restrictionsOf(i) {
		if !e.File.allows(b.cred, mayRead) || slices.ContainsFunc(b.follow(e.Dirs), func(d permissions) bool { return !d.allows(b.cred, mayExec) }) {
			return b.fail(ashlar.Permission, "")
		}
	}
	return b.damage
}

// restrict turns restrictions into the mode of a file. protects, unless nil, reports whether the path of the
// file already has the protection of a directory. The caller writes the inode.
func (b *bucketOp) restrict(i *Inode, r restrictions, protects func(permissions) bool) error {
	for _, e := range r {
		if slices.ContainsFunc(b.follow(e.Dirs), func(d permissions) bool { return !d.ofOthers().AllowsAll(mayExec) && (protects == nil || !protects(d)) }) {
			e.File = ownerOnly[0].File
		}
		if err := b.hideLike(i, e.File); err != nil {
			return err
		}
	}
	return nil
}
