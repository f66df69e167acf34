package bucket

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Old versions, unmapped objects and uploads are stored by key, outside the directories that protect
// them. A user can rename or remove those directories on a mount. So each such file records its
// directories, and access to it needs permissions on them as well as on the key's current path.

const (
	// originXattr holds the origin of a file in an index.
	originXattr = "trusted.ashlar.s3.origin"
	// originACLBytes bounds the ACLs in an origin. A directory whose ACL does not fit counts as private.
	originACLBytes = 16 << 10
	// originEntriesMax bounds the search for a file among the delete markers of a key.
	originEntriesMax = 16
)

// origin lists the directories on the path of a key, without the root of the bucket.
type origin []namespace.Permissions

func (o *origin) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.List(c, (*[]namespace.Permissions)(o), wire.KeyMax, codePermissions)
}

// storeOrigin records the directories of a slot in a file that enters an index. The caller writes the inode.
func (b *bucketOp) storeOrigin(s *slot, i *namespace.Inode) {
	if len(s.names) == 0 {
		b.ns.ReplaceXattr(i, originXattr, nil)
		return
	}
	dirs := originOf(b.ns, s.dirs[1:])
	b.ns.ReplaceXattr(i, originXattr, key.Encode(&dirs))
}

// originOf returns the record of some directories.
func originOf(o *namespace.Op, path []*namespace.Inode) (dirs origin) {
	left := originACLBytes
	for _, dir := range path {
		d := o.PermissionsOf(dir)
		if left -= len(d.ACL); left < 0 && len(d.ACL) > 0 {
			d.Mode, d.ACL = d.Mode&^0o077, nil
		}
		dirs = append(dirs, d)
	}
	return dirs
}

// loadOrigin returns the directories that protect a file in an index, as follow does. ok is false if the file has no record.
func (b *bucketOp) loadOrigin(i *namespace.Inode) (dirs origin, ok bool) {
	var stored origin
	x, ok, err := b.ns.FindXattr(i, originXattr)
	if b.ns.Damage = cmp.Or(b.ns.Damage, err); !ok || key.Decode(x.Value, &stored) != nil {
		return nil, false
	}
	return b.follow(stored), true
}

// follow returns recorded directories, innermost first, with their current permissions. It follows a directory that
// was moved. The recorded permissions apply to a directory that no longer exists.
func (b *bucketOp) follow(stored origin) (dirs origin) {
	for _, d := range slices.Backward(stored) {
		dir := b.ns.InodeIfAny(d.Inode)
		switch {
		case dir == nil || dir.Attr.Type != ashlar.TypeDir:
			dirs = append(dirs, d)
		case dir.Attr.Nlink == 0: // it is in the trash
			dirs = append(dirs, b.ns.PermissionsOf(dir))
		default:
			for _, above := range ancestors(b.ns, dir, b.Root) {
				dirs = append(dirs, b.ns.PermissionsOf(above))
			}
			return dirs
		}
	}
	return dirs
}

// ancestors returns a directory and those above it, up to but without the root of a bucket or of the volume.
func ancestors(o *namespace.Op, dir *namespace.Inode, root ashlar.Inode) (dirs []*namespace.Inode) {
	for ; dir != nil && dir.Attr.Inode != root && !namespace.IsVolumeRoot(dir); dir = o.InodeIfAny(dir.Parent) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// checkOrigin checks that the caller could reach a file of an index in its original directory, and has
// the permissions in mask on that directory. s is the slot of its key.
func (b *bucketOp) checkOrigin(s *slot, i *namespace.Inode, mask uint16) error {
	c := b.ns.Cred
	if b.ns.IsRoot() || c.Checked || len(s.names) == 0 {
		return nil
	}
	dirs, ok := b.loadOrigin(i)
	if !ok && s.mappable && len(s.dirs) <= len(s.names) && !b.ns.Owns(i) && !b.ns.Owns(b.root) {
		return b.ns.Fail(ashlar.Permission, "") // a release before 0.12.0 stored it, and its directory is gone
	}
	for _, d := range dirs {
		sticky := mask&namespace.MayWrite != 0 && d.Mode&ashlar.ModeSticky != 0 && c.UID != d.UID && !b.ns.Owns(i)
		if sticky || !d.Allows(c, mask|namespace.MayExec) {
			return b.ns.Fail(ashlar.Permission, "")
		}
		mask = 0
	}
	return b.ns.Damage
}

// checkVersion is checkOrigin for any version, which may be nil.
func (b *bucketOp) checkVersion(s *slot, v *version, mask uint16) error {
	if v == nil || v.at != inVersions && v.at != inUnmapped {
		return nil
	}
	if v.inode == nil { // a delete marker has the protection of the file that it hides
		if i := b.newestFile(s.key); i != nil && mask&namespace.MayWrite != 0 {
			return b.checkOrigin(s, i, mask)
		}
		return nil
	}
	if mask&namespace.MayWrite != 0 {
		if err := b.ns.CheckDelete(s.dir(), v.inode); err != nil {
			return err
		}
	}
	return b.checkOrigin(s, v.inode, mask)
}

// newestFile returns the file of a key's newest old version, or nil. It looks past a few delete markers.
func (b *bucketOp) newestFile(name string) *namespace.Inode {
	for _, e := range b.newestEntries(name, originEntriesMax) {
		var old oldVersion
		if b.ns.Damage = cmp.Or(b.ns.Damage, key.Decode(e.value, &old)); old.Inode != 0 {
			return b.ns.InodeIfAny(old.Inode)
		}
	}
	return nil
}

// fitReturning is fit for a file that returns from an index or from the trash. If its path would now let
// more users reach it, the object stays unmapped, and keeps its origin. Its restrictions become its mode,
// and pass to the next older version.
func (b *bucketOp) fitReturning(s *slot, i *namespace.Inode, position uint64) error {
	protects := func(d namespace.Permissions) bool {
		return d.ProtectedBy(b.ns.PermissionsOverS3(b.root)) ||
			slices.ContainsFunc(s.dirs[1:], func(dir *namespace.Inode) bool { return d.ProtectedBy(b.ns.PermissionsOf(dir)) })
	}
	dirs, _ := b.loadOrigin(i)
	for _, d := range dirs {
		if !protects(d) {
			s.mappable, s.keepOrigin = false, true
		}
	}
	if later := restrictionsOf(b.ns, i); len(later) > 0 {
		if err := b.restrict(i, later, protects); err != nil {
			return err
		}
		b.ns.ReplaceXattr(i, namespace.RestrictionsXattr, nil)
		if ino, _ := oldFileAt(b.ns, b.Root, s.key, position-1); ino != 0 && ino != i.Attr.Inode {
			older, err := b.ns.Child(ino)
			if err != nil {
				return err
			}
			storeRestrictions(b.ns, older, append(restrictionsOf(b.ns, older), later...))
		}
	}
	return b.fit(s, i.Attr.Size, i.Attr.IsWriteOnce())
}

func codePermissions(c *wire.Codec, p *namespace.Permissions) {
	wire.U64(c, &p.Inode)
	wire.U32(c, &p.UID)
	wire.U32(c, &p.GID)
	wire.U16(c, &p.Mode)
	wire.Blob(c, &p.ACL, originACLBytes)
}
