package bucket

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// An old version cannot be reached with chmod. To read another user's old version, a caller must therefore be
// able to read every later file of its key. A later file can be renamed or deleted, so the newest old version
// before it records its permissions whenever they change.

const (
	// restrictionsBytes bounds RestrictionsXattr. Longer restrictions become ownerOnly.
	restrictionsBytes = 24 << 10
	// laterVersionsMax bounds the versions that a read checks. Only the owner can read an older one.
	laterVersionsMax = 10000
)

// restriction has the permissions of a file that limit the readers of another file.
type restriction struct {
	File namespace.Permissions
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
		wire.List(c, (*[]namespace.Permissions)(&e.Dirs), wire.KeyMax, codePermissions)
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
func restrictionsOf(o *namespace.Op, i *namespace.Inode) (r restrictions) {
	x, ok, err := o.FindXattr(i, namespace.RestrictionsXattr)
	if o.Damage = cmp.Or(o.Damage, err); ok && key.Decode(x.Value, &r) != nil {
		return slices.Clone(ownerOnly)
	}
	return r
}

// storeRestrictions replaces the restrictions of a file, and writes the inode if they have changed.
func storeRestrictions(o *namespace.Op, i *namespace.Inode, r restrictions) {
	var value []byte
	if len(r) > 0 {
		if value = key.Encode(&r); len(value) > restrictionsBytes {
			value = key.Encode(&ownerOnly)
		}
	}
	if old, _, _ := o.FindXattr(i, namespace.RestrictionsXattr); !bytes.Equal(old.Value, value) {
		o.ReplaceXattr(i, namespace.RestrictionsXattr, value)
		o.Stamp(i)
		o.PutHidden(i)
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
	return len(e.Dirs) == 0 && e.File.OfOthers().AllowsAll(namespace.MayRead)
}

// oldFileAt returns the newest old version of a key, at or before a position, that is not a delete marker.
func oldFileAt(o *namespace.Op, root ashlar.Inode, name string, position uint64) (ino ashlar.Inode, at uint64) {
	_, hi := key.IndexRange(key.KindVersion, root, name)
	left := laterVersionsMax
	o.Tx.Scan(key.Indexed(key.KindVersion, root, name, ^position), hi, func(k, value []byte) bool {
		var old oldVersion
		o.Damage = cmp.Or(o.Damage, key.Decode(value, &old))
		_, number := key.IndexedParts(k)
		ino, at, left = old.Inode, ^number, left-1
		return ino == 0 && left > 0
	})
	return ino, at
}

// startHistory records that a file follows the old versions of a key, if there are any. The caller writes the inode.
func startHistory(o *namespace.Op, i *namespace.Inode, root ashlar.Inode, name string) (h history, ok bool) {
	older, position := oldFileAt(o, root, name, math.MaxUint64)
	if older == 0 || older == i.Attr.Inode {
		return h, false
	}
	h = history{File: i.Attr.Inode, Root: root, Key: name, Position: position}
	o.ReplaceXattr(i, namespace.HistoryXattr, key.Encode(&h))
	return h, true
}

// historyOf returns the history of a file. An object from a backup or an earlier release gets its history
// from its path. The caller writes the inode.
func historyOf(o *namespace.Op, i *namespace.Inode) (h history, ok bool) {
	if i.Attr.Type != ashlar.TypeFile || i.Xattrs == 0 {
		return h, false
	}
	x, recorded, err := o.FindXattr(i, namespace.HistoryXattr)
	if o.Damage = cmp.Or(o.Damage, err); recorded && key.Decode(x.Value, &h) == nil && h.File == i.Attr.Inode {
		return h, true
	}
	if _, isObject, _ := o.FindXattr(i, namespace.ObjectXattr); !recorded && !isObject {
		return h, false
	}
	if root, name := KeyAt(o, i, 0); root != 0 && isKey(name) {
		return startHistory(o, i, root, name)
	}
	return h, false
}

// RestrictHistory applies the permissions of a file to its old versions. It is called after they have changed, and
// before the file loses its name.  The caller writes i.
func (FileHooks) RestrictHistory(o *namespace.Op, i *namespace.Inode) {
	if h, ok := historyOf(o, i); ok {
		restrictVersions(o, h, i, nil, nil)
	}
}

// restrictVersions is RestrictHistory for a known history. to, unless nil, is the directory to which the file moves.
// loaded, unless nil, is an inode that the caller also writes.
func restrictVersions(o *namespace.Op, h history, i, to, loaded *namespace.Inode) {
	ino, _ := oldFileAt(o, h.Root, h.Key, h.Position)
	older := loaded
	if loaded == nil || loaded.Attr.Inode != ino {
		older = o.InodeIfAny(ino)
	}
	if older == nil || ino == i.Attr.Inode || older.Volume != i.Volume {
		return
	}
	all, e := restrictionsOf(o, older), restriction{File: o.PermissionsOf(i)}
	if n := slices.IndexFunc(all, func(r restriction) bool { return r.File.Inode == i.Attr.Inode }); n >= 0 {
		e.Dirs = all[n].Dirs
		all = slices.Delete(all, n, n+1)
	}
	if to != nil {
		dirs := ancestors(o, to, h.Root)
		slices.Reverse(dirs)
		e.Dirs = originOf(o, dirs)
	}
	// An editor replaces a file again and again. Equal restrictions of files without a name are stored once.
	all = slices.DeleteFunc(all, func(r restriction) bool {
		if !r.equal(e) || r.File.Inode == 0 {
			return false
		}
		other := o.InodeIfAny(r.File.Inode)
		return other == nil || other.Attr.Nlink == 0
	})
	if !e.admitsAll() {
		all = append(all, e)
	}
	storeRestrictions(o, older, all)
}

// eraseVersion is erase for a key that keeps its other versions. The next older one takes over the restrictions.
func (b *bucketOp) eraseVersion(s *slot, v *version, bypass bool) error {
	if b.Versions > 0 && v.inode != nil && v.at != inFolder {
		before, passed := uint64(math.MaxUint64), restrictions(nil)
		if v.at == inVersions {
			before, passed = v.position-1, restrictionsOf(b.ns, v.inode)
		}
		if ino, _ := oldFileAt(b.ns, b.Root, s.key, before); ino != 0 && ino != v.inode.Attr.Inode {
			older, err := b.ns.Child(ino)
			if err != nil {
				return err
			}
			all := slices.DeleteFunc(restrictionsOf(b.ns, older), func(r restriction) bool { return r.File.Inode == v.inode.Attr.Inode && len(r.Dirs) == 0 })
			if e := (restriction{File: b.ns.PermissionsOf(v.inode)}); !e.admitsAll() && !e.equal(restriction{File: b.ns.PermissionsOf(older)}) {
				all = all.with(e)
			}
			storeRestrictions(b.ns, older, append(all, passed...))
		}
	}
	return b.erase(s, v, bypass)
}

// checkLaterFiles checks that the caller may read the files that have followed an old version.
func (b *bucketOp) checkLaterFiles(s *slot, v *version) error {
	if b.ns.Owns(v.inode) {
		return nil
	}
	lo, _ := key.IndexRange(key.KindVersion, b.Root, s.key)
	later := scanIndex(b.ns.Tx, lo, key.Indexed(key.KindVersion, b.Root, s.key, ^v.position), laterVersionsMax+1)
	if len(later) > laterVersionsMax {
		return b.ns.Fail(ashlar.Permission, "")
	}
	for _, current := range []*namespace.Inode{s.file, s.unmapped} {
		if current != nil && b.ns.CheckAccess(current, namespace.MayRead) != nil {
			return b.ns.Fail(ashlar.Permission, "")
		}
	}
	for _, e := range later {
		var old oldVersion
		if err := key.Decode(e.value, &old); err != nil {
			return err
		}
		if i := b.ns.InodeIfAny(old.Inode); i != nil {
			if err := cmp.Or(b.ns.CheckAccess(i, namespace.MayRead), b.checkRestrictions(i)); err != nil {
				return err
			}
		}
	}
	return b.checkRestrictions(v.inode)
}

func (b *bucketOp) checkRestrictions(i *namespace.Inode) error {
	for _, e := range restrictionsOf(b.ns, i) {
		if !e.File.Allows(b.ns.Cred, namespace.MayRead) || slices.ContainsFunc(b.follow(e.Dirs), func(d namespace.Permissions) bool { return !d.Allows(b.ns.Cred, namespace.MayExec) }) {
			return b.ns.Fail(ashlar.Permission, "")
		}
	}
	return b.ns.Damage
}

// restrict turns restrictions into the mode of a file. protects, unless nil, reports whether the path of the
// file already has the protection of a directory. The caller writes the inode.
func (b *bucketOp) restrict(i *namespace.Inode, r restrictions, protects func(namespace.Permissions) bool) error {
	for _, e := range r {
		if slices.ContainsFunc(b.follow(e.Dirs), func(d namespace.Permissions) bool {
			return !d.OfOthers().AllowsAll(namespace.MayExec) && (protects == nil || !protects(d))
		}) {
			e.File = ownerOnly[0].File
		}
		if err := b.ns.HideLike(i, e.File); err != nil {
			return err
		}
	}
	return nil
}

// renameHistory keeps old versions protected in a rename. A file that replaces another one takes over its history.
func renameHistory(o *namespace.Op, v namespace.Move) {
	var newDir, oldDir *namespace.Inode
	if v.OldDir != v.NewDir {
		newDir, oldDir = v.NewDir, v.OldDir
	}
	if h, ok := historyOf(o, v.From); ok {
		restrictVersions(o, h, v.From, newDir, v.To)
	}
	if v.To == nil {
		return
	}
	if v.Exchange {
		if h, ok := historyOf(o, v.To); ok {
			restrictVersions(o, h, v.To, oldDir, v.From)
		}
		return
	}
	h, replaces := historyOf(o, v.To)
	if replaces {
		restrictVersions(o, h, v.To, nil, v.From)
	}
	if !replaces && o.ProtectionOf(v.To).Entries == 0 || v.From.Attr.Type != ashlar.TypeFile {
		return
	}
	if root, name := KeyAt(o, v.To, 0); root != 0 && isKey(name) {
		if h, ok := startHistory(o, v.From, root, name); ok {
			restrictVersions(o, h, v.From, nil, v.To)
		}
	}
}
