package namespace

import (
	"cmp"
	"slices"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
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
type origin []originDir

// originDir is a directory, with the permissions that apply if it no longer exists.
type originDir struct {
	Inode    ashlar.Inode
	UID, GID uint32
	Mode     uint16
	ACL      []byte
}

// Fields implements key.Record.
func (o *origin) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.List(c, (*[]originDir)(o), wire.KeyMax, func(c *wire.Codec, d *originDir) {
		wire.U64(c, &d.Inode)
		wire.U32(c, &d.UID)
		wire.U32(c, &d.GID)
		wire.U16(c, &d.Mode)
		wire.Blob(c, &d.ACL, originACLBytes)
	})
}

// permissionsOf returns the current permissions of a directory.
func (o *op) permissionsOf(dir *Inode) originDir {
	a := &dir.Attr
	d := originDir{Inode: a.Inode, UID: a.UID, GID: a.GID, Mode: a.Mode}
	if l, err := o.aclOf(dir, acl.Access); err != nil {
		o.damage = err
	} else if l != nil {
		d.ACL = l.Encode()
	}
	return d
}

func (d *originDir) allows(c *ashlar.Cred, mask uint16) bool {
	if len(d.ACL) == 0 || c.UID == d.UID {
		return allowed(c, &ashlar.Attr{Type: ashlar.TypeDir, UID: d.UID, GID: d.GID, Mode: d.Mode}, mask)
	}
	l, err := acl.Parse(d.ACL)
	return err == nil && l.Allows(c, d.GID, mask)
}

// protectedBy reports whether no user who cannot enter d can enter another directory.
func (d *originDir) protectedBy(other originDir) bool {
	const enter = 0o011
	list, err := acl.Parse(d.ACL)
	switch {
	case d.Mode&enter == enter && (err == nil || len(d.ACL) == 0) && !slices.ContainsFunc(list, func(e acl.Entry) bool { return e.Perm&mayExec == 0 }): // d keeps nobody out
		return true
	case other.UID != d.UID && other.UID != 0:
		return false
	}
	return other.Mode&enter == 0 || other.GID == d.GID && other.Mode&enter&^d.Mode == 0 && slices.Equal(other.ACL, d.ACL)
}

// storeOrigin records the directories of a slot in a file that enters an index. The caller writes the inode.
func (b *bucketOp) storeOrigin(s *slot, i *Inode) {
	if len(s.names) == 0 {
		b.replaceXattr(i, originXattr, nil)
		return
	}
	var dirs origin
	left := originACLBytes
	for _, dir := range s.dirs[1:] {
		d := b.permissionsOf(dir)
		if left -= len(d.ACL); left < 0 && len(d.ACL) > 0 {
			d.Mode, d.ACL = d.Mode&^0o077, nil
		}
		dirs = append(dirs, d)
	}
	b.replaceXattr(i, originXattr, key.Encode(&dirs))
}

// loadOrigin returns the directories that protect a file in an index, innermost first, with their current
// permissions. It follows a directory that was moved. ok is false if the file has no record.
func (b *bucketOp) loadOrigin(i *Inode) (dirs origin, ok bool) {
	var stored origin
	x, ok, err := b.findXattr(i, originXattr)
	if b.damage = cmp.Or(b.damage, err); !ok || key.Decode(x.Value, &stored) != nil {
		return nil, false
	}
	for _, d := range slices.Backward(stored) {
		dir := b.inodeIfAny(d.Inode)
		switch {
		case dir == nil || dir.Attr.Type != ashlar.TypeDir:
			dirs = append(dirs, d)
		case dir.Attr.Nlink == 0: // it is in the trash
			dirs = append(dirs, b.permissionsOf(dir))
		default:
			for ; dir != nil && dir.Attr.Inode != b.Root && !isVolumeRoot(dir); dir = b.inodeIfAny(dir.Parent) {
				dirs = append(dirs, b.permissionsOf(dir))
			}
			return dirs, true
		}
	}
	return dirs, true
}

// checkOrigin checks that the caller could reach a file of an index in its original directory, and has
// the permissions in mask on that directory. s is the slot of its key.
func (b *bucketOp) checkOrigin(s *slot, i *Inode, mask uint16) error {
	c := b.cred
	if c.UID == 0 || c.Checked || len(s.names) == 0 {
		return nil
	}
	dirs, ok := b.loadOrigin(i)
	if !ok && s.mappable && len(s.dirs) <= len(s.names) && !b.owns(i) && !b.owns(b.root) {
		return b.fail(ashlar.Permission, "") // a release before 0.12.0 stored it, and its directory is gone
	}
	for _, d := range dirs {
		sticky := mask&mayWrite != 0 && d.Mode&ashlar.ModeSticky != 0 && c.UID != d.UID && !b.owns(i)
		if sticky || !d.allows(c, mask|mayExec) {
			return b.fail(ashlar.Permission, "")
		}
		mask = 0
	}
	return b.damage
}

// checkVersion is checkOrigin for any version, which may be nil.
func (b *bucketOp) checkVersion(s *slot, v *version, mask uint16) error {
	if v == nil || v.at != inVersions && v.at != inUnmapped {
		return nil
	}
	if v.inode == nil { // a delete marker has the protection of the file that it hides
		if i := b.newestFile(s.key); i != nil && mask&mayWrite != 0 {
			return b.checkOrigin(s, i, mask)
		}
		return nil
	}
	if mask&mayWrite != 0 {
		if err := b.mayDelete(s.dir(), v.inode); err != nil {
			return err
		}
	}
	return b.checkOrigin(s, v.inode, mask)
}

// newestFile returns the file of a key's newest old version, or nil. It looks past a few delete markers.
func (b *bucketOp) newestFile(name string) *Inode {
	for _, e := range b.newestEntries(name, originEntriesMax) {
		var old oldVersion
		if b.damage = cmp.Or(b.damage, key.Decode(e.value, &old)); old.Inode != 0 {
			return b.inodeIfAny(old.Inode)
		}
	}
	return nil
}

// checkSuccessor checks that the caller may read the newest file of a key, so that a chmod also protects
// the older version in i.
func (b *bucketOp) checkSuccessor(s *slot, i *Inode) error {
	if b.owns(i) {
		return nil
	}
	if s.file != nil {
		return b.may(s.file, mayRead)
	}
	return b.may(cmp.Or(b.newestFile(s.key), i), mayRead)
}

// fitReturning is fit for a file that returns from an index or from the trash. If its path would now let
// more users reach it, the object stays unmapped, and keeps its origin.
func (b *bucketOp) fitReturning(s *slot, i *Inode) error {
	dirs, _ := b.loadOrigin(i)
	for _, d := range dirs {
		if !slices.ContainsFunc(s.dirs, func(dir *Inode) bool { return d.protectedBy(b.permissionsOf(dir)) }) {
			s.mappable, s.keepOrigin = false, true
		}
	}
	return b.fit(s, i.Attr.Size, i.Attr.IsWriteOnce())
}
